import type { Msg, NatsConnection } from 'nats';
import { createInbox, headers } from 'nats';
import { fromNatsError } from '../../nats/errors.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { HistoryNames } from './names.ts';

/** The body of a response with {@link FAILED}. */
interface Failure {
  readonly isInvalid: boolean;
  readonly message: string;
  readonly field: string | undefined;
}

/** Headers of each message of a response: the size of the whole response, and whether it is a {@link Failure}. */
const LENGTH = 'Agenthub-Length';
const FAILED = 'Agenthub-Failed';
/** Header of each response of an indexer that takes part in erasures. Any other indexer may still have erased tasks. */
const ERASES = 'Agenthub-Erases';
/** A response is sent in messages of this size, because it may exceed `max_payload`. */
const PART_BYTES = 512 * 1024;
const NO_RESPONDERS = 503;
const TIMEOUT_MS = 10_000;
/** How long further indexers may answer after the first, in milliseconds. */
const COLLECT_MS = 250;

/** A broker's way to the indexers. */
export interface IndexerAccess {
  readonly nats: NatsConnection;
  readonly names: HistoryNames;
  readonly clock: Clock;
}

/** The answer of an indexer. */
export interface Response {
  readonly body: Buffer;
  /** Whether the indexer takes part in erasures. */
  readonly erases: boolean;
}

/** Sends JSON to an indexer. @throws HubError `invalid` or `unavailable`. */
export async function askOne(access: IndexerAccess, subject: string, request: unknown): Promise<Response> {
  const { promise, resolve, reject } = Promise.withResolvers<Response>();
  const parts: Uint8Array[] = [];
  let length = 0;
  const receive = ({ headers: head, data }: Msg): void => {
    if (head?.code === NO_RESPONDERS)
      return reject(unavailable('no indexer is running; start `agenthub indexer` for this cluster'));
    parts.push(data);
    length += data.length;
    if (length < Number(head?.get(LENGTH))) return;
    const body = Buffer.concat(parts);
    if (head?.has(FAILED)) reject(errorOf(JSON.parse(body.toString()) as Failure));
    else resolve({ body, erases: head?.has(ERASES) === true });
  };
  const timedOut = (): void => reject(unavailable('the indexer does not answer; see its log'));
  using _exchange = send(access, subject, request, { receive, reject, timedOut });
  return await promise;
}

/**
 * Sends JSON to all indexers, and returns the short answers that arrive with the first one. `undefined` stands for an
 * indexer that has failed, or for the silence of all.
 *
 * @throws HubError `unavailable`.
 */
export async function askAll(
  access: IndexerAccess,
  subject: string,
  request: unknown,
): Promise<(string | undefined)[]> {
  const { promise: first, resolve, reject } = Promise.withResolvers<void>();
  const answers: (string | undefined)[] = [];
  const receive = (message: Msg): void => {
    if (message.headers?.code !== NO_RESPONDERS)
      answers.push(message.headers?.has(FAILED) ? undefined : message.string());
    resolve();
  };
  const timedOut = (): void => {
    if (answers.length === 0) answers.push(undefined);
    resolve();
  };
  using _exchange = send(access, subject, request, { receive, reject, timedOut });
  await first;
  if (answers.length > 0) await sleep(access.clock, COLLECT_MS);
  return answers;
}

/** Sends the answer to a request, or its error. */
export async function respond(
  nats: NatsConnection,
  request: Msg,
  answer: Promise<Uint8Array>,
): Promise<void> {
  const head = headers();
  const body = await answer.catch((error: unknown) => {
    const { code, message, field } = toHubError(error);
    head.set(FAILED, 'true');
    return Buffer.from(JSON.stringify({ isInvalid: code === 'invalid', message, field } satisfies Failure));
  });
  head.set(LENGTH, String(body.length));
  head.set(ERASES, 'true');
  if (nats.isClosed()) return;
  for (let start = 0; start === 0 || start < body.length; start += PART_BYTES)
    request.respond(body.subarray(start, start + PART_BYTES), { headers: head });
}

/** The error for a request that may succeed in a moment. */
export function unavailable(message: string): HubError {
  return new HubError('unavailable', message, { retryAfterMs: 1000 });
}

interface Listener {
  readonly receive: (message: Msg) => void;
  readonly reject: (error: HubError) => void;
  readonly timedOut: () => void;
}

/** Passes the responses to the listener, until the result is disposed. */
function send(
  { nats, names, clock }: IndexerAccess,
  subject: string,
  request: unknown,
  { receive, reject, timedOut }: Listener,
): Disposable {
  // Brokers and the indexer may not publish to inboxes, so the response needs a subject of the history.
  const reply = createInbox(names.responses);
  const timer = clock.after(TIMEOUT_MS, timedOut);
  const cleanup = new DisposableStack();
  cleanup.defer(() => timer.cancel());
  const fail = (error: unknown): void =>
    reject(unavailable(fromNatsError(error, 'asking the indexer').message));
  try {
    const subscription = nats.subscribe(reply, {
      callback: (error, message) => (error === null ? receive(message) : fail(error)),
    });
    cleanup.defer(() => subscription.unsubscribe());
    nats.publish(subject, JSON.stringify(request), { reply });
  } catch (error) {
    fail(error);
  }
  return cleanup;
}

function errorOf({ isInvalid, message, field }: Failure): HubError {
  return isInvalid ? new HubError('invalid', message, { field }) : unavailable(message);
}
