/** An input with a name, for which the task has not waited yet. */
export interface EarlyInput {
  readonly name: string;
  /** Its idempotency key and its event number. */
  readonly id: string;
  readonly number: number;
}

/** What the owner must know about a task's events without reading them. See `agenthub.v1.JournalSummary`. */
export interface JournalSummary {
  readonly hasSteps: boolean;
  readonly attemptsAtProgress: number;
  readonly stepBytes: number;
  readonly repeatedBytes: number;
  readonly earlyInputs: readonly EarlyInput[];
}

/** The summary of a task that has only the events of feature level 3. Such a task stores no summary. */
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
