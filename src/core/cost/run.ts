import type { StepEstimates } from './step-estimates.ts';
import { enclosingSteps, NO_STEPS, sumOf, withoutSteps } from './step-estimates.ts';

/** What is known about the cost of one delivery while its handler runs. */
export interface Run {
  /** The estimate of the task. */
  readonly estimate: number;
  /** The sum of the handler's reports. */
  readonly reported: number | undefined;
  /** The steps that have their reservation, and those that wait for one. */
  readonly steps: StepEstimates;
  readonly waiting: StepEstimates;
  /** The ids of those `steps` that have kept another step of the handler waiting for so long that they may never end. */
  readonly stalled: readonly string[];
  /** Whether the handler waits for sub-tasks. */
  readonly awaitsChildren: boolean;
  /** Whether the handler has ended, so that its report replaces all estimates. */
  readonly isSettled: boolean;
}

/** What a delivery holds of the limits on cost, besides its reported cost. */
export interface Holding {
  /** What a limit without a period counts against a new root. */
  readonly total: number;
  /** The part of that which also counts against steps and sub-tasks. It ends without their help, so they can't deadlock. */
  readonly active: number;
  /** What a rate limit has reserved for cost that is not reported yet. */
  readonly unspent: number;
}

/** The holding of a delivery that has ended. */
export const NO_HOLDING: Holding = { total: 0, active: 0, unspent: 0 };

/** A delivery whose handler does not wait. */
export function runOf(estimate: number, reported?: number, steps = NO_STEPS): Run {
  return {
    estimate,
    reported,
    steps,
    waiting: NO_STEPS,
    stalled: [],
    awaitsChildren: false,
    isSettled: false,
  };
}

/** The steps of a delivery use its estimate first. A handler that waits gives up its estimate, as far as that is safe. */
export function holdingOf(run: Run): Holding {
  const { estimate, reported, steps, waiting, stalled, awaitsChildren, isSettled } = run;
  const running = withoutSteps(steps, stalled);
  const total = Math.max(estimate, sumOf(running));
  let active = total;
  // Any of the steps may be the one that waits for the sub-tasks.
  if (awaitsChildren) active = 0;
  else if (waiting.size > 0)
    active = sumOf(withoutSteps(running, [...waiting.keys()].flatMap(enclosingSteps)));
  // A parent that has reported nothing may have spent its estimate.
  const hasYielded = waiting.size > 0 || (awaitsChildren && reported !== undefined);
  const rest = hasYielded ? 0 : estimate - (reported ?? 0);
  return { total, active, unspent: isSettled ? 0 : Math.max(rest, sumOf(steps)) };
}

/** The run after an abort, which ends its waits for cost. The estimate that it has given up does not return. */
export function afterAbort(run: Run): Run {
  return run.waiting.size === 0 ? run : { ...run, estimate: 0, waiting: NO_STEPS };
}
