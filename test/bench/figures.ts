import { significant as short } from '../../src/cli/output/format.ts';

export { short };

/** The median: the smallest value that at least half of the values do not exceed. */
export function median(values: readonly number[]): number {
  return quantile(values, 0.5);
}

/** The smallest value that a share `q` of the values does not exceed (nearest rank). */
export function quantile(values: readonly number[], q: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  const rank = Math.ceil(q * sorted.length) - 1;
  return sorted[Math.min(Math.max(rank, 0), sorted.length - 1)] ?? NaN;
}

/** The lowest and the highest value. */
export function spread(values: readonly number[]): string {
  return `${short(Math.min(...values))} – ${short(Math.max(...values))}`;
}

/** The median, and the range if there are several values: `3,380 (3,210 – 4,260)`. */
export function ranged(values: readonly number[]): string {
  if (values.length === 0) return '–';
  return new Set(values).size === 1 ? short(values[0]!) : `${short(median(values))} (${spread(values)})`;
}
