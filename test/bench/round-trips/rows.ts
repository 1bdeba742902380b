/** The languages of the load programs. */
export const LANGUAGES = ['Python', 'TypeScript', 'Go'] as const;
export type Language = (typeof LANGUAGES)[number];

/** The durability levels of the comparison of small tasks that apply here. */
export type Level = 'no storage' | 'one disk' | 'one disk, flushed';

/** The requests in flight when throughput is measured. */
export const IN_FLIGHT = 200;

/**
 * The loads, in the order in which they run. The first also warms up the server and the worker. The largest is last, so
 * that its backlog delays no other.
 */
export const LOADS = {
  '1 KB': { kb: 1, inFlight: IN_FLIGHT, warmUpSeconds: 3, seconds: 2 },
  '8 KB': { kb: 8, inFlight: IN_FLIGHT, warmUpSeconds: 3, seconds: 3 },
  'one at a time': { kb: 8, inFlight: 1, warmUpSeconds: 1.5, seconds: 2 },
  '100 KB': { kb: 100, inFlight: IN_FLIGHT, warmUpSeconds: 1, seconds: 2 },
} as const;
export type Load = keyof typeof LOADS;

/** The figures of one load. */
export interface Figures {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** CPU time per round trip, in microseconds. */
  readonly cpuUs: { readonly servers: number; readonly requester: number; readonly worker: number };
  /** The share of CPU time that the hypervisor withheld meanwhile. */
  readonly steal: number;
}

/** A system at a durability level, with its clients in one language. */
export interface Entry {
  readonly language: Language;
  /** The product, such as `RabbitMQ`. */
  readonly name: string;
  /** What tells it from the other rows of the product, such as `quorum queue`. */
  readonly variant?: string;
  readonly kind: 'ours' | 'peer' | 'ceiling';
  readonly level: Level;
}

/** The results of an entry. */
export interface Row extends Entry {
  readonly figures: Partial<Record<Load, Figures>>;
  /** Why some of its loads were not measured. */
  readonly failure?: string;
}

/** The name of an entry within its language. */
export function labelOf({ name, variant }: Entry): string {
  return variant === undefined ? name : `${name}, ${variant}`;
}

/** The name of an entry among all others, such as `Go: RabbitMQ, quorum queue`. */
export function fullNameOf(entry: Entry): string {
  return `${entry.language}: ${labelOf(entry)}`;
}

/** The warm-up and the measured time of a load. A quick run only shows that everything works. */
export function durationsOf(
  load: Load,
  quick: boolean,
): { readonly warmUpSeconds: number; readonly seconds: number } {
  const { warmUpSeconds, seconds } = quick ? { warmUpSeconds: 0.3, seconds: 0.7 } : LOADS[load];
  return { warmUpSeconds, seconds };
}
