import { hash } from 'node:crypto';
import type { Message, SendMessageRequest } from '@a2a-js/sdk';
import { UnsupportedOperationError } from '@a2a-js/sdk/errors';
import type { ServerCallContext } from '@a2a-js/sdk/server';
import { create } from '@bufbuild/protobuf';
import type { Client } from '../../../api/client.ts';
import { capabilityOf } from '../../../core/mailbox-name.ts';
import { asksForNumber, withNumberAdvice } from '../../../core/question-number.ts';
import type { Clock, Random } from '../../../std/clock.ts';
import { HubError, toHubError, unless } from '../../../std/errors.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import { SendInputRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Card } from '../../../wire/gen/agenthub/v1/registry_pb.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { InputSchema, TaskSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { traceContextOf, traceHeaders } from '../../../wire/native/tasks/trace-context.ts';
import { A2A_MEDIA_TYPE, A2aHeader } from '../../../wire/a2a/media-type.ts';
import { isTerminal } from '../../../wire/a2a/messages.ts';
import {
  isQuestionNumber,
  NUMBER_ADVICE,
  ON_BEHALF_OF_KEY,
  QUESTION_KEY,
} from '../../../wire/a2a/questions.ts';
import type { AddressedRequest } from '../../../wire/a2a/request.ts';
import { bodyOf, inputIdFor, inputOf } from '../../../wire/a2a/request.ts';
import { TaskFold } from '../../../wire/a2a/task-fold.ts';
import { checkExtensions, checkHistoryLength, checkMessage, checkTaskId, malformed } from './checks.ts';
import type { PushConfigs } from './push.ts';
import type { TaskReader } from './task-reader.ts';

/** Stores a message: as a new task, or as the input of the task that the message names. */
export class MessageSender {
  readonly #options: SenderOptions;
  readonly #reader: TaskReader;
  readonly #push: PushConfigs;

  constructor(options: SenderOptions, reader: TaskReader, push: PushConfigs) {
    this.#options = options;
    this.#reader = reader;
    this.#push = push;
  }

  /** Resolves with the task when the message is durable. */
  send(request: SendMessageRequest, context: ServerCallContext): Promise<TaskFold> {
    const { message, configuration } = request;
    checkMessage(message);
    checkHistoryLength(configuration?.historyLength, 'configuration.historyLength');
    const checked = { ...request, message };
    return message.taskId === '' ? this.#start(checked, context) : this.#continue(checked, context);
  }

  async #start(request: AddressedRequest, context: ServerCallContext): Promise<TaskFold> {
    const { client, mailbox, clock, random, headers, isSerial } = this.#options;
    const card = await cardOf(this.#options);
    checkExtensions(card, context.requestedExtensions);
    const requester = client.defaultRequester;
    client.requireOutputAccess(mailbox, requester);
    const [id, contextId] = [random.token(16), request.message.contextId || random.token(16)];
    const message = { ...request.message, taskId: id, contextId };
    const body = bodyOf({ ...request, message }, card.a2aCard !== '');
    const trace = traceContextOf(headers['traceparent'] ?? '', headers['tracestate']);
    const extensions = context.requestedExtensions?.join();
    const task = create(TaskSchema, {
      ...body,
      id,
      to: mailbox,
      type: capabilityOf(mailbox),
      requester,
      contextId,
      ...(isSerial ? { serialKey: serialKeyOf(client, contextId) } : { affinityKey: contextId }),
      headers: {
        ...body.headers,
        ...(trace && traceHeaders(trace)),
        ...(extensions ? { [A2aHeader.extensions]: extensions } : {}),
      },
      retain: true,
      noReply: true,
      keepResult: true,
      noReplay: true,
    });
    const acceptedAtMs = milliseconds(clock.now());
    const config = request.configuration?.taskPushNotificationConfig;
    await (config
      ? this.#push.publishWith(task, config, context)
      : client.publishTask(task, { hasGeneratedId: true }));
    const speaksA2a = body.contentType === A2A_MEDIA_TYPE;
    return new TaskFold({ id, contextId, speaksA2a, message, acceptedAtMs });
  }

  async #continue(request: AddressedRequest, context: ServerCallContext): Promise<TaskFold> {
    const { client, mailbox, clock } = this.#options;
    const { taskId } = request.message;
    checkTaskId(taskId, 'message.taskId');
    const task = await this.#reader.load(taskId);
    const { contextId, speaksA2a } = task.origin;
    if (speaksA2a) checkExtensions(await this.#visibleCard(), context.requestedExtensions);
    if (![contextId, ''].includes(request.message.contextId))
      throw malformed('message.contextId', `the task ${taskId} belongs to the context ${contextId}`);
    const input = inputFor({ ...request, message: { ...request.message, contextId } }, task);
    if (!input) return task;
    // Without an open question, the broker can still recognize the repeated answer to a descendant.
    const named = questionNamedIn(request.message);
    const meant = named ?? task.question?.number ?? task.lastSubtaskQuestion;
    // With 0, the broker refuses the answer if the task has had another question.
    const questionNumber = named === undefined && task.question?.hasSchema ? 0 : meant;
    const onBehalfOf = userNamedIn(request.message);
    if (meant === 0) throw notWaiting(taskId, isTerminal(task.state));
    const config = request.configuration?.taskPushNotificationConfig;
    if (config && task.question) await this.#push.create({ ...config, taskId }, context);
    const { id: inputId, content } = input;
    const { number, duplicate } = await client
      .sendInput(
        create(SendInputRequestSchema, { mailbox, taskId, inputId, content, questionNumber, onBehalfOf }),
      )
      .catch((error: unknown) => {
        if (questionNumber === 0 && asksForNumber(error))
          throw new UnsupportedOperationError(withNumberAdvice(error, NUMBER_ADVICE).message);
        const { code, field } = toHubError(error);
        if (code !== 'precondition' || field === 'on_behalf_of') throw error;
        throw task.question ? questionClosed(taskId) : notWaiting(taskId, isTerminal(task.state));
      });
    // Usually the input is the next event. Reading it back could fail, although the message is durable.
    if (number === task.count + 1 && !duplicate && meant === task.question?.number) {
      const value = create(InputSchema, { ...input, atMs: milliseconds(clock.now()) });
      task.apply({ event: { case: 'input', value } });
    } else await this.#reader.catchUp(task, number);
    return task;
  }

  /** A requester may answer its task even if it has lost the permission to see the card. */
  #visibleCard(): Promise<Card | undefined> {
    const { client, mailbox } = this.#options;
    return unless(['permission'], client.registry.describe(mailbox));
  }
}

