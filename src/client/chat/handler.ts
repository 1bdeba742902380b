import { HubError, messageOf } from '../../std/errors.ts';
import { systemRandom } from '../../std/system.ts';
import { checkHandler, checkOptionNames, count, invalidField, name, optionNames } from '../checks.ts';
import type { Hub } from '../hub.ts';
import type { Logger } from '../logger.ts';
import { warnings } from '../logger.ts';
import type { Payload, TaskResult } from '../messages.ts';
import { emptyResponse, readJson, refusalResponse, streamResponse } from './http.ts';
import type { Chunk } from './parts.ts';
import type { Reading } from './relay.ts';
import { relay } from './relay.ts';
import { NOT_STORED, Reply } from './reply.ts';
import type { Turn } from './request.ts';
import { conversationOf, parsePost, Refusal } from './request.ts';
import type { TurnFields } from './tasks.ts';
import { ChatTasks, hasCode, RESERVED_FIELDS } from './tasks.ts';

/** Options of {@link chatHandler}. */
export interface ChatOptions {
  /** The mailbox that answers, such as `type:support`. */
  readonly to: string;
  /**
   * Returns the id of the user who has sent the request, or nothing to refuse it with 401. Chat ids come from the
   * browser, so only this id keeps one user from reading, approving and stopping the turns of another.
   */
  readonly user: (request: Request) => string | null | undefined | Promise<string | null | undefined>;
  /** Returns the payload of a turn's task. Default: the text of the new message. */
  readonly payload?: ((turn: Turn) => Payload | Promise<Payload>) | undefined;
  /** Further fields of each task, such as `budget`. */
  readonly fields?: TurnFields | undefined;
  /** Returns what the user reads if a task fails. Default: a fixed sentence, because errors may contain secrets. */
  readonly errorText?: ((result: TaskResult) => string) | undefined;
  /** The largest body of a request, which contains the whole conversation. Default: 1 MiB. */
  readonly maxBodyBytes?: number | undefined;
  /** Gets the errors that are hidden from the user. Default: standard error. */
  readonly logger?: Logger | undefined;
}

const OPTION_NAMES = optionNames<ChatOptions>({
  to: true,
  user: true,
  payload: true,
  fields: true,
  errorText: true,
  maxBodyBytes: true,
  logger: true,
});

const MAX_BODY_BYTES = 2 ** 20;
const STREAM_PATH = /\/([^/]+)\/stream$/;
const FAILED = 'The assistant could not answer.';
const UNAVAILABLE = 'The assistant is not available. Try again later.';

/**
 * Returns a fetch handler for the AI SDK's `useChat`. Each turn is a task, which outlives the request, the back end and
 * its worker. Route these requests to the handler:
 *
 * - `POST <api>` sends a message or approvals, or regenerates an answer.
 * - `GET <api>/<chat id>/stream` resumes the latest turn.
 * - `DELETE <api>/<chat id>/stream` cancels the unfinished turn.
 *
 * The handler rejects with the errors of `user` and `payload`.
 *
 * @throws HubError `invalid`, naming the option.
 */
export function chatHandler(hub: Hub, options: ChatOptions): (request: Request) => Promise<Response> {
  checkOptions(options);
  const handler = new ChatHandler(hub, options);
  return (request) => handler.handle(request);
}

function checkOptions(options: ChatOptions): void {
  checkOptionNames(options, OPTION_NAMES);
  const { to, user, payload, errorText, fields = {}, maxBodyBytes } = options;
  if (name(to, 'to') === '') throw invalidField('to', 'must be a mailbox, such as type:support');
  checkHandler(user, 'user');
  if (payload !== undefined) checkHandler(payload, 'payload');
  if (errorText !== undefined) checkHandler(errorText, 'errorText');
  count(maxBodyBytes, 'maxBodyBytes', 1);
  const reserved = RESERVED_FIELDS.find((field) => field in fields);
  if (reserved !== undefined)
    throw invalidField(`fields.${reserved}`, "can't be set for the turns of a chat");
}

class ChatHandler {
  private readonly options: ChatOptions;
  private readonly tasks: ChatTasks;

  constructor(hub: Hub, options: ChatOptions) {
    this.options = options;
    this.tasks = new ChatTasks(hub, options.to);
  }

  async handle(request: Request): Promise<Response> {
    try {
      return await this.route(request, await this.userOf(request));
    } catch (error) {
      if (error instanceof Refusal) return refusalResponse(error);
      if (!(error instanceof HubError)) throw error;
      if (error.limit === 'limits.taskBytes')
        return refusalResponse(new Refusal(413, 'The conversation is too long.'));
      this.log(error);
      return refusalResponse(new Refusal(503, UNAVAILABLE));
    }
  }

  private async userOf(request: Request): Promise<string> {
    const user: unknown = (await this.options.user(request)) ?? '';
    // All objects would have the same text, and so share their chats.
    if (typeof user !== 'string') throw new TypeError(`user() must return a string, not ${messageOf(user)}`);
    if (user === '') throw new Refusal(401, 'Sign in to chat.');
    return user;
  }

  private async route(request: Request, user: string): Promise<Response> {
    const { method } = request;
    if (method === 'POST') return this.post(request, user);
    const [, chatId] = STREAM_PATH.exec(new URL(request.url).pathname) ?? [];
    if (chatId === undefined || (method !== 'GET' && method !== 'DELETE'))
      throw new Refusal(404, 'Use POST for a message, and GET or DELETE for <chat id>/stream.');
    const conversation = conversationOf(user, chatId);
    if (method === 'GET') return this.resume(request, conversation);
    await this.tasks.stop(conversation);
    return emptyResponse();
  }

  private async post(request: Request, user: string): Promise<Response> {
    const { payload = (turn) => turn.text, fields = {}, maxBodyBytes = MAX_BODY_BYTES } = this.options;
    const post = parsePost(user, await readJson(request, maxBodyBytes), systemRandom.token(16));
    if (post.kind === 'continue') return this.stream(request, { ...post, user });
    return this.stream(request, { taskId: await this.tasks.start(post, await payload(post.turn), fields) });
  }

  private async resume(request: Request, conversation: string): Promise<Response> {
    const latest = await this.tasks.latest(conversation);
    return latest === undefined ? emptyResponse() : this.stream(request, latest);
  }

  private stream(request: Request, reading: Reading): Response {
    return streamResponse(request, (signal) => this.updates(reading, signal));
  }

  private async *updates(reading: Reading, signal: AbortSignal): AsyncGenerator<Chunk[], undefined> {
    const { errorText = () => FAILED } = this.options;
    try {
      yield* relay(this.tasks, reading, new Reply(reading.taskId, errorText), signal);
    } catch (error) {
      if (signal.aborted) return;
      if (!hasCode(error, 'not_found')) {
        this.log(error);
        yield [{ type: 'error', errorText: UNAVAILABLE }];
      } else if (!reading.hasEnded) yield [{ type: 'error', errorText: NOT_STORED }];
    }
  }

  private log(err: unknown): void {
    const { logger = warnings, to: mailbox } = this.options;
    logger.error({ err, mailbox }, 'a chat request has failed');
  }
}
