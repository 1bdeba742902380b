import { closeSync, openSync } from 'node:fs';
import { Option } from 'commander';
import type { BenchPlan } from '../bench/plan.ts';
import { meshOf, SCENARIOS } from '../bench/plan.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { STAMP_BYTES } from '../bench/stamp.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { durationOption, integerParser, invalidFlag, parseSizeArg } from '../options.ts';

const MAX_SESSIONS = 10_000;

interface Flags {
  readonly scenario: string;
  readonly publishers?: number;
  readonly agents?: number;
  readonly mailboxes?: number;
  readonly sessions?: number;
  readonly rate?: number;
  readonly saturate?: boolean;
  readonly warmup?: number;
  readonly duration?: number;
  readonly payload?: readonly number[];
  readonly fanOut?: number;
  readonly mixedPriorities?: boolean;
  readonly killConnectionEvery?: number;
  readonly plot?: string;
  readonly batch?: number;
  readonly unfinished?: number;
  readonly window?: number;
  readonly handlerTime?: number;
  readonly results: boolean;
}

/** `agenthub bench` */
export function addBench(program: Command, cli: Cli): void {
  const command = program
    .command('bench')
    .summary('Measure a broker under load')
    .description(
      'Measure a broker under load: the time from publish to ack, delivery and result, and whether tasks were lost, duplicated, answered wrongly or out of order (exit code 3). With --rate, latencies count from when a task was due, even if it was sent later. All publishers and agents run in this process, on one core; if its utilization is above 90 %, the benchmark is the bottleneck, and the report says so.\n\n' +
        'In the scenario mesh, 1,000 agents, or as many as --agents, each have a connection and a mailbox, and send requests to random other agents. A result repeats the payload of its request. Without --rate, as many requests are unfinished as there are agents.\n\n' +
        'Under a policy, the caller needs the grants "be" and "publish" for bench-*, and "admin" for describeCluster.',
    )
    .choiceOption(
      '--scenario <name>',
      'preset that the other options override',
      Object.keys(SCENARIOS),
      'steady',
    )
    .option('--publishers <number>', 'publishers', integerParser(1, 100_000))
    .option('--agents <number>', 'workers', integerParser(1, 1_000_000))
    .option('--mailboxes <number>', 'mailboxes; at most one for each agent', integerParser(1, 1_000_000))
    .option(
      '--sessions <number>',
      'connections, shared by publishers and agents',
      integerParser(1, MAX_SESSIONS),
    )
    .option('--rate <number>', 'total tasks per second', integerParser(1, 100_000_000))
    .addOption(new Option('--saturate', 'send as many tasks as the broker accepts').conflicts('rate'))
    .option(
      '--unfinished <number>',
      'unfinished tasks at a time; with --saturate',
      integerParser(1, 100_000_000),
    )
    .addOption(durationOption('--duration', 'time to measure'))
    .addOption(durationOption('--warmup', 'time under load before measuring'))
    .option(
      '--payload <sizes>',
      `payload size, at least ${STAMP_BYTES} bytes; several comma-separated sizes are used in turn`,
      sizes,
    )
    .option('--batch <number>', 'tasks in a batch', integerParser(1, 10_000))
    .option('--window <number>', 'unfinished tasks of an agent; 0: adaptive', integerParser(0, 65_536))
    .addOption(
      durationOption('--handler-time', 'time that an agent takes for each task').conflicts('results'),
    )
    .option(
      '--fan-out <number>',
      'tasks sent at the same moment, each to another mailbox',
      integerParser(1, 100_000),
    )
    .option('--mixed-priorities', 'use all priorities; order is checked within each')
    .addOption(durationOption('--kill-connection-every', 'interval at which a connection is broken'))
    .option('--plot <file>', 'write a chart over time to this file (SVG)')
    .option('--no-results', 'request no results')
    .examples(
      ['agenthub bench', '1,000 tasks a second for 10 s'],
      ['agenthub bench --scenario seed', 'the load test of the Go AgentHub: 10 publishers, 1,000/s, 60 s'],
      ['agenthub bench --scenario saturation -o json', 'the highest throughput, as JSON'],
      ['agenthub bench --scenario mesh', '1,000 agents on their own connections, at saturation'],
      ['agenthub bench --scenario mesh --agents 200 --rate 500 --handler-time 1s', 'fewer, slower agents'],
      ['agenthub bench --kill-connection-every 1s --plot bench.svg', 'broken connections, and a chart'],
      ['agenthub bench --rate 50000 --batch 100 --agents 1000 --mailboxes 1000', 'a custom load'],
    )
    .action(async (flags: Flags) => {
      const plan = planOf(flags);
      if (plan.durationMs === 0) throw invalidFlag('--duration', 'must be longer than 0');
      if (plan.fanOut > plan.mailboxes)
        throw invalidFlag(
          '--fan-out',
          `${plan.fanOut} needs as many mailboxes, but there are ${plan.mailboxes}: set --mailboxes and --agents`,
        );
      if (flags.plot !== undefined) checkWritable(flags.plot);
      // Loaded on demand, because no other command needs it.
      const { runBench } = await import('../bench/run.ts');
      await runBench(cli, command, plan, flags.plot);
    });
}

/** Fails before the load, not after it, if the chart can't be written. */
function checkWritable(path: string): void {
  try {
    closeSync(openSync(path, 'a'));
  } catch (cause) {
    throw new HubError('invalid', `${path} can't be written: ${toHubError(cause).message}`, {
      field: '--plot',
      cause,
    });
  }
}

function sizes(input: string): number[] {
  // A size with a leading zero is the rest of a number such as 100,000, which the parser then refuses.
  return input.split(/,(?!0\d)/).map(parseSizeArg);
}

function planOf(flags: Flags): BenchPlan {
  const preset = SCENARIOS[flags.scenario]!;
  const agents = flags.agents ?? preset.agents;
  if (preset.mesh && agents > MAX_SESSIONS)
    throw invalidFlag('--agents', `must be at most ${MAX_SESSIONS} in the scenario mesh`);
  const base = preset.mesh ? meshOf(agents) : preset;
  const mailboxes = Math.min(flags.mailboxes ?? base.mailboxes, agents);
  return {
    ...base,
    agents,
    mailboxes,
    publishers: flags.publishers ?? base.publishers,
    sessions: flags.sessions ?? base.sessions,
    rate: flags.saturate ? 0 : (flags.rate ?? base.rate),
    warmupMs: flags.warmup ?? base.warmupMs,
    durationMs: flags.duration ?? base.durationMs,
    payloadBytes: (flags.payload ?? base.payloadBytes).map((size) => Math.max(STAMP_BYTES, size)),
    fanOut: flags.fanOut ?? Math.min(base.fanOut, mailboxes),
    mixedPriorities: flags.mixedPriorities ?? base.mixedPriorities,
    breakMs: flags.killConnectionEvery ?? base.breakMs,
    batch: flags.batch ?? base.batch,
    unfinished: flags.unfinished ?? base.unfinished,
    window: flags.window ?? base.window,
    handlerMs: flags.handlerTime ?? base.handlerMs,
    results: flags.results && base.results,
  };
}
