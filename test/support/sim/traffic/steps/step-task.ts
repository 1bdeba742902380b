import { Outcome } from '../../../../../src/core/shard/state.ts';
import type { Suspension } from '../suspensions.ts';
import type { StreamEvent } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { TaskFields } from '../../../../../src/wire/native/tasks/task.ts';
import { InvariantViolation } from '../../checkers/ledger.ts';
import type { Delivered } from '../frames.ts';
import type { Action } from './script.ts';

/** One delivery of a task with steps, with everything that its worker has sent. */
export interface Run {
  /** Unique in the simulation. */
  readonly name: string;
  readonly delivered: Delivered;
  /** The number of the last event that it knows: from its journal, or its own. */
  known: number;
  /** The chunks, parts and steps that it has sent, in the order in which they must be stored. */
  readonly sent: StreamEvent[];
  suspension?: Suspension;
  /** How many of these events, and then the suspension, are in the log, and how many were acknowledged. */
  stored: number;
  acknowledged: number;
}

/** A task that a client may publish. Its nonce is its id. */
export interface StepPlan {
  readonly fields: TaskFields;
  readonly script: readonly Action[];
  /** Whether its waits of replay version 2 accept only the inputs of a clerk. */
  readonly hasAnswerers?: boolean;
}

/**
 * The model of a task with steps: what its handlers and callers have done, and what the log says about it. After the replay
 * of a root, a sub-task whose state was deleted is created again, and has another model.
 */
export class StepTask {
  readonly plan: StepPlan;
  parent: StepTask | undefined;
  readonly replayVersion: 1 | 2;
  readonly runs: Run[] = [];
  /** Its events in the log. */
  readonly events: StreamEvent[] = [];
  /** Whether the log has its end, or has it as a dead letter. */
  hasEnded = false;
  /** Its outcome, once it has left the log. A dead letter has none yet. */
  outcome = 0;
  /** Each outcome that it has had, also as a dead letter. */
  readonly ends: number[] = [];
  /** The cleanups that its runs have sent. Each has the number of {@link ends} at its first acknowledgement, or `Infinity`. */
  readonly cleanups = new Map<StepPlan, number>();
  readonly publishedCleanups = new Set<StepPlan>();
  /** The ids of the waits that its runs have withdrawn. */
  readonly withdrawn = new Set<string>();
  /** Its failed attempts when it last finished a step or began a wait. */
  attemptsAtProgress = 0;
  /** The names of the steps whose success was acknowledged, in that order. */
  readonly finished: string[] = [];
  /** For each valid lease: the steps that were finished when it was granted. */
  readonly finishedBefore = new Map<string, readonly string[]>();
  /** The event numbers of the acknowledged inputs, by id. */
  readonly inputs = new Map<string, number>();
  /** How often a caller has tried to wake it. */
  wakes = 0;
  /** How often its dead letter was replayed, and the number of its events at the last time. */
  replays = 0;
  eventsAtReplay = 0;
  /** For an ended task: the number of its events before those that prepare a replay, if the log has any. */
  eventsBeforeRestart: number | undefined;
  /** Whether it is on its way from another shard or from a backup. */
  isMoving = false;
  /** Whether its root had steps at its creation, so that a replay continues the tree. */
  readonly survivesReplay: boolean;
  private parentReplays: number;

  constructor(plan: StepPlan, parent: StepTask | undefined) {
    this.plan = plan;
    this.parent = parent;
    this.replayVersion = plan.script.some(({ kind }) => kind === 'group') ? 2 : 1;
    this.survivesReplay = parent?.root.hasSteps ?? false;
    this.parentReplays = parent?.replays ?? 0;
  }

  get id(): string {
    return this.plan.fields.id;
  }

  get mailbox(): string {
    return this.plan.fields.to;
  }

  /** Whether an ancestor has ended since the task was created. */
  get isOrphan(): boolean {
    const { parent } = this;
    return (
      parent !== undefined && (parent.hasEnded || parent.replays > this.parentReplays || parent.isOrphan)
    );
  }

  get root(): StepTask {
    return this.parent?.root ?? this;
  }

  /** Whether it has done anything that a later run has to know. Before that, it is like any other task. */
  get hasSteps(): boolean {
    return this.events.some(({ event }) =>
      event.case === 'output' ? event.value.step !== '' : ACTIVE[this.replayVersion].has(event.case),
    );
  }

  /** The number of the last event that a handler has to know; 0 if there is none. */
  get lastActive(): number {
    return this.events.findLastIndex(({ event }) => ACTIVE[this.replayVersion].has(event.case)) + 1;
  }

  /** The number of the last question, unless an input or a replay has closed it; otherwise 0. */
  get shownQuestion(): number {
    const index = this.events.findLastIndex(
      ({ event }) =>
        event.case === 'question' ||
        event.case === 'input' ||
        (event.case === 'attempt' && event.value.executor === ''),
    );
    return this.events[index]?.event.case === 'question' ? index + 1 : 0;
  }

  /** Whether the task has not ended, and has not continued after the question or the sleep with this number. */
  waitsAt(number: number): boolean {
    return !this.hasEnded && (this.replayVersion === 1 ? this.lastActive : this.shownQuestion) === number;
  }

  /** Call when it leaves the log of a shard. */
  left(outcome: number): void {
    if (outcome === Outcome.moved) this.isMoving = true;
    else this.ended((this.outcome = outcome));
  }

  /** Call when the log has its end, or has it as a dead letter. */
  ended(outcome: number): void {
    if (!this.hasEnded) this.ends.push(outcome);
    this.hasEnded = true;
  }

  /** Call when the log has the replay of its dead letter. */
  replayed(): void {
    this.hasEnded = false;
    this.attemptsAtProgress = 0;
    this.outcome = 0;
    this.parentReplays = this.parent?.replays ?? 0;
    this.replays++;
    this.eventsAtReplay = this.events.length;
    this.eventsBeforeRestart = undefined;
  }

  violation(what: string): InvariantViolation {
    return new InvariantViolation(`${this.mailbox} ${this.id}: ${what}`);
  }

  /** @throws InvariantViolation unless the condition holds */
  check(holds: boolean, otherwise: string): void {
    if (!holds) throw this.violation(otherwise);
  }
}

/** By replay version. In version 2, inputs and the ends of waits may arrive while a handler runs. */
const ACTIVE: Record<1 | 2, ReadonlySet<StreamEvent['event']['case']>> = {
  1: new Set(['output', 'step', 'stepPart', 'question', 'input', 'wait']),
  2: new Set(['output', 'step', 'stepPart', 'handOver', 'waitOpened', 'suspended']),
};
