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

/** The events that others add while a task waits. */
export const FROM_OUTSIDE: ReadonlySet<number> = new Set([
  EventKind.earlyInput,
  EventKind.subtaskQuestion,
  EventKind.subtaskQuestionClosed,
]);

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
  switch (kind) {
    case EventKind.output:
    case EventKind.input:
    case EventKind.end:
      position.lastKind = kind;
      position.waitNumber = 0;
      break;
    case EventKind.question:
    case EventKind.wait:
      position.lastKind = kind;
      position.waitNumber = position.count;
      break;
    // The attempt event of a replayed dead letter does not end a sleep.
    case EventKind.attempt:
      position.lastKind = kind;
      break;
    case EventKind.step:
    case EventKind.stepPart:
      position.waitNumber = 0;
      break;
    case EventKind.waitEnded:
      if (position.lastKind === EventKind.wait) position.waitNumber = 0;
  }
}
