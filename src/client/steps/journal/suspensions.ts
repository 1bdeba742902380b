/** Folds the events of `suspend`, and the waits of replay version 1. Pure. */
import type { StreamEvent } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepState } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Input } from '../../../wire/gen/agenthub/v1/task_pb.ts';

/** The outcomes of a task's suspensions. */
export interface Suspensions {
  /** The answer of each `ask` and `receive` that has one. */
  readonly answers: ReadonlyMap<string, Input>;
  readonly sleeps: ReadonlySet<string>;
  /** The answers to the questions of `suspend`. */
  readonly inputs: readonly Input[];
}

/** Finds the outcomes of the waits that have each suspended the task. */
export function foldSuspensions(events: readonly StreamEvent[]): Suspensions {
  const answers = new Map<string, Input>();
  const sleeps = new Set<string>();
  const inputs: Input[] = [];
  let lastQuestion = '';
  for (const { event } of events) {
    if (event.case === 'question') {
      lastQuestion = event.value.step;
      answers.delete(lastQuestion);
    } else if (event.case === 'input') {
      if (lastQuestion === '') inputs.push(event.value);
      else answers.set(lastQuestion, event.value);
    } else if (event.case === 'wait') {
      const { step, inputNumber } = event.value;
      const early = events[inputNumber - 1]?.event;
      if (early?.case === 'earlyInput') answers.set(step, early.value);
      else sleeps.add(step);
    } else if (event.case === 'step' && event.value.state === StepState.DISCARDED)
      answers.delete(event.value.id);
  }
  return { answers, sleeps, inputs };
}

/** If readers have the handler's output up to a wait: the ids of the steps and the waits before that one. */
export function mutedIdsOf(
  events: readonly StreamEvent[],
  continuesAttempt: boolean,
): Set<string> | undefined {
  const target = events.findLastIndex(
    ({ event }) => event.case === 'question' || (continuesAttempt && event.case === 'wait'),
  );
  // After `suspend`, a handler continues from its state and inputs instead of repeating its output, so nothing is
  // muted.
  if (target < 0 || idIn(events[target]!) === '') return undefined;
  const ids = new Set(events.slice(0, target).map(idIn));
  for (const event of events.slice(target)) ids.delete(idIn(event));
  return ids;
}

/** The id in the last event of a step or a wait. */
export function lastIdOf(events: readonly StreamEvent[]): string {
  const last = events.findLast((one) => one.event.case === 'question' || idIn(one) !== '');
  return last === undefined ? '' : idIn(last);
}

/** The id of the step or the wait that the event records, or ''. */
function idIn({ event }: StreamEvent): string {
  if (event.case === 'step') return event.value.id;
  return event.case === 'question' || event.case === 'wait' ? event.value.step : '';
}
