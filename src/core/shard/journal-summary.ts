import type { EarlyInput, TaskWait } from './task-waits.ts';

/** Says that a run of the handler may differ from an earlier one. */
export interface ReplayWarning {
  readonly kind: string;
  readonly message: string;
}

/** What the replay of a dead letter does. See `agenthub.v1.ReplayPlan`. */
export interface ReplayPlan {
  readonly discard: readonly string[];
  readonly confirmation: string;
  readonly warning: ReplayWarning | undefined;
}

/** See `agenthub.v1.TaskHold`. */
export interface TaskHold {
  readonly reason: string;
  readonly sinceMs: number;
}

/** See `agenthub.v1.JournalHeader`. */
export interface JournalHeader {
  readonly replayVersion: number;
  readonly keyNamespace: string;
  /** Absent instead of 0. */
  readonly handlerVersion?: number;
}

/** What the owner must know about a task's events without reading them. See `agenthub.v1.JournalSummary`. */
export interface JournalSummary {
  readonly hasSteps: boolean;
  readonly attemptsAtProgress: number;
  readonly stepBytes: number;
  readonly repeatedBytes: number;
  readonly earlyInputs: readonly EarlyInput[];
  /** Unset for replay version 1. */
  readonly header?: JournalHeader | undefined;
  readonly waits?: readonly TaskWait[] | undefined;
  /** The totals of all inputs that have arrived early. */
  readonly early?: { readonly count: number; readonly bytes: number } | undefined;
  readonly hasAnswerers?: boolean | undefined;
  readonly keepsOutput?: boolean | undefined;
  readonly warnings?: readonly ReplayWarning[] | undefined;
  readonly replayPlan?: ReplayPlan | undefined;
  /** Only an unfinished task has a hold. */
  readonly hold?: TaskHold | undefined;
  /** The latest copy of a dead letter that was run again. A replay keeps it. */
  readonly rerunId?: string | undefined;
  readonly wasInterrupted?: boolean | undefined;
}

/** The summary of a task that has only output, inputs and plain questions. Such a task stores no summary. */
export const NO_JOURNAL: JournalSummary = {
  hasSteps: false,
  attemptsAtProgress: 0,
  stepBytes: 0,
  repeatedBytes: 0,
  earlyInputs: [],
};

/** How many times `max_attempts` a task may fail in all, if it finishes steps in between. */
const MAX_ATTEMPTS_FACTOR = 20;
/** The state counts attempts in one byte. */
const MAX_ATTEMPTS = 255;

/** How many of a task's failed attempts have followed its last finished step. */
export function failuresSinceProgress(attempts: number, { attemptsAtProgress }: JournalSummary): number {
  return Math.max(0, attempts - attemptsAtProgress);
}

/** How many further attempts a task has after so many failed ones. */
export function attemptsLeft(attempts: number, maxAttempts: number, journal: JournalSummary): number {
  const total = Math.min(MAX_ATTEMPTS_FACTOR * maxAttempts, MAX_ATTEMPTS);
  return Math.min(maxAttempts - failuresSinceProgress(attempts, journal), total - attempts);
}

/** Whether the task has finished a step since its last failed attempt, so that it is no poison task. */
export function hasProgressed(attempts: number, journal: JournalSummary): boolean {
  return journal.hasSteps && failuresSinceProgress(attempts, journal) === 0;
}

/** The replay version that a worker must support; 0 for a task without steps. */
export function replayVersionOf({ header, hasSteps }: JournalSummary = NO_JOURNAL): number {
  return header?.replayVersion ?? (hasSteps ? 1 : 0);
}

/** The inputs that the handler may not have got. */
export function heldInputs({ earlyInputs, waits = [] }: JournalSummary): EarlyInput[] {
  return [...earlyInputs, ...waits.flatMap(({ ended }) => ended?.inputs ?? [])];
}
