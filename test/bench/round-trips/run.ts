import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Running } from '../compare/servers.ts';
import { cpuOfServers } from '../compare/servers.ts';
import type { Rig } from '../rig.ts';
import { HEADLINE_MS } from '../rounds.ts';
import type { Contender } from './contenders.ts';
import { commandOf, Program } from './program.ts';
import { answerOf, promptOf } from './templates.ts';
import type { LoadOptions, LoadResult } from './typescript/system.ts';

/** The requests in flight when throughput is measured. */
export const IN_FLIGHT = 200;

/** The loads. The first also warms up the server and the worker. The largest is last, so that its backlog delays no other. */
export const LOADS = {
  medium: { kb: 8, inFlight: IN_FLIGHT, warmUpSeconds: 2.5, seconds: 1.5 },
  single: { kb: 8, inFlight: 1, warmUpSeconds: 0.3, seconds: 0.8 },
  large: { kb: 100, inFlight: IN_FLIGHT, warmUpSeconds: 0.7, seconds: 1.8 },
} as const;

const QUICK = { warmUpSeconds: 0.3, seconds: 1 };

type Load = keyof typeof LOADS;

/** The loads that the README shows, by contender. */
const HEADLINES: Readonly<Record<string, Load>> = {
  'Python: AgentHub': 'medium',
  'Python: RabbitMQ, quorum queue': 'medium',
  'TypeScript: AgentHub': 'single',
  'TypeScript: RabbitMQ, quorum queue': 'single',
};

/** The figures of one load. */
export interface Figures {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** The CPU time per round trip of the server, the requester and the worker together, in microseconds. */
  readonly cpuUs: number;
}

/** The figures of a contender in one round. */
export type Run = Readonly<Record<Load, Figures>>;

/** Measures all loads of a contender, with a new worker. */
export async function runContender(
  rig: Rig,
  contender: Contender,
  running: Running,
  dir: string,
): Promise<Run> {
  const command = await commandOf(contender.language, rig.folder);
  const files = { promptFile: join(dir, 'prompt.json'), answerFile: join(dir, 'answer.json') };
  const common = { ...contender.client, ...files, address: `127.0.0.1:${running.daemons[0].options.port}` };
  await using programs = new AsyncDisposableStack();
  const launch = (role: LoadOptions['role'], name: Load): Program => {
    const { kb, ...load } = LOADS[name];
    const seconds = HEADLINES[contender.name] === name ? HEADLINE_MS / 1000 : load.seconds;
    writeFileSync(files.promptFile, promptOf(kb));
    writeFileSync(files.answerFile, answerOf());
    const options = { ...common, ...load, seconds, ...(rig.quick ? QUICK : {}), role };
    return programs.adopt(new Program(command, options, dir), (program) => program.kill());
  };
  const worker = launch('worker', 'medium');
  await worker.line('ready');
  const run = async (load: Load): Promise<Figures> => {
    await untilIdle(running);
    return Promise.race([measure(running, launch('requester', load), worker), worker.ended]);
  };
  return { medium: await run('medium'), single: await run('single'), large: await run('large') };
}

async function measure(running: Running, requester: Program, worker: Program): Promise<Figures> {
  const cpuUs = (): number => requester.cpuUs() + worker.cpuUs() + cpuOfServers(running);
  await requester.line('measuring');
  const before = cpuUs();
  const line = await requester.line('{');
  const used = cpuUs() - before;
  await requester.succeeded();
  const { roundTrips, seconds, p50Ms, p99Ms } = JSON.parse(line) as LoadResult;
  if (roundTrips === 0) throw new Error(`no round trip ended in ${seconds.toFixed(1)} s`);
  return { perSecond: roundTrips / seconds, p50Ms, p99Ms, cpuUs: used / roundTrips };
}

/** Waits, for at most five seconds, until the servers have finished the work that their start or a load left behind. */
async function untilIdle(running: Running): Promise<void> {
  for (let round = 0; round < 50; round++) {
    const before = cpuOfServers(running);
    await sleep(100);
    if (cpuOfServers(running) - before <= 10_000) return;
  }
}
