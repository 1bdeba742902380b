const UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
] as const;

/** A duration in its largest one or two units: `350ms`, `42s`, `3m20s`, `5d`. */
export function shortDuration(ms: number): string {
  if (ms < 1000) return `${Math.max(0, Math.round(ms))}ms`;
  const index = UNITS.findIndex(([, length]) => ms >= length);
  const [unit, length] = UNITS[index]!;
  const whole = Math.floor(ms / length);
  const next = UNITS[index + 1];
  const rest = next === undefined || whole >= 10 ? 0 : Math.floor((ms - whole * length) / next[1]);
  return `${whole}${unit}${rest === 0 ? '' : `${rest}${next![0]}`}`;
}
