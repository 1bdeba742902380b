import { HubError, messageOf } from '../../std/errors.ts';
import { systemClock, systemRandom } from '../../std/system.ts';
import type { Hub } from '../hub/hub.ts';
import { warnings } from '../base/logger.ts';
import type { Answer } from './chats.ts';
import { Chats } from './chats.ts';
import { emptyResponse, readJson, refusalResponse, streamResponse } from './http.ts';
import type { ChatOptions } from './options.ts';
import { checkOptions } from './options.ts';
import type { Chunk, UiMessage } from './parts/message.ts';
import { relay } from './relay.ts';
import { NOT_STORED } from './reply.ts';
import { conversationOf, parsePost, Refusal } from './request.ts';
import { hasCode } from './tasks.ts';

const MAX_BODY_BYTES = 2 ** 20;
const MAX_BODY_BYTES_WITH_PARTS = 32 * 2 ** 20;
const STREAM_PATH = /\/([^/]+)\/stream\/?$/;
const UNAVAILABLE = 'The assistant is not available. Try again later.';

/**
 * Returns a fetch handler for the AI SDK's `useChat`. Each turn is a task, which outlives the request, the back end and
 * its worker. Route these requests to the handler:
 *
 * - `POST <api>` sends a message, approvals or the results of tools, or regenerates an answer.
 * - `GET <api>/<chat id>/stream` resumes the latest turn.
 * - `DELETE <api>/<chat id>/stream` cancels the unfinished turn.
 *
 * The handler rejects with the errors of `user`, `payload` and `fields`.
 *
 * @param hub a hub, or a function such as `connect`. The first request calls the function, and so does the next one after
 * a failure. So a build that imports the route needs no broker.
 * @throws HubError `invalid`, naming the option.
 */
export function chatHandler<Ui = UiMessage>(
  hub: Hub | (() => Hub | Promise<Hub>),
  options: ChatOptions<Ui>,
): (request: Request) => Promise<Response> {
  checkOptions(options as ChatOptions);
  const handler = new ChatHandler(typeof hub === 'function' ? hub : () => hub, options as ChatOptions);
  return (request) => handler.handle(request);
}

class ChatHandler {
  private readonly connect: () => Hub | Promise<Hub>;
  private readonly options: ChatOptions;
  private connecting: Promise<Chats> | undefined;

  constructor(connect: () => Hub | Promise<Hub>, options: ChatOptions) {
    this.connect = connect;
    this.options = options;
  }

  async handle(request: Request): Promise<Response> {
    const arrivedAtMs = systemClock.now();
    try {
      const user = await this.userOf(request);
      return await (request.method === 'POST'
        ? this.post(request, user, arrivedAtMs)
        : this.resumeOrStop(request, user, arrivedAtMs));
    } catch (error) {
      return refusalResponse(this.refusalFor(error));
    }
  }

  private refusalFor(error: unknown): Refusal {
    if (error instanceof Refusal) return error;
    if (!(error instanceof HubError)) throw error;
    if (error.limit === 'limits.taskBytes' || error.limit === 'limits.payloadBytes')
      return new Refusal(413, 'The conversation is too long.');
    if (error.code === 'not_found') return new Refusal(404, NOT_STORED);
    this.log(error);
    return new Refusal(503, UNAVAILABLE);
  }

  private async userOf(request: Request): Promise<string> {
    const user: unknown = (await this.options.user(request)) ?? '';
    // All objects would have the same text, and so share their chats.
    if (typeof user !== 'string') throw new TypeError(`user() must return a string, not ${messageOf(user)}`);
    if (user === '') throw new Refusal(401, 'Sign in to chat.');
    return user;
  }

  private async post(request: Request, user: string, arrivedAtMs: number): Promise<Response> {
    const { parts, maxBodyBytes = parts ? MAX_BODY_BYTES_WITH_PARTS : MAX_BODY_BYTES } = this.options;
    const post = parsePost(user, await readJson(request, maxBodyBytes), systemRandom.token(16), parts);
    const chats = await this.chats();
    const answer = await (post.kind === 'new'
      ? chats.start(post, arrivedAtMs)
      : chats.continue(post, arrivedAtMs, request.signal));
    return streamResponse(request, (signal) => this.updates(chats, answer, signal));
  }

  private async resumeOrStop(request: Request, user: string, arrivedAtMs: number): Promise<Response> {
    const { method } = request;
    const { pathname, searchParams } = new URL(request.url);
    const [, chatId] = STREAM_PATH.exec(pathname) ?? [];
    if (chatId === undefined || (method !== 'GET' && method !== 'DELETE'))
      throw new Refusal(404, 'Use POST for a message, and GET or DELETE for <chat id>/stream.');
    const conversation = conversationOf(user, chatId);
    const chats = await this.chats();
    if (method === 'DELETE') {
      await chats.stop({ user, conversation }, arrivedAtMs);
      return emptyResponse();
    }
    const answer = await chats.resume(conversation, searchParams.get('after'));
    return answer
      ? streamResponse(request, (signal) => this.updates(chats, answer, signal))
      : emptyResponse();
  }

  private async chats(): Promise<Chats> {
    const open = async (): Promise<Chats> => new Chats(await this.connect(), this.options, this.log);
    const connecting = (this.connecting ??= open());
    try {
      return await connecting;
    } catch (error) {
      if (this.connecting === connecting) this.connecting = undefined;
      throw error;
    }
  }

  private async *updates(
    { tasks }: Chats,
    { reading, reply }: Answer,
    signal: AbortSignal,
  ): AsyncGenerator<Chunk[], undefined> {
    try {
      yield* relay(tasks, reading, reply, signal);
    } catch (error) {
      if (signal.aborted) return;
      if (!hasCode(error, 'not_found')) {
        this.log(error);
        yield [{ type: 'error', errorText: UNAVAILABLE }];
      } else if (!reading.hasEnded) yield [{ type: 'error', errorText: NOT_STORED }];
    }
  }

  private readonly log = (err: unknown): undefined => {
    const { logger = warnings, to: mailbox } = this.options;
    logger.error({ err, mailbox }, 'a chat request has failed');
  };
}
