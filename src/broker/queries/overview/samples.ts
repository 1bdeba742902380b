import type { Sample } from './messages.ts';

/** The interval of samples, in milliseconds. All brokers sample at its multiples, so their samples can be summed. */
export const SAMPLE_MS = 3000;
/** How long samples are kept, in milliseconds. */
const WINDOW_MS = 600_000;
/** How long the newest samples wait for those of a slower broker, in milliseconds. */
const MAX_LAG_MS = 2 * SAMPLE_MS;

/** A sample without its time. */
export type Measurement = Omit<Sample, 'at'>;

const IDLE: Measurement = { accepted: 0, queued: 0, running: 0 };

/** The recent samples of one broker. An idle namespace takes no memory. */
export class SampleHistory {
  #samples: { readonly at: number; readonly byNamespace: ReadonlyMap<string, Measurement> }[] = [];

  /** Adds a sample for the multiple of {@link SAMPLE_MS} at or before `now`, and for any that a stall has skipped. */
  add(now: number, byNamespace: ReadonlyMap<string, Measurement>): void {
    const newest = now - (now % SAMPLE_MS);
    // The clock may have been set back.
    this.#samples = this.#samples.filter(({ at }) => at > newest - WINDOW_MS && at < newest);
    const previous = this.#samples.at(-1)?.at ?? newest - SAMPLE_MS;
    for (let at = previous + SAMPLE_MS; at <= newest; at += SAMPLE_MS)
      this.#samples.push({ at, byNamespace });
  }

  /** The samples of a namespace, oldest first. */
  of(namespace: string): Sample[] {
    return this.#samples.map(({ at, byNamespace }) => ({ at, ...(byNamespace.get(namespace) ?? IDLE) }));
  }
}

/**
 * Sums the samples of several brokers; a latency is that of the slowest. The newest samples are left out until all
 * brokers have taken them, because a partial sum would look like a drop.
 */
export function mergeSamples(series: readonly (readonly Sample[])[]): Sample[] {
  const ends = series.flatMap((samples) => samples.at(-1)?.at ?? []);
  const newest = Math.max(...ends);
  const end = Math.min(...ends.filter((at) => at >= newest - MAX_LAG_MS));
  const complete = series.flat().filter(({ at }) => at <= end && at > end - WINDOW_MS);
  return [...Map.groupBy(complete, ({ at }) => at).values()]
    .map((samples) => samples.reduce(sum))
    .sort((a, b) => a.at - b.at);
}

function sum(a: Sample, b: Sample): Sample {
  const plus = (x: number, y: number): number => x + y;
  return {
    at: a.at,
    accepted: a.accepted + b.accepted,
    completed: combine(a.completed, b.completed, plus),
    failed: combine(a.failed, b.failed, plus),
    queued: a.queued + b.queued,
    running: a.running + b.running,
    p50: combine(a.p50, b.p50, Math.max),
    p99: combine(a.p99, b.p99, Math.max),
  };
}

function combine(
  a: number | undefined,
  b: number | undefined,
  both: (a: number, b: number) => number,
): number | undefined {
  return a === undefined || b === undefined ? (a ?? b) : both(a, b);
}
