import { create } from '@bufbuild/protobuf';
import { asksForNumber, withNumberAdvice } from '../../core/question-number.ts';
import { limitReached } from '../../std/errors.ts';
import { Broker, SendInputRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { ContentValue } from '../../wire/native/frames/client-batch.ts';
import { contentSize } from '../../wire/native/frames/client-batch.ts';
import { checkOptionNames, count, name, optionNames, requiredName } from '../base/checks.ts';
import type { TaskAddress } from '../tasks/task-address.ts';
import { taskRefOf } from '../tasks/task-address.ts';
import { encodeContent } from '../values/content.ts';
import { callWithRetries } from '../session/retried-call.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';

/** Options of `Hub.answer`. */
export interface AnswerOptions {
  /** The idempotency key of the input within its task: sending it again has no effect. Default: a generated id. */
  readonly id?: string | undefined;
  /**
   * The event number of the question, which may be that of a descendant. The input counts only for that question.
   * Without it and a `name`, the input is refused if the task has had another question.
   */
  readonly question?: number | undefined;
  /** Sends the input to `context.receive` with this name. The task keeps the input until its handler receives it. */
  readonly name?: string | undefined;
  /** The user for whom a back end answers. It is recorded beside the caller, and grants nothing. */
  readonly onBehalfOf?: string | undefined;
}

/** An accepted input. */
export interface AnswerOutcome {
  /** The event number of the input. */
  readonly number: number;
  /** Whether the task already had an input with this id; always false for a generated id. */
  readonly duplicate: boolean;
}

const OPTION_NAMES = optionNames<AnswerOptions>({ id: true, question: true, name: true, onBehalfOf: true });

/** Sends an input. Temporary errors are retried with the same input id, for as long as a unary call may take. */
export async function sendInput(
  task: TaskAddress,
  content: unknown,
  options: AnswerOptions,
  deps: StreamDependencies,
): Promise<AnswerOutcome> {
  const { mailbox, id } = taskRefOf(task);
  checkOptionNames(options, OPTION_NAMES);
  const request = create(SendInputRequestSchema, {
    mailbox,
    taskId: id,
    inputId: name(options.id || deps.random.token(16), 'options.id'),
    content: { value: answerOf(content, deps.session.writes.chunkBytes) },
    questionNumber: count(options.question, 'question'),
    // An unset variable must not answer whatever question is open.
    name: options.name === undefined ? '' : requiredName(options.name, 'name'),
    onBehalfOf: name(options.onBehalfOf ?? '', 'onBehalfOf'),
  });
  const { number, duplicate } = await callWithRetries(Broker.method.sendInput, request, deps).catch(
    (error: unknown) => {
      throw request.questionNumber === 0 && asksForNumber(error)
        ? withNumberAdvice(error, 'in the option `question`')
        : error;
    },
  );
  return { number, duplicate: duplicate && Boolean(options.id) };
}

/** For a very large answer, the broker would name only the limit of a gRPC message. */
function answerOf(value: unknown, chunkBytes: number): ContentValue {
  const content = encodeContent(value, 'answer');
  const bytes = contentSize(content);
  if (bytes <= chunkBytes) return content;
  throw limitReached(
    'limits.chunkBytes',
    `the answer has ${bytes} bytes; at most ${chunkBytes} are accepted`,
  );
}
