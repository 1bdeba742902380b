/** The number of consecutive periods over which a backlog must rise. */
const PERIODS = 5;
/** The lengths of a period, in samples. The longer one finds backlogs that gain only a few tasks per minute. */
const PERIOD_SAMPLES = [3, 10] as const;

/** The number of samples that {@link steadyGrowth} looks at. */
export const GROWTH_SAMPLES = PERIODS * Math.max(...PERIOD_SAMPLES);

/**
 * The growth of a backlog in tasks per sample, or `undefined` unless it rises steadily. `sizes` are oldest first.
 *
 * A backlog rises steadily if its minimum is higher in each period than in the one before, it is still rising, and it has
 * gained more than it lost in any dip. A burst raises the minimum only once or twice.
 */
export function steadyGrowth(sizes: readonly number[]): number | undefined {
  const isDraining = (sizes.at(-1) ?? 0) < (sizes.at(-1 - PERIOD_SAMPLES[0]) ?? 0);
  if (isDraining) return undefined;
  for (const length of PERIOD_SAMPLES) {
    const recent = sizes.slice(-PERIODS * length);
    // One sample is enough for the first period.
    if (recent.length > (PERIODS - 1) * length && risesSteadily(recent, length))
      return (recent.at(-1)! - Math.min(...recent)) / (recent.length - 1);
  }
  return undefined;
}

function risesSteadily(sizes: readonly number[], periodLength: number): boolean {
  const minima = Array.from({ length: PERIODS }, (_, period) => {
    const end = sizes.length - (PERIODS - 1 - period) * periodLength;
    return Math.min(...sizes.slice(Math.max(0, end - periodLength), end));
  });
  return (
    minima.every((minimum, period) => period === 0 || minimum > minima[period - 1]!) &&
    sizes.at(-1)! > sizes.at(-1 - periodLength)! &&
    minima.at(-1)! - minima[0]! > deepestDip(sizes)
  );
}

function deepestDip(sizes: readonly number[]): number {
  let peak = 0;
  let deepest = 0;
  for (const size of sizes) {
    peak = Math.max(peak, size);
    deepest = Math.max(deepest, peak - size);
  }
  return deepest;
}
