import type { Run } from '../../../core/cost/run.ts';
import { checkStepCount, withoutSteps, withStep } from '../../../core/cost/step-estimates.ts';
import type { Clock } from '../../../std/clock.ts';
import type { KeyLimits } from './key-limits.ts';
import type { KeyUsage } from './key-usage.ts';
import type { RunCosts, Shortage } from './run-costs.ts';

/**
 * How long a step waits for the other steps of its handler, in milliseconds. They may never end: the handler may have
 * abandoned them, or their bodies may await the waiting step.
 */
const STALL_MS = 60_000;

/** Called once, when a step leaves the line. */
export type StepListener = (isReserved: boolean) => void;

/** A step that waits for its reservation or, without `step`, a handler that continues after its sub-tasks. */
interface Claim {
  readonly slot: number;
  readonly step?: string;
  readonly left?: StepListener;
}

/** The claims of one handler. */
interface Claims {
  readonly byStep: Map<string | undefined, Claim>;
  /** When a claim last left the line, or the first one entered it. On the monotonic clock. */
  movedAt: number;
}

/** The running tasks of one mailbox that need more of its limits on cost. They are served in order, before any new task. */
export class CostLine {
  private readonly clock: Clock;
  private readonly costs: RunCosts;
  private readonly keys: KeyLimits;
  /** Longest-waiting first. A claim that waits for a limit of its fairness key is not in it meanwhile. */
  private readonly line = new Set<Claim>();
  private readonly bySlot = new Map<number, Claims>();

  constructor(clock: Clock, costs: RunCosts, keys: KeyLimits) {
    this.keys = keys;
    this.clock = clock;
    this.costs = costs;
  }

  get isEmpty(): boolean {
    return this.line.size === 0;
  }

  /** Whether the task waits for cost. */
  has(slot: number): boolean {
    return this.bySlot.has(slot);
  }

  /**
   * Reserves the estimate of a step, and returns true, if the task holds enough already. Otherwise puts the step into the
   * line, unless it is there.
   *
   * @throws HubError `exhausted` if the task has too many steps with estimates.
   */
  reserve(slot: number, step: string, estimate: number, left: StepListener): boolean {
    const { costs } = this;
    const run = costs.get(slot);
    if (!run || run.steps.has(step)) return true;
    if (run.waiting.has(step)) {
      if (this.clock.elapsed() - this.bySlot.get(slot)!.movedAt >= STALL_MS)
        costs.set(slot, { ...run, stalled: [...run.steps.keys()] });
      return false;
    }
    checkStepCount([...run.steps.keys(), ...run.waiting.keys(), step]);
    const reserved = { ...run, steps: withStep(run.steps, step, estimate) };
    const isCovered = costs.covers(slot, reserved);
    costs.set(slot, isCovered ? reserved : { ...run, waiting: withStep(run.waiting, step, estimate) });
    if (!isCovered) this.enter({ slot, step, left });
    return isCovered;
  }

  /** Lets a handler that has waited for sub-tasks take back what it has given up, at once or in its turn. */
  resume(slot: number): void {
    const run = this.costs.get(slot)!;
    const resumed = granted(run, undefined);
    if (!run.awaitsChildren || this.costs.covers(slot, resumed)) this.costs.set(slot, resumed);
    else this.enter({ slot });
  }

  /** Removes the claim of a step, or that of the handler. The caller changes the run. */
  withdraw(slot: number, step?: string): void {
    const claim = this.bySlot.get(slot)?.byStep.get(step);
    if (claim) this.leave(claim, false);
  }

  /** Removes all claims of a task, or of all tasks. The caller changes their runs. */
  clear(slot?: number): void {
    for (const one of slot === undefined ? this.bySlot.keys() : [slot])
      for (const claim of this.bySlot.get(one)?.byStep.values() ?? []) this.leave(claim, false);
  }

  /** Serves the claims that fit. Returns what the next one lacks, if there is one. */
  serve(): Shortage | undefined {
    const { costs, line } = this;
    for (const claim of line) {
      const key = this.keys.of(claim.slot);
      if (key?.hasClaims) {
        this.setAside(claim, key, Infinity);
        continue;
      }
      const shortage = costs.claim(claim.slot, granted(costs.get(claim.slot)!, claim.step), line.size);
      if (!shortage) this.leave(claim, true);
      else if (key && shortage.meter.limit.isPerKey) this.setAside(claim, key, shortage.ms);
      else return shortage;
    }
    return undefined;
  }

  /** Takes a claim out of the line until its key may have room, so that it holds up no other key. */
  private setAside(claim: Claim, key: KeyUsage, ms: number): void {
    this.line.delete(claim);
    key.hasClaims = true;
    key.block(ms, () => {
      if (this.bySlot.get(claim.slot)?.byStep.get(claim.step) === claim) this.line.add(claim);
    });
  }

  private enter(claim: Claim): void {
    const claims = this.bySlot.get(claim.slot) ?? { byStep: new Map(), movedAt: this.clock.elapsed() };
    this.bySlot.set(claim.slot, claims);
    claims.byStep.set(claim.step, claim);
    this.line.add(claim);
  }

  private leave(claim: Claim, isServed: boolean): void {
    const claims = this.bySlot.get(claim.slot)!;
    claims.byStep.delete(claim.step);
    claims.movedAt = this.clock.elapsed();
    if (claims.byStep.size === 0) this.bySlot.delete(claim.slot);
    this.line.delete(claim);
    claim.left?.(isServed);
  }
}

/** The run after a claim has been served. */
function granted(run: Run, step: string | undefined): Run {
  if (step === undefined) return { ...run, awaitsChildren: false };
  const steps = withStep(run.steps, step, run.waiting.get(step)!);
  return { ...run, steps, waiting: withoutSteps(run.waiting, [step]) };
}
