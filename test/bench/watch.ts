import type { Usage } from './usage.ts';

const EVERY_MS = 200;

/** A process that can be asked for its usage. */
export interface Watched {
  call(name: 'usage', options: { readonly collect: boolean }): Promise<Usage>;
}

/** Returns the result of `run`, and a function for the CPU time that `peer` used in any span of that time. */
export async function watched<T>(
  peer: Watched,
  run: () => Promise<T>,
): Promise<{ readonly output: T; readonly cpuUs: (from: number, to: number) => number }> {
  const { output, grown } = await sampled(
    async () => ({ cpuUs: (await peer.call('usage', { collect: false })).cpuUs }),
    run,
  );
  return { output, cpuUs: (from, to) => grown(from, to).cpuUs };
}

/** Returns the result of `run`, and a function for how much the counters of `look` grew in any span of that time. */
export async function sampled<T, C extends Readonly<Record<string, number>>>(
  readCounters: () => Promise<C>,
  run: () => Promise<T>,
): Promise<{ readonly output: T; readonly grown: (from: number, to: number) => C }> {
  const samples: { readonly at: number; readonly counters: C }[] = [];
  let running = true;
  const note = async (): Promise<void> => {
    const counters = await readCounters();
    samples.push({ at: performance.timeOrigin + performance.now(), counters });
  };
  const watch = async (): Promise<void> => {
    while (running) {
      await note();
      await new Promise((resolve) => setTimeout(resolve, EVERY_MS));
    }
  };
  const watching = watch();
  try {
    const output = await run();
    // The measured interval may have ended after the last sample.
    await note();
    const grown = (from: number, to: number): C => {
      const names = Object.keys(samples[0]?.counters ?? {});
      const growth = (name: string): number => {
        const readings = samples.map(({ at, counters }) => ({ at, value: counters[name]! }));
        return valueAt(readings, to) - valueAt(readings, from);
      };
      return Object.fromEntries(names.map((name) => [name, growth(name)])) as C;
    };
    return { output, grown };
  } finally {
    running = false;
    await watching;
  }
}

/** The value at a moment, interpolated between two readings. */
function valueAt(readings: readonly { at: number; value: number }[], moment: number): number {
  const after = readings.findIndex(({ at }) => at >= moment);
  const next = readings[after] ?? readings.at(-1);
  const last = readings[after - 1] ?? next;
  if (!last || !next) return NaN;
  const part = next.at === last.at ? 0 : (moment - last.at) / (next.at - last.at);
  return last.value + part * (next.value - last.value);
}
