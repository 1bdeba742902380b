import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { median } from '../figures.ts';
import { cpuOf } from '../processes.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import { Program, PYTHON } from '../round-trips/program.ts';
import { textOf } from '../round-trips/templates.ts';
import type { Servers } from './deployments.ts';
import type { Interface, Load, LoadOptions } from './load.ts';
import { OPERATIONS } from './load.ts';

/** The chunks of a streamed answer. */
export const CHUNKS = 100;

/** How long each load runs. */
export const SPANS = {
  full: { warmUpMs: 500, measureMs: 1000 },
  quick: { warmUpMs: 1, measureMs: 100 },
} as const;

/** The figures of one load. */
export interface Figures extends Load {
  /** The number of measured operations. */
  readonly count: number;
  readonly p50Ms: number;
  /** The CPU time of all processes per operation. */
  readonly cpuMs: number;
}

/** Measures loads through one interface, with a new worker and a new requester. */
export async function runInterface(
  rig: Rig,
  { brokers, natsPids }: Servers,
  name: Interface,
  loads: readonly Load[],
): Promise<Figures[]> {
  const command = await commandOf(name, rig.folder);
  const textFile = join(rig.folder, 'text.txt');
  writeFileSync(textFile, textOf(Math.max(...loads.map(({ bytes }) => bytes))));
  const mailboxes = await mailboxesAt(brokers[0]!, name);
  const common = {
    ...SPANS[rig.quick ? 'quick' : 'full'],
    interface: name,
    mailboxes,
    textFile,
    chunks: CHUNKS,
    loads,
  };
  await using programs = new AsyncDisposableStack();
  const launch = (role: LoadOptions['role'], { port, httpPort }: RunningBroker): Program => {
    const options: LoadOptions = {
      ...common,
      role,
      address: `127.0.0.1:${port}`,
      httpUrl: `http://127.0.0.1:${httpPort}`,
    };
    return programs.adopt(new Program(command, options, rig.folder), (program) => program.kill());
  };
  const worker = launch('worker', brokers[0]!);
  await worker.line('ready');
  const requester = launch('requester', brokers.at(-1)!);
  const line = (prefix: string): Promise<string> => Promise.race([requester.line(prefix), worker.ended]);
  const pids = [...natsPids, ...brokers.map(({ child }) => child.pid)];
  const cpuUs = (): number => pids.reduce((sum, pid) => sum + cpuOf(pid), worker.cpuUs() + requester.cpuUs());
  const figures: Figures[] = [];
  for (const load of loads) {
    await line('measuring');
    const before = cpuUs();
    const times = JSON.parse(await line('[')) as number[];
    const count = times.length;
    figures.push({ ...load, count, p50Ms: median(times), cpuMs: (cpuUs() - before) / 1000 / count });
  }
  return figures;
}

/** New mailboxes that this broker owns, so that the tasks of all interfaces take the same route. */
async function mailboxesAt({ child }: RunningBroker, name: Interface): Promise<LoadOptions['mailboxes']> {
  const candidates = Array.from({ length: 100 }, (_, index) => `${name}-${index}`);
  const owned = await child.call('owned', candidates);
  return Object.fromEntries(
    OPERATIONS.map((operation, index) => [operation, owned[index]!]),
  ) as LoadOptions['mailboxes'];
}

async function commandOf(name: Interface, folder: string): Promise<readonly string[]> {
  const here = import.meta.dirname;
  if (name === 'Python') return [PYTHON, '-B', join(here, 'python/main.py')];
  if (name !== 'Go') return [process.execPath, join(here, 'typescript/main.ts')];
  const built = join(folder, 'interfaces-go');
  const sdk = join(here, '../../../packages/go');
  await promisify(execFile)('go', ['-C', sdk, 'build', '-o', built, join(here, 'go/main.go')]);
  return [built];
}
