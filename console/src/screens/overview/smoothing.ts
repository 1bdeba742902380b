import type { Overview } from '../../api/types.ts';

/** At low rates, the few tasks of a single sample would make the lines unreadable. */
const WINDOW_MS = 15_000;

const RATES = ['accepted', 'completed', 'failed'] as const;

/** The samples with each rate replaced by its mean over the preceding 15 seconds. */
export function withSmoothRates(samples: Overview['samples']): Overview['samples'] {
  const times = samples.map(({ at }) => Date.parse(at));
  return samples.map((sample, index) => {
    const first = times.findIndex((time) => time > times[index]! - WINDOW_MS);
    const window = samples.slice(first, index + 1);
    const means = RATES.filter((rate) => sample[rate] !== undefined).map(
      (rate) => [rate, window.reduce((sum, each) => sum + (each[rate] ?? 0), 0) / window.length] as const,
    );
    return { ...sample, ...Object.fromEntries(means) };
  });
}
