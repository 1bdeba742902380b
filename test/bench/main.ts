import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { constants, cpus, release as osRelease, totalmem, type } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { draw } from './charts.ts';
import { measureCpuSteal } from './cpu-steal.ts';
import { a2a } from './measure/a2a.ts';
import { a2aServers } from './measure/a2a-servers.ts';
import { agentHubService } from './measure/agenthub-service.ts';
import { attacks } from './measure/attacks.ts';
import { backlog } from './measure/backlog.ts';
import { broadcast } from './measure/broadcast.ts';
import { cluster } from './measure/cluster.ts';
import { compare } from './measure/compare.ts';
import { webConsole } from './measure/console.ts';
import { costLimit } from './measure/cost-limit.ts';
import { crowd } from './measure/crowd.ts';
import { durable } from './measure/durable.ts';
import { elections } from './measure/elections.ts';
import { erasure } from './measure/erasure.ts';
import { eventbus } from './measure/eventbus.ts';
import { fleet } from './measure/fleet.ts';
import { growth } from './measure/growth.ts';
import { history } from './measure/history.ts';
import { keys } from './measure/keys.ts';
import { latency } from './measure/latency.ts';
import { memory } from './measure/memory.ts';
import { moves } from './measure/moves.ts';
import { native } from './measure/native.ts';
import { pydanticAi } from './measure/pydantic-ai.ts';
import { rate } from './measure/rate.ts';
import { release } from './measure/release.ts';
import { roundTrips } from './measure/round-trips.ts';
import { scaleOut } from './measure/scale-out.ts';
import { steps } from './measure/steps.ts';
import { stepsRelease } from './measure/steps-release.ts';
import { streams } from './measure/streams.ts';
import { trees } from './measure/trees.ts';
import { workers } from './measure/workers.ts';
import { safety } from './measure/safety.ts';
import type { RunInfo, Report, Result } from './report.ts';
import { page, resultTable } from './report.ts';
import { Rig } from './rig.ts';
import { UnsupportedError } from './unsupported.ts';

/** The measurements by name, in the order in which they run. */
const MEASUREMENTS: Readonly<
  Record<string, { readonly title: string; readonly run: (rig: Rig) => Promise<Report> }>
> = {
  release: { title: 'Comparison with the latest release', run: release },
  eventbus: { title: 'Unary publishes on the event bus', run: eventbus },
  messages: { title: 'Messages of agenthub.AgentHub', run: agentHubService },
  native: { title: 'Session throughput', run: native },
  latency: { title: 'Single-task latency', run: latency },
  rate: { title: 'Latency under load', run: rate },
  keys: { title: 'Serial keys and fair turns', run: keys },
  trees: { title: 'Sub-tasks', run: trees },
  'cost-limit': { title: 'Use of a limit on cost under overload', run: costLimit },
  streams: { title: 'Output streams', run: streams },
  steps: { title: 'Durable steps, compared with DBOS', run: steps },
  'steps-release': { title: 'Durable steps, compared with the latest release', run: stepsRelease },
  'pydantic-ai': { title: 'A Pydantic AI agent, compared with DBOS', run: pydanticAi },
  a2a: { title: 'A2A calls to a mailbox', run: a2a },
  'a2a-servers': { title: 'Streams of an A2A server behind a mailbox', run: a2aServers },
  history: { title: 'Overhead of the history, and search', run: history },
  erasure: { title: 'Throughput during an erasure', run: erasure },
  console: { title: 'The web console', run: webConsole },
  safety: { title: 'Overhead of access control, TLS, tracing and metrics', run: safety },
  attacks: { title: 'Latency under attack', run: attacks },
  memory: { title: 'Memory usage', run: memory },
  backlog: { title: 'A backlog larger than memory', run: backlog },
  crowd: { title: 'Latency with many agents and a large backlog', run: crowd },
  fleet: { title: 'Event loop stalls with many busy agents', run: fleet },
  broadcast: { title: 'Latency during a broadcast', run: broadcast },
  growth: { title: 'CPU per task by number of agents and backlog', run: growth },
  cluster: { title: 'Clusters on JetStream', run: cluster },
  'scale-out': { title: 'Throughput by number of brokers', run: scaleOut },
  durable: { title: 'Latency and recovery on JetStream', run: durable },
  workers: { title: 'Several broker processes in a pod', run: workers },
  moves: { title: 'Shard moves and broker failover', run: moves },
  elections: { title: 'NATS server failover', run: elections },
  'round-trips': {
    title: 'Round trips of prompts, compared with Celery, taskiq, BullMQ and RabbitMQ',
    run: roundTrips,
  },
  compare: { title: 'Comparison with JetStream, RabbitMQ and BullMQ', run: compare },
};

/** Run by `make bench-compare` only, because they need what tools/compare/install.sh installs. */
const COMPARISONS = ['pydantic-ai', 'round-trips', 'compare'];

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
    folder: { type: 'string', default: join(ROOT, 'node_modules', '.cache', 'bench') },
    /** Measures only contenders whose names contain this; for round-trips, a regular expression. By default no pages are written then. */
    match: { type: 'string', default: '' },
    /** The git revision with which `steps-release` compares. Default: the latest release. */
    baseline: { type: 'string' },
    /** The folder for CPU profiles of the brokers. */
    profile: { type: 'string' },
  },
});

