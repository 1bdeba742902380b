import type { TaskStep } from './steps.ts';
import { intervalOf } from './steps.ts';
import type { Span } from './tree.ts';

/** A start and an end in Unix milliseconds. */
type Interval = readonly [from: number, to: number];

/** The time axis of a timeline. It is linear outside its gaps. */
export interface Axis {
  readonly totalMs: number;
  /** The idle periods that are drawn shorter than they were. */
  readonly gaps: readonly Interval[];
  /** The position of a time, from 0 to 1. */
  readonly share: (ms: number) => number;
}

const MIN_GAP_MS = 250;
/** The widths of one gap and of all gaps, relative to the width of the work. */
const GAP_WIDTH = 0.15;
const ALL_GAPS_WIDTH = 0.6;

/** The axis for the spans of a tree, and the steps of its first task. */
export function axisOf(spans: readonly Span[], steps: readonly TaskStep[], now: number): Axis {
  const first = spans.reduce((ms, { accepted }) => Math.min(ms, accepted), now);
  const last = spans.reduce((ms, { ended }) => Math.max(ms, ended), first + 1);
  const idle = uncovered([first, last], workOf(spans, steps, now)).filter(
    ([from, to]) => to - from >= MIN_GAP_MS,
  );
  const workMs = last - first - lengthOf(idle);
  const gapMs = workMs * Math.min(GAP_WIDTH, ALL_GAPS_WIDTH / idle.length);
  const gaps = workMs === 0 ? [] : idle.filter(([from, to]) => to - from > 2 * gapMs);
  const offsetOf = (ms: number): number =>
    gaps.reduce(
      (offset, [from, to]) => offset - clamp((ms - from) / (to - from)) * (to - from - gapMs),
      ms - first,
    );
  const width = offsetOf(last);
  return { totalMs: last - first, gaps, share: (ms) => clamp(offsetOf(ms) / width) };
}

/** The sum of the intervals in milliseconds. */
export function lengthOf(intervals: readonly Interval[]): number {
  return intervals.reduce((sum, [from, to]) => sum + to - from, 0);
}

/** The style that places a bar on the axis. */
export function placeOn({ share }: Axis, from: number, to: number): { left: string; width: string } {
  return { left: `${share(from) * 100}%`, width: `${(share(to) - share(from)) * 100}%` };
}

/** A step has no event before its end, so each task's latest run counts as work too, except for its known waits. */
function workOf(spans: readonly Span[], steps: readonly TaskStep[], now: number): Interval[] {
  const tries = steps.filter(({ kind }) => kind === 'step').map((step) => intervalOf(step, now));
  const waits = steps.filter(({ kind }) => kind !== 'step').map((step) => intervalOf(step, now));
  const runs = spans.flatMap(({ started, ended }, index) =>
    uncovered([started, ended], index === 0 ? waits : []),
  );
  return [...tries, ...runs];
}

/** The parts of an interval that are in none of the others. */
function uncovered([first, last]: Interval, others: readonly Interval[]): Interval[] {
  const parts: Interval[] = [];
  let reached = first;
  for (const [from, to] of others.toSorted(([a], [b]) => a - b)) {
    parts.push([reached, Math.min(from, last)]);
    reached = Math.max(reached, to);
  }
  parts.push([reached, last]);
  return parts.filter(([from, to]) => from < to);
}

function clamp(share: number): number {
  return Math.min(1, Math.max(0, share));
}
