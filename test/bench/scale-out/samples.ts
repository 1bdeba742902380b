import type { BrokerStatus } from './broker/main.ts';

/** The counters of a run at a moment. */
export interface Sample {
  readonly atMs: number;
  readonly completed: number;
  readonly brokers: readonly (BrokerStatus & { readonly cpuUs: number })[];
  readonly natsCpuUs: number;
  readonly clientsCpuUs: number;
  readonly machine: { readonly all: number; readonly idle: number };
}

/** What was measured in an interval. */
export interface Figures {
  readonly perSecond: number;
  /** The CPU time of each broker, as a share of its limit. */
  readonly busy: readonly number[];
  /** The CPU time per operation of all brokers, all NATS servers and all clients, in microseconds. */
  readonly brokersUs: number;
  readonly natsUs: number;
  readonly clientsUs: number;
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

/** The figures from the first sample to the last. `limit` is the CPU limit of a broker, in cores. */
export function figuresOf(samples: readonly Sample[], limit: number): Figures {
  const [first, last] = [samples[0]!, samples.at(-1)!];
  const grown = (counter: (sample: Sample) => number): number => counter(last) - counter(first);
  const ms = grown(({ atMs }) => atMs);
  const operations = grown(({ completed }) => completed);
  const cpuUs = last.brokers.map((_, index) => grown(({ brokers }) => brokers[index]!.cpuUs));
  const later = samples.slice(1);
  const gained = later.flatMap(({ brokers }, previous) =>
    brokers.flatMap(({ shards }, index) =>
      shards.filter((shard) => !samples[previous]!.brokers[index]!.shards.includes(shard)),
    ),
  );
  return {
    perSecond: (operations / ms) * 1000,
    busy: cpuUs.map((us) => us / (ms * 1000 * limit)),
    brokersUs: cpuUs.reduce((sum, us) => sum + us, 0) / operations,
    natsUs: grown(({ natsCpuUs }) => natsCpuUs) / operations,
    clientsUs: grown(({ clientsCpuUs }) => clientsCpuUs) / operations,
    idle: grown(({ machine }) => machine.idle) / grown(({ machine }) => machine.all),
    shards: last.brokers.map(({ shards }) => shards),
    sessions: last.brokers.map(({ sessions }) => sessions),
    moves: gained.length,
    warnings: [...new Set(later.flatMap(({ brokers }) => brokers.flatMap(({ warnings }) => warnings)))],
  };
}