/** The call that a {@link MessageSender} serves, and its dependencies. */
export interface SenderOptions {
  readonly client: Client;
  readonly mailbox: string;
  readonly clock: Clock;
  readonly random: Random;
  /** Whether the tasks of a context run one at a time. Otherwise they only prefer the same worker. */
  readonly isSerial: boolean;
  /** The `traceparent` and `tracestate` of the call, if it has them. */
  readonly headers: Readonly<Record<string, string | undefined>>;
}

/** The card of the mailbox. @throws HubError `not_found` if the name may be misspelt, because its tasks would wait for days. */
export async function cardOf({ client, mailbox }: Pick<SenderOptions, 'client' | 'mailbox'>): Promise<Card> {
  const card = await client.registry.describe(mailbox);
  if (card) return card;
  const message = `there is no agent ${mailbox}: the mailbox has no card, no worker and no tasks; check its name, or start a worker`;
  throw new HubError('not_found', message, { field: 'mailbox' });
}

/** The input for a follow-up message; undefined if the task has that message already. */
function inputFor(request: AddressedRequest, task: TaskFold): { id: string; content: Content } | undefined {
  const { messageId } = request.message;
  const [plain, whole] = [inputOf(request, false), inputOf(request, true)];
  const content = task.origin.speaksA2a && !task.question?.wantsPlainAnswer ? whole : plain;
  const id = inputIdFor(messageId, content, task.inputs);
  // The earlier copy may have the other form, because it was the answer to another kind of question.
  if (id === undefined || [plain, whole].some((form) => !inputIdFor(messageId, form, task.inputs)))
    return undefined;
  if (task.lastSubtaskQuestion === 0) return { id, content };
  // The answers to descendants are not among the task's inputs, so only the id can reveal a repetition.
  return {
    id: `${messageId}#${hash('sha256', JSON.stringify(request.message.parts)).slice(0, 12)}`,
    content,
  };
}

/** Users who can't see each other's tasks must not wait for them. */
function serialKeyOf({ ownRequester }: Client, contextId: string): string {
  return ownRequester ? hash('sha256', `${ownRequester}\n${contextId}`) : contextId;
}

/** The number of the question that a message says it answers. */
function questionNamedIn({ metadata }: Message): number | undefined {
  const number: unknown = metadata?.[QUESTION_KEY];
  if (number === undefined || isQuestionNumber(number)) return number;
  throw malformed(`message.metadata.${QUESTION_KEY}`, 'must be the number that came with the question');
}

/** The user for whom a message says it answers, or ''. */
function userNamedIn({ metadata }: Message): string {
  const user: unknown = metadata?.[ON_BEHALF_OF_KEY] ?? '';
  if (typeof user === 'string') return user;
  throw malformed(`message.metadata.${ON_BEHALF_OF_KEY}`, 'must be a string');
}

function questionClosed(taskId: string): Error {
  return new UnsupportedOperationError(
    `the task ${taskId} does not wait for input to that question any more; get the task for its current state`,
  );
}

function notWaiting(taskId: string, hasEnded: boolean): Error {
  const problem = hasEnded ? 'has ended' : 'does not wait for input';
  return new UnsupportedOperationError(`the task ${taskId} ${problem}; send the message without a task id`);
}
