/** `Hub.steps` and `Hub.wake`. */
import { create } from '@bufbuild/protobuf';
import {
  Broker,
  ReadJournalRequestSchema,
  WakeTaskRequestSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { ListedStep } from '../../wire/native/streams/step-list.ts';
import { StepList } from '../../wire/native/streams/step-list.ts';
import { callWithRetries } from '../session/retried-call.ts';
import { stepFailureIn } from '../tasks/stream-event.ts';
import type { StepFailure } from '../tasks/failures.ts';
import type { TaskAddress } from '../tasks/task-address.ts';
import { taskRefOf } from '../tasks/task-address.ts';
import { Content } from '../values/content.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';

/** One execution of a step, or one wait. A step that has failed and run again has two. */
export interface TaskStep {
  /** The number of its first event. */
  readonly number: number;
  /** The same in every run. The id of an inner step begins with the id of the outer step and `/`. */
  readonly id: string;
  /** The number of steps around it. */
  readonly depth: number;
  readonly kind: 'step' | 'ask' | 'receive' | 'sleep';
  /** The name of the step or the input, and the key of the step; '' if there is none. */
  readonly name: string;
  readonly key: string;
  /** A wait is `abandoned` if its task has ended first. */
  readonly state: 'succeeded' | 'failed' | 'waiting' | 'timedOut' | 'abandoned';
  /** Set if it has succeeded, but its result was discarded later, as by a replay from a step. */
  readonly discarded?: true | undefined;
  /** Unix milliseconds. A wait that has not ended has its planned end, if any. */
  readonly startedAtMs: number;
  readonly endedAtMs: number | undefined;
  /** Includes the cost of inner steps. */
  readonly cost: number | undefined;
  readonly error: StepFailure | undefined;
  readonly question: Content | undefined;
  /** The result or the answer. */
  readonly result: Content | undefined;
  /** Who may answer, if the wait restricts that. */
  readonly answerers?: readonly string[] | undefined;
  /** The principal that has answered, and the user whom it has named. */
  readonly answeredBy?: string | undefined;
  readonly onBehalfOf?: string | undefined;
  /** When the answer has arrived, in Unix milliseconds. */
  readonly answeredAtMs?: number | undefined;
}

/** See `Hub.steps`. */
export async function listSteps(task: TaskAddress, deps: StreamDependencies): Promise<TaskStep[]> {
  const fields = fieldsOf(task);
  const list = new StepList();
  for (let after = 0; ;) {
    const request = create(ReadJournalRequestSchema, { ...fields, after });
    const { events, firstNumber } = await callWithRetries(Broker.method.readJournal, request, deps);
    list.add(events, firstNumber);
    if (events.length === 0 || events.at(-1)?.event.case === 'end')
      return list.steps(deps.clock.now()).map(taskStepOf);
    after = firstNumber + events.length - 1;
  }
}

/** See `Hub.wake`. The call is not retried, because a second one could end the task's next sleep. */
export async function wakeTask(task: TaskAddress, deps: StreamDependencies): Promise<void> {
  const request = create(WakeTaskRequestSchema, fieldsOf(task));
  await deps.session.call(Broker.method.wakeTask, request, deps.callMs);
}

function fieldsOf(task: TaskAddress): { mailbox: string; taskId: string } {
  const { mailbox, id } = taskRefOf(task);
  return { mailbox, taskId: id };
}

function taskStepOf({
  endedAtMs,
  cost,
  error,
  question,
  result,
  resultBytes,
  ...step
}: ListedStep): TaskStep {
  return {
    ...step,
    endedAtMs: endedAtMs || undefined,
    cost,
    error: stepFailureIn({ error }),
    question: question && new Content(question),
    result: result && new Content(result),
  };
}
