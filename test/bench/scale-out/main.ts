import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { short } from '../figures.ts';
import type { Figures } from './samples.ts';
import { Testbed } from './testbed.ts';
import type { WorkloadName } from './workloads.ts';
import { WORKLOADS } from './workloads.ts';

const options = new Command('node test/bench/scale-out/main.ts')
  .description(
    'Measures one cluster of the scale-out benchmark, and prints its figures for every two seconds',
  )
  .option('--brokers <n>', 'size of the cluster', within(1, 16), 4)
  .addOption(new Option('--workload <name>').choices(Object.keys(WORKLOADS)).default('requests'))
  .option('--capabilities <n>', 'number of busy capabilities', within(1, 8), 1)
  .option('--spread <n>', 'partitions of each capability, or auto (default: no placement rules)')
  .option('--no-redirects', 'clients stay at their first broker')
  .addOption(new Option('--replicas <n>', 'NATS servers').choices(['1', '3']).default('1'))
  .option('--limit <cores>', 'CPU limit of each broker', within(0.05, 64), 0.125)
  .option('--warm <seconds>', 'time without the limit', within(0, 3600), 12)
  .option('--settle <seconds>', 'time with the limit, before the measurement', within(0, 3600), 6)
  .option('--seconds <seconds>', 'measured time', within(1, 3600), 8)
  .option(
    '--checkout <folder>',
    'source tree of the brokers and the SDK',
    join(import.meta.dirname, '../../..'),
  )
  .option('--profile <folder>', 'write a CPU profile of each broker')
  .parse()
  .opts<{
    brokers: number;
    workload: WorkloadName;
    capabilities: number;
    spread?: string;
    redirects: boolean;
    replicas: '1' | '3';
    limit: number;
    warm: number;
    settle: number;
    seconds: number;
    checkout: string;
    profile?: string;
  }>();

// Runs the exit handlers, which stop the servers and remove the cgroups.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.once(signal, () => process.exit(128 + constants.signals[signal]));

const folder = mkdtempSync(join(tmpdir(), 'agenthub-scale-out-'));
process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
if (options.profile !== undefined) mkdirSync(options.profile, { recursive: true });

await using testbed = await Testbed.start({ ...options, checkout: resolve(options.checkout), folder });
const { figures: measured, intervals } = await testbed.run(
  { ...options, spread: options.spread, replicas: options.replicas === '3' ? 3 : 1 },
  { warmMs: options.warm * 1000, settleMs: options.settle * 1000, measureMs: options.seconds * 1000 },
);
for (const interval of intervals) console.log(describe(interval));
console.log(`\nLast ${options.seconds} s: ${describe(measured)}`);
console.log(`Shards: ${measured.shards.map((shards) => shards.join(',')).join(' | ')}`);

function describe(figures: Figures): string {
  const {
    perSecond,
    latencyMs,
    busy,
    brokersUs,
    natsUs,
    clientsUs,
    probeUs,
    idle,
    sessions,
    moves,
    warnings,
  } = figures;
  const percent = (share: number): number => Math.round(share * 100);
  return [
    `${short(perSecond)}/s`,
    `p50 ${short(latencyMs)} ms`,
    `busy ${busy.map(percent).join(' ')} %`,
    `µs per operation: brokers ${short(brokersUs)}, NATS ${short(natsUs)}, clients ${short(clientsUs)}`,
    `sessions ${sessions.join(' ')}`,
    `moves ${moves}`,
    `fixed loop ${short(probeUs)} µs`,
    `machine idle ${percent(idle)} %`,
    ...warnings,
  ].join('; ');
}

function within(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!(value >= min && value <= max))
      throw new InvalidArgumentError(`Use a number from ${min} to ${max}.`);
    return value;
  };
}
