import { fromBinary, toBinary } from '@bufbuild/protobuf';
import type { Msg, NatsConnection } from 'nats';
import { createInbox, headers } from 'nats';
import { z } from 'zod';
import { fromNatsError } from '../../nats/errors.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError, messageOf, toHubError } from '../../std/errors.ts';
import { SearchTasksRequestSchema, SearchTasksResponseSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskRecordSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { SearchIndex } from '../history.ts';
import type { HistoryNames } from './names.ts';

const querySchema = z.discriminatedUnion('method', [
  z.object({ method: z.literal('get'), mailbox: z.string(), id: z.string() }),
  z.object({ method: z.literal('search'), namespace: z.string(), request: z.base64() }),
]);

/**
 * A broker's query to the indexer, sent as JSON. `request` is a `SearchTasksRequest`. The response is a
 * `SearchTasksResponse`, a `TaskRecord`, or empty if there is no such task.
 */
export type Query = z.output<typeof querySchema>;

/** The body of a response with {@link FAILED}. */
interface Failure {
  readonly isInvalid: boolean;
  readonly message: string;
  readonly field: string | undefined;
}

/** Headers of each message of a response: the size of the whole response, and whether it is a {@link Failure}. */
const LENGTH = 'Agenthub-Length';
const FAILED = 'Agenthub-Failed';
/** A response is sent in messages of this size, because it may exceed `max_payload`. */
const PART_BYTES = 512 * 1024;
const NO_RESPONDERS = 503;
const TIMEOUT_MS = 10_000;

/** Sends a query to the indexer. @throws HubError `invalid` or `unavailable`. */
export async function askIndexer(
  nats: NatsConnection,
  names: HistoryNames,
  clock: Clock,
  query: Query,
): Promise<Uint8Array> {
  const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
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
    else resolve(body);
  };
  // Brokers and the indexer may not publish to inboxes, so the response needs a subject of the history.
  const reply = createInbox(names.responses);
  const timer = clock.after(TIMEOUT_MS, () =>
    reject(unavailable('the indexer does not answer; see its log')),
  );
  using cleanup = new DisposableStack();
  cleanup.defer(() => timer.cancel());
  const fail = (error: unknown): void =>
    reject(unavailable(fromNatsError(error, 'asking the indexer').message));
  try {
    const subscription = nats.subscribe(reply, {
      callback: (error, message) => (error === null ? receive(message) : fail(error)),
    });
    cleanup.defer(() => subscription.unsubscribe());
    nats.publish(names.queries, JSON.stringify(query), { reply });
  } catch (error) {
    fail(error);
  }
  return await promise;
}

/**
 * Answers the brokers' queries until the connection is closed. If several indexers run, one of them gets each query.
 *
 * @param failed is called if NATS refuses the subscription
 */
export function serveQueries(
  nats: NatsConnection,
  names: HistoryNames,
  index: Pick<SearchIndex, 'get' | 'search'>,
  failed: (error: HubError) => void,
): void {
  const respond = async (request: Msg): Promise<void> => {
    const head = headers();
    const body = await answer(index, request).catch((error: unknown) => {
      const { code, message, field } = toHubError(error);
      head.set(FAILED, 'true');
      return Buffer.from(JSON.stringify({ isInvalid: code === 'invalid', message, field } satisfies Failure));
    });
    head.set(LENGTH, String(body.length));
    if (nats.isClosed()) return;
    for (let start = 0; start === 0 || start < body.length; start += PART_BYTES)
      request.respond(body.subarray(start, start + PART_BYTES), { headers: head });
  };
  nats.subscribe(names.queries, {
    queue: 'indexers',
    callback: (error, request) => {
      if (error === null) void respond(request);
      else failed(fromNatsError(error, `subscribing to ${names.queries}`));
    },
  });
}

async function answer(index: Pick<SearchIndex, 'get' | 'search'>, message: Msg): Promise<Uint8Array> {
  const query = parseQuery(message);
  if (query.method === 'get') {
    const record = await index.get(query.mailbox, query.id);
    return record === undefined ? new Uint8Array() : toBinary(TaskRecordSchema, record);
  }
  const request = fromBinary(SearchTasksRequestSchema, Buffer.from(query.request, 'base64'));
  return toBinary(SearchTasksResponseSchema, await index.search(query.namespace, request));
}

function parseQuery(message: Msg): Query {
  try {
    return querySchema.parse(message.json());
  } catch (error) {
    throw unavailable(
      `the indexer can't read the query; run the version of the brokers (${messageOf(error)})`,
    );
  }
}

function errorOf({ isInvalid, message, field }: Failure): HubError {
  return isInvalid ? new HubError('invalid', message, { field }) : unavailable(message);
}

function unavailable(message: string): HubError {
  return new HubError('unavailable', message, { retryAfterMs: 1000 });
}
