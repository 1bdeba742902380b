import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { short } from '../figures.ts';
import { LIMIT } from './rows.ts';
import { Testbed } from './testbed.ts';
import type { WorkloadName } from './workloads.ts';
import { WORKLOADS } from './workloads.ts';

const options = new Command('node test/bench/scale-out/main.ts')
  .description('Measures one cluster of the scale-out benchmark, and prints its figures')
  .option('--brokers <n>', 'size of the cluster', within(1, 16), 4)
  .addOption(new Option('--workload <name>').choices(Object.keys(WORKLOADS)).default('requests'))
  .option('--users <n>', 'concurrent requests or chats for each broker', within(1, 5000), 64)
  .addOption(new Option('--replicas <n>', 'NATS servers').choices(['1', '3']).default('1'))
  .option('--limit <cores>', 'CPU limit of each broker', within(0.05, 64), LIMIT)
  .option('--warm <seconds>', 'time without the limit', within(0, 600), 12)
  .option('--seconds <seconds>', 'measured time', within(1, 40), 8)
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
    users: number;
    replicas: '1' | '3';
    limit: number;
    warm: number;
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
const setup = { ...options, replicas: options.replicas === '3' ? 3 : 1 } as const;
const phases = { rampMs: 1000, warmMs: 2000, measureMs: options.seconds * 1000 };
const users = options.users * options.brokers;
const figures = await testbed.withCluster(setup, (measure) => measure(users, phases), options.warm * 1000);
const percent = (share: number): number => Math.round(share * 100);
console.log(
  [
    `${short(figures.perSecond)} a second`,
    `delay: p50 ${short(figures.p50)} ms, p99 ${short(figures.p99)} ms`,
    `brokers busy: ${figures.busy.map(percent).join(', ')} %`,
    `µs per operation: brokers ${short(figures.brokersUs)}, NATS ${short(figures.natsUs)}, clients ${short(figures.clientsUs)}`,
    `machine idle: ${percent(figures.idle)} %`,
    ...figures.warnings,
  ].join('\n'),
);

function within(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!(value >= min && value <= max))
      throw new InvalidArgumentError(`Use a number from ${min} to ${max}.`);
    return value;
  };
}
