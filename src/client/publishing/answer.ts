import { create } from '@bufbuild/protobuf';
import { backoff } from '../../std/backoff.ts';
import { sleep } from '../../std/clock.ts';
import { toHubError } from '../../std/errors.ts';
import { Broker, SendInputRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { checkIsTaskRef, checkOptionNames, count, name, optionNames } from '../checks.ts';
import { encodeContent } from '../values/content.ts';
import type { StreamDependencies, TaskRef } from '../events/event-reader.ts';
import { isTemporary } from '../failures.ts';
import { checkStreamsLevel } from '../connection/feature-level.ts';

const RETRY = { initialMs: 100, maxMs: 2_000 };

/** Options of `Hub.answer`. */
export interface AnswerOptions {
  /** The idempotency key of the input within its task: sending it again has no effect. Default: a generated id. */
  readonly id?: string | undefined;
  /** The event number of the question. If set, the input is refused while the task waits for another answer. */
  readonly question?: number | undefined;
}

/** An accepted input. */
export interface AnswerOutcome {
  /** The event number of the input. */
  readonly number: number;
  /** Whether the task already had an input with this id; always false for a generated id. */
  readonly duplicate: boolean;
}

const OPTION_NAMES = optionNames<AnswerOptions>({ id: true, question: true });

/** Sends an input. Temporary errors are retried with the same input id, for as long as a unary call may take. */
export async function sendInput(
  task: TaskRef,
  content: unknown,
  options: AnswerOptions,
  { session, clock, random, callMs }: StreamDependencies,
): Promise<AnswerOutcome> {
  checkIsTaskRef(task);
  checkOptionNames(options, OPTION_NAMES);
  const request = create(SendInputRequestSchema, {
    mailbox: name(task.mailbox, 'mailbox'),
    taskId: name(task.id, 'id'),
    inputId: name(options.id || random.token(16), 'options.id'),
    content: { value: encodeContent(content, 'answer') },
    questionNumber: count(options.question, 'question'),
  });
  checkStreamsLevel(session.featureLevel, 'inputs');
  const deadline = clock.elapsed() + callMs;
  for (let attempt = 1; ; attempt++) {
    try {
      const { number, duplicate } = await session.call(Broker.method.sendInput, request, callMs);
      return { number, duplicate: duplicate && Boolean(options.id) };
    } catch (thrown) {
      const error = toHubError(thrown);
      const waitMs = error.retryAfterMs ?? backoff(attempt, RETRY, random.float());
      if (!isTemporary(error) || clock.elapsed() + waitMs >= deadline) throw error;
      await sleep(clock, waitMs);
    }
  }
}
