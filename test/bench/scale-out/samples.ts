import { median } from '../figures.ts';
import type { BrokerStatus } from './broker/main.ts';

/** The time in milliseconds, on a clock that all processes share. */
export function now(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** When an operation has started and ended. */
export interface Operation {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The counters of a run at a moment. */
export interface Sample {
  readonly atMs: number;
  readonly brokers: readonly (BrokerStatus & { readonly cpuUs: number })[];
  readonly natsCpuUs: number;
  readonly clientsCpuUs: number;
  readonly probe: { readonly loops: number; readonly cpuUs: number };
  readonly machine: { readonly all: number; readonly idle: number };
}

/** What was measured in an interval. */
export interface Figures {
  readonly perSecond: number;
  /** The median duration of an operation. */
  readonly latencyMs: number;
  /** The CPU time of each broker, as a share of its limit. */
  readonly busy: readonly number[];
  /** The CPU time per operation of all brokers, all NATS servers and all clients, in microseconds. */
  readonly brokersUs: number;
  readonly natsUs: number;
  readonly clientsUs: number;
  /** The CPU time of a fixed loop, which shows the speed of the machine. */
  readonly probeUs: number;
  /** The idle share of the machine's cores. */
  readonly idle: number;
  /** The shards and the number of sessions of each broker, at the end. */
  readonly shards: readonly (readonly number[])[];
  readonly sessions: readonly number[];
  /** How often a broker has gained a shard. */
  readonly moves: number;
  /** The distinct warnings and errors that the brokers have logged. */
  readonly warnings: readonly string[];
}

/**
 * The figures from the first sample to the last. `limit` is the CPU limit of a broker, in cores.
 *
 * An operation counts with the share of its duration that lies in the interval. Long operations end in waves, so a count
 * of their ends would depend on where the interval begins.
 */
export function figuresOf(samples: readonly Sample[], all: readonly Operation[], limit: number): Figures {
  const [first, last] = [samples[0]!, samples.at(-1)!];
  const grown = (counter: (sample: Sample) => number): number => counter(last) - counter(first);
  const ms = grown(({ atMs }) => atMs);
  const overlapMs = ({ fromMs, toMs }: Operation): number =>
    Math.min(toMs, last.atMs) - Math.max(fromMs, first.atMs);
  const overlapping = all.filter((operation) => overlapMs(operation) > 0);
  const operations = overlapping.reduce((sum, each) => sum + overlapMs(each) / (each.toMs - each.fromMs), 0);
  const cpuUs = last.brokers.map((_, index) => grown(({ brokers }) => brokers[index]!.cpuUs));
  const later = samples.slice(1);
  const gained = later.flatMap(({ brokers }, previous) =>
    brokers.flatMap(({ shards }, index) =>
      shards.filter((shard) => !samples[previous]!.brokers[index]!.shards.includes(shard)),
    ),
  );
  return {
    perSecond: (operations / ms) * 1000,
    latencyMs: median(overlapping.map(({ fromMs, toMs }) => toMs - fromMs)),
    busy: cpuUs.map((us) => us / (ms * 1000 * limit)),
    brokersUs: cpuUs.reduce((sum, us) => sum + us, 0) / operations,
    natsUs: grown(({ natsCpuUs }) => natsCpuUs) / operations,
    clientsUs: grown(({ clientsCpuUs }) => clientsCpuUs) / operations,
    probeUs: grown(({ probe }) => probe.cpuUs) / grown(({ probe }) => probe.loops),
    idle: grown(({ machine }) => machine.idle) / grown(({ machine }) => machine.all),
    shards: last.brokers.map(({ shards }) => shards),
    sessions: last.brokers.map(({ sessions }) => sessions),
    moves: gained.length,
    warnings: [...new Set(later.flatMap(({ brokers }) => brokers.flatMap(({ warnings }) => warnings)))],
  };
}
