import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { cpus, release, totalmem, type } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { draw } from '../../src/cli/bench/svg.ts';
import { watchHost } from './host.ts';
import { attacks } from './measure/attacks.ts';
import { cluster } from './measure/cluster.ts';
import { compare } from './measure/compare.ts';
import { crowd } from './measure/crowd.ts';
import { durable } from './measure/durable.ts';
import { elections } from './measure/elections.ts';
import { eventbus } from './measure/eventbus.ts';
import { fleet } from './measure/fleet.ts';
import { growth } from './measure/growth.ts';
import { latency } from './measure/latency.ts';
import { memory } from './measure/memory.ts';
import { moves } from './measure/moves.ts';
import { native } from './measure/native.ts';
import { rate } from './measure/rate.ts';
import { workers } from './measure/workers.ts';
import { safety } from './measure/safety.ts';
import type { Circumstances, Report, Target } from './report.ts';
import { page, targets } from './report.ts';
import { Rig } from './rig.ts';

/** The measurements by name, in the order in which they run. */
const MEASUREMENTS: Readonly<
  Record<string, { readonly title: string; readonly run: (rig: Rig) => Promise<Report> }>
> = {
  native: { title: 'Throughput of native sessions', run: native },
  eventbus: { title: 'Calls of the event bus', run: eventbus },
  latency: { title: 'Latency of one task', run: latency },
  rate: { title: 'Latency under load', run: rate },
  safety: { title: 'What metrics, access control and encryption cost', run: safety },
  attacks: { title: 'Honest clients beside attacks', run: attacks },
  memory: { title: 'Memory', run: memory },
  crowd: { title: 'Very many agents and tasks', run: crowd },
  fleet: { title: 'Busy agents that come and go', run: fleet },
  growth: { title: 'Cost by number of agents and tasks', run: growth },
  cluster: { title: 'Brokers on NATS', run: cluster },
  durable: { title: 'Times with a log in NATS', run: durable },
  workers: { title: 'Several workers in a pod', run: workers },
  moves: { title: 'Shards that change their owner', run: moves },
  elections: { title: 'A NATS server that dies', run: elections },
  compare: { title: 'AgentHub beside JetStream, RabbitMQ and BullMQ', run: compare },
};

/** Not part of `make bench`, but of `make bench-compare`, as it needs what tools/compare/install.sh installs. */
const APART = 'compare';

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
    /** Measures only contenders whose names contain this. By default no pages are written then. */
    match: { type: 'string', default: '' },
    /** The folder for CPU profiles of the brokers. */
    profile: { type: 'string' },
  },
});

await main();

async function main(): Promise<void> {
  const names =
    values.only === '' ? Object.keys(MEASUREMENTS).filter((name) => name !== APART) : values.only.split(',');
  const unknown = names.find((name) => !(name in MEASUREMENTS));
  if (unknown !== undefined) {
    console.error(`There is no measurement ${unknown}: ${USAGE}`);
    process.exitCode = 2;
    return;
  }
  const out = values.out ?? (values.quick || values.match !== '' ? undefined : PUBLISHED);
  mkdirSync(values.folder, { recursive: true });
  const folder = mkdtempSync(join(values.folder, 'run-'));
  try {
    for (const [index, name] of names.entries()) {
      const { title, run } = MEASUREMENTS[name]!;
      const tell = progress(`${index + 1}/${names.length} ${name}`);
      const withheld = watchHost();
      const report = await run(new Rig({ ...values, profile: values.profile, folder, tell }));
      tell(undefined);
      const circumstances = here(name, withheld());
      console.log(page(title, report, circumstances, []));
      if (out !== undefined) write(out, name, title, report, circumstances);
    }
    if (out !== undefined) writeIndex(out);
    // The page about scale is computed from these results.
    if (out === PUBLISHED) execFileSync(process.execPath, [join(ROOT, 'tools/generate-scale-docs.ts'), ROOT]);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Shows the progress: on a terminal in one line that changes, otherwise in a line each. */
function progress(prefix: string): (text: string | undefined) => void {
  const { stderr } = process;
  const started = performance.now();
  return (text) => {
    const seconds = Math.round((performance.now() - started) / 1000);
    if (stderr.isTTY) stderr.write(`\r\x1b[K${text === undefined ? '' : `${prefix} ${seconds} s: ${text}`}`);
    else if (text !== undefined) stderr.write(`${prefix} ${seconds} s: ${text}\n`);
  };
}

function here(name: string, withheld: number): Circumstances {
  const processors = cpus();
  const version = (file: string): string =>
    (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version;
  return {
    date: new Date().toISOString().slice(0, 10),
    command: `make ${name === APART ? 'bench-compare' : `bench ONLY=${name}`}${values.quick ? ' ARGS=--quick' : ''}`,
    machine: `${processors.length} × ${processors[0]?.model ?? 'unknown'}, ${Math.round(totalmem() / 2 ** 30)} GiB, ${type()} ${release()}`,
    versions: `agenthub ${version(join(ROOT, 'package.json'))}, Node ${process.version}, grpc-js ${version(join(ROOT, 'node_modules/@grpc/grpc-js/package.json'))}`,
    withheld,
  };
}

function write(out: string, name: string, title: string, report: Report, circumstances: Circumstances): void {
  mkdirSync(out, { recursive: true });
  const charts = report.charts.map((chart, index) => {
    const file = `${name}${report.charts.length > 1 ? `-${index + 1}` : ''}.svg`;
    writeFileSync(join(out, file), draw(chart));
    return file;
  });
  writeFileSync(join(out, `${name}.md`), page(title, report, circumstances, charts));
  const kept = { name, title, ...circumstances, targets: report.targets, raw: report.raw };
  writeFileSync(join(out, `${name}.json`), `${JSON.stringify(kept, undefined, 1)}\n`);
}

/** Writes the index of all measurements whose pages are there, with their targets. */
function writeIndex(out: string): void {
  const kept = readdirSync(out)
    .filter((file) => file.endsWith('.json'))
    .map((file) => JSON.parse(readFileSync(join(out, file), 'utf8')) as Kept)
    .toSorted((a, b) => order(a.name) - order(b.name));
  const text = [
    '# Benchmarks',
    '<!-- Written by `make bench`; do not edit. -->',
    'What `make bench` has measured of this version. Broker and load share the processors of one machine. Where a figure is also given as a ratio, it is to something simpler in the same run, which varies less from machine to machine.',
    targets(kept.flatMap((each) => each.targets)),
    kept.map(({ name, title, date }) => `- [${title}](${name}.md), ${date}`).join('\n'),
    '',
  ];
  writeFileSync(join(out, 'README.md'), text.join('\n\n'));
}

interface Kept {
  readonly name: string;
  readonly title: string;
  readonly date: string;
  readonly targets: readonly Target[];
}

function order(name: string): number {
  return Object.keys(MEASUREMENTS).indexOf(name);
}
