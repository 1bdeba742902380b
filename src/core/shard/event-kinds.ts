/** The kinds of events, with the field numbers of `agenthub.v1.StreamEvent`. */
export const EventKind = {
  output: 1,
  attempt: 2,
  question: 3,
  input: 4,
  end: 5,
  step: 6,
  stepPart: 7,
  wait: 8,
  earlyInput: 9,
  subtaskQuestion: 10,
  subtaskQuestionClosed: 11,
  handOver: 12,
  waitOpened: 13,
  waitEnded: 14,
  suspended: 15,
  omittedOutput: 16,
} as const;

/** What follows from the kinds of a task's events. */
export interface StreamPosition {
  count: number;
  /** The kind of the last output, attempt, question, input or wait. It says whether readers have to discard output. */
  lastKind: number;
  /** The number of the last question or wait, or 0 once the handler has an input or has written again. */
  waitNumber: number;
}

/** Moves the position past one more event. */
export function advance(position: StreamPosition, kind: number): void {
  position.count++;
  if (kind === EventKind.waitEnded && position.lastKind === EventKind.wait) position.waitNumber = 0;
  if (kind > EventKind.wait) return;
  if (kind !== EventKind.step && kind !== EventKind.stepPart) position.lastKind = kind;
  if (kind === EventKind.question || kind === EventKind.wait) position.waitNumber = position.count;
  // The attempt event of a replayed dead letter does not end a sleep.
  else if (kind !== EventKind.attempt) position.waitNumber = 0;
}
