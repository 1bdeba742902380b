import { fromBinary, toBinary } from '@bufbuild/protobuf';
import type { Msg, NatsConnection } from 'nats';
import { z } from 'zod';
import { fromNatsError } from '../../nats/errors.ts';
import type { HubError } from '../../std/errors.ts';
import { messageOf } from '../../std/errors.ts';
import { SearchTasksRequestSchema, SearchTasksResponseSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskRecordSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { SearchIndex } from '../history.ts';
import { respond, unavailable } from './exchange.ts';
import type { HistoryNames } from './names.ts';

const querySchema = z.discriminatedUnion('method', [
  z.object({ method: z.literal('get'), mailbox: z.string(), id: z.string() }),
  z.object({ method: z.literal('search'), namespace: z.string(), request: z.base64() }),
  z.object({
    method: z.literal('sumCost'),
    query: z.object({
      namespace: z.string(),
      groupBy: z.enum(['fairnessKey', 'mailbox']),
      mailbox: z.string().optional(),
      fairnessKey: z.string().optional(),
      requester: z.string().optional(),
      sinceMs: z.int().nonnegative().optional(),
      untilMs: z.int().nonnegative(),
      after: z.string().optional(),
      limit: z.int().positive(),
    }),
  }),
]);

/**
 * A broker's query to the indexer, sent as JSON. `request` is a `SearchTasksRequest`. The response is a
 * `SearchTasksResponse`, a `CostPart` as JSON, a `TaskRecord`, or empty if there is no such task.
 */
export type Query = z.output<typeof querySchema>;

type Answerer = Pick<SearchIndex, 'get' | 'search' | 'sumCost'>;

/**
 * Answers the brokers' queries until the connection is closed. If several indexers run, one of them gets each query.
 *
 * @param failed is called if NATS refuses the subscription
 */
export function serveQueries(
  nats: NatsConnection,
  names: HistoryNames,
  index: Answerer,
  failed: (error: HubError) => void,
): void {
  nats.subscribe(names.queries, {
    queue: 'indexers',
    callback: (error, request) => {
      if (error === null) void respond(nats, request, answer(index, request));
      else failed(fromNatsError(error, `subscribing to ${names.queries}`));
    },
  });
}

async function answer(index: Answerer, message: Msg): Promise<Uint8Array> {
  const query = parseQuery(message);
  if (query.method === 'get') {
    const record = await index.get(query.mailbox, query.id);
    return record === undefined ? new Uint8Array() : toBinary(TaskRecordSchema, record);
  }
  if (query.method === 'sumCost') return Buffer.from(JSON.stringify(await index.sumCost(query.query)));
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