// Runs the exit handlers, which stop the servers.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.once(signal, () => process.exit(128 + constants.signals[signal]));

await main();

async function main(): Promise<void> {
  const names =
    values.only === ''
      ? Object.keys(MEASUREMENTS).filter((name) => !COMPARISONS.includes(name))
      : values.only.split(',');
  const unknown = names.find((name) => !(name in MEASUREMENTS));
  if (unknown !== undefined) {
    console.error(`Unknown measurement ${unknown}. Usage: ${USAGE}`);
    process.exitCode = 2;
    return;
  }
  const out = values.out ?? (values.quick || values.match !== '' ? undefined : PUBLISHED);
  if (out !== undefined) mkdirSync(out, { recursive: true });
  mkdirSync(values.folder, { recursive: true });
  const folder = mkdtempSync(join(values.folder, 'run-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
  for (const [index, name] of names.entries()) {
    const { title, run } = MEASUREMENTS[name]!;
    const showProgress = progress(`${index + 1}/${names.length} ${name}`);
    const withheld = measureCpuSteal();
    try {
      const report = await run(new Rig({ ...values, profile: values.profile, folder, showProgress }));
      showProgress(undefined);
      const info = runInfo(name, withheld());
      console.log(page(title, report, info, []));
      if (out !== undefined) write(out, name, title, report, info);
      if (report.incomplete === true) process.exitCode = 1;
    } catch (error) {
      // One failure must not discard the rest of a long run.
      if (error instanceof UnsupportedError)
        console.error(`The measurement ${name} can't run here: ${error.message}`);
      else console.error(`The measurement ${name} failed:`, error);
      process.exitCode = 1;
    }
  }
  if (out !== undefined) writeIndex(out);
  // The page about scale is computed from these results.
  if (out === PUBLISHED) execFileSync(process.execPath, [join(ROOT, 'tools/generate-scale-docs.ts'), ROOT]);
}

/** Reports progress: in one updating line on a terminal, otherwise one line per step. */
function progress(prefix: string): (text: string | undefined) => void {
  const { stderr } = process;
  const started = performance.now();
  return (text) => {
    const seconds = Math.round((performance.now() - started) / 1000);
    if (stderr.isTTY) stderr.write(`\r\x1b[K${text === undefined ? '' : `${prefix} ${seconds} s: ${text}`}`);
    else if (text !== undefined) stderr.write(`${prefix} ${seconds} s: ${text}\n`);
  };
}

function runInfo(name: string, withheld: number): RunInfo {
  const processors = cpus();
  const version = (file: string): string =>
    (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version;
  const hasBaseline = name === 'steps-release' && values.baseline !== undefined;
  const args = [
    ...(values.quick ? ['--quick'] : []),
    ...(hasBaseline ? [`--baseline=${values.baseline}`] : []),
  ].join(' ');
  return {
    date: new Date().toISOString().slice(0, 10),
    command: `make ${COMPARISONS.includes(name) ? 'bench-compare' : 'bench'} ONLY=${name}${args === '' ? '' : ` ARGS=${args.includes(' ') ? `'${args}'` : args}`}`,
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

function write(out: string, name: string, title: string, report: Report, info: RunInfo): void {
  const charts = report.charts.map((chart, index) => {
    const file = `${name}${report.charts.length > 1 ? `-${index + 1}` : ''}.svg`;
    writeFileSync(join(out, file), draw(chart));
    return file;
  });
  writeFileSync(join(out, `${name}.md`), page(title, report, info, charts));
  const stored = { name, title, ...info, results: report.results, raw: report.raw };
  writeFileSync(join(out, `${name}.json`), `${JSON.stringify(stored, undefined, 1)}\n`);
}

/** Writes the index from the JSON files in `out`, so that it includes the measurements of earlier runs. */
function writeIndex(out: string): void {
  const stored = readdirSync(out)
    .filter((file) => file.endsWith('.json'))
    .map((file) => JSON.parse(readFileSync(join(out, file), 'utf8')) as Stored)
    .toSorted((a, b) => order(a.name) - order(b.name));
  const text = [
    '# Benchmarks',
    '<!-- Written by `make bench`; do not edit. -->',
    'Each page gives its method, command and hardware. Servers and clients share the cores of one machine. Ratios compare runs on the same machine, so they vary less between machines than absolute figures do. Unless a page says otherwise, brokers keep their [history](../guides/history.md), as by default.',
    ...stored.flatMap(({ name, title, date, versions, results }) => [
      `## [${title}](${name}.md)`,
      `${date} · ${versions}`,
      resultTable(results),
    ]),
  ];
  writeFileSync(join(out, 'README.md'), `${text.join('\n\n')}\n`);
}

/** The fields of a measurement's JSON file that the index needs. */
interface Stored extends Pick<RunInfo, 'date' | 'versions'> {
  readonly name: string;
  readonly title: string;
  readonly results: readonly Result[];
}

function order(name: string): number {
  return Object.keys(MEASUREMENTS).indexOf(name);
}
