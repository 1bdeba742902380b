import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { cpus, release as osRelease, totalmem, type } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { drawLines } from '../../src/cli/bench/svg.ts';
import { startProcessRun } from '../support/brokers/run-logs.ts';
import { measureCpuSteal } from './cpu-steal.ts';
import { adapters } from './measure/adapters.ts';
import { agentsScaleOut } from './measure/agents-scale-out.ts';
import { capacity } from './measure/capacity.ts';
import { customers } from './measure/customers.ts';
import { failover } from './measure/failover.ts';
import { interfaces } from './measure/interfaces.ts';
import { latency } from './measure/latency.ts';
import { manyAgents } from './measure/many-agents.ts';
import { roundTrips } from './measure/round-trips.ts';
import { scaleOut } from './measure/scale-out.ts';
import { steps } from './measure/steps.ts';
import { streams } from './measure/streams.ts';
import { throughput } from './measure/throughput.ts';
import type { Report, RunInfo, Topic } from './report.ts';
import { page } from './report.ts';
import { Rig } from './rig.ts';
import { DEFAULT_FOLDER, progress, temporaryFolder } from './terminal.ts';
import { UnsupportedError } from './unsupported.ts';

/** The pages by name, in the order in which they are measured. */
const MEASUREMENTS: Readonly<Record<string, Topic & { readonly run: (rig: Rig) => Promise<Report> }>> = {
  'many-agents': {
    title: 'Many agents',
    question: 'How fast are a thousand agents, each on its own connection?',
    run: manyAgents,
  },
  streams: { title: 'Streams', question: "Does it keep up with my models' tokens?", run: streams },
  'round-trips': {
    title: 'Round trips',
    question: 'How fast is a request from my language, against my present queue?',
    run: roundTrips,
  },
  interfaces: {
    title: 'Interfaces',
    question: 'What does a task cost through each SDK and protocol?',
    run: interfaces,
  },
  throughput: { title: 'Throughput', question: 'How many small tasks a second?', run: throughput },
  latency: { title: 'Latency', question: 'How long does a task take?', run: latency },
  steps: { title: 'Steps and sub-tasks', question: 'What do durable steps and sub-tasks cost?', run: steps },
  adapters: { title: 'Adapters', question: 'What does an adapter add to my framework?', run: adapters },
  capacity: { title: 'Capacity', question: 'How much fits into one broker?', run: capacity },
  customers: { title: 'Many customers', question: 'What do limits for each customer cost?', run: customers },
  'scale-out': { title: 'Scale-out', question: 'Do more brokers do more?', run: scaleOut },
  'agents-scale-out': {
    title: 'Scale-out with many agents',
    question: 'Do more brokers serve more requests between agents?',
    run: agentsScaleOut,
  },
  failover: { title: 'Failover', question: 'How long is the pause after a failure?', run: failover },
};

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
/** The folder of the published pages. */
const PUBLISHED = join(ROOT, 'docs', 'benchmarks');
const USAGE = `make bench [ONLY=${Object.keys(MEASUREMENTS).join(',')}] [ARGS="--quick"]`;

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    quick: { type: 'boolean', default: false },
    /** The folder for the pages. By default a quick run writes none. */
    out: { type: 'string' },
    /** The folder for the logs of brokers. */
    folder: { type: 'string', default: DEFAULT_FOLDER },
    /** Measures only the parts whose names contain this; for many-agents, streams, round-trips and interfaces, a regular expression. By default no pages are written then. */
    match: { type: 'string', default: '' },
    /** The folder for CPU profiles of the brokers. */
    profile: { type: 'string' },
  },
});

await main();

async function main(): Promise<void> {
  const names = values.only === '' ? Object.keys(MEASUREMENTS) : values.only.split(',');
  const unknown = names.find((name) => !(name in MEASUREMENTS));
  if (unknown !== undefined) {
    console.error(`Unknown measurement ${unknown}. Usage: ${USAGE}`);
    process.exitCode = 2;
    return;
  }
  const out = values.out ?? (values.quick || values.match !== '' ? undefined : PUBLISHED);
  if (out !== undefined) mkdirSync(out, { recursive: true });
  startProcessRun('bench');
  const folder = temporaryFolder(values.folder);
  for (const [index, name] of names.entries()) {
    const { run, ...topic } = MEASUREMENTS[name]!;
    const showProgress = progress(`${index + 1}/${names.length} ${name}`);
    const withheld = measureCpuSteal();
    try {
      const report = await run(new Rig({ ...values, profile: values.profile, folder, showProgress }));
      showProgress(undefined);
      const info = runInfo(name, withheld());
      console.log(page(topic, report, info, []));
      if (out !== undefined) write(out, name, topic, report, info);
    } catch (error) {
      // One failure must not discard the rest of a long run.
      if (error instanceof UnsupportedError)
        console.error(`The measurement ${name} can't run here: ${error.message}`);
      else console.error(`The measurement ${name} failed:`, error);
      process.exitCode = 1;
    }
  }
  // The page about scale is computed from these results.
  if (out === PUBLISHED) execFileSync(process.execPath, [join(ROOT, 'tools/generate-scale-docs.ts'), ROOT]);
}

function runInfo(name: string, withheld: number): RunInfo {
  const processors = cpus();
  const version = (file: string): string =>
    (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version;
  return {
    date: new Date().toISOString().slice(0, 10),
    command: `make bench ONLY=${name}${values.quick ? ' ARGS=--quick' : ''}`,
    machine: `${processors.length} × ${processors[0]?.model ?? 'unknown'}, ${Math.round(totalmem() / 2 ** 30)} GiB, ${type()} ${osRelease()}`,
    versions: `AgentHub ${checkoutVersion()}, Node ${process.version}, grpc-js ${version(join(ROOT, 'node_modules/@grpc/grpc-js/package.json'))}`,
    withheld,
  };
}

/** Names the measured code. The version in package.json does not tell a release from the commits after it. */
function checkoutVersion(): string {
  const commit = execFileSync('git', ['rev-parse', 'HEAD'], { cwd: ROOT, encoding: 'utf8' }).trim();
  const releases = readFileSync(join(ROOT, 'tools/releases/releases.txt'), 'utf8');
  const [, version] = new RegExp(`^(\\S+) ${commit} `, 'm').exec(releases) ?? [];
  return version === undefined ? `commit ${commit.slice(0, 8)}` : `release ${version}`;
}

function write(out: string, name: string, topic: Topic, report: Report, info: RunInfo): void {
  const charts = report.charts.map((chart, index) => {
    const file = `${name}${report.charts.length > 1 ? `-${index + 1}` : ''}.svg`;
    writeFileSync(join(out, file), drawLines(chart));
    return file;
  });
  writeFileSync(join(out, `${name}.md`), page(topic, report, info, charts));
  const stored = { name, title: topic.title, ...info, results: report.results, raw: report.raw };
  writeFileSync(join(out, `${name}.json`), `${JSON.stringify(stored, undefined, 1)}\n`);
}
