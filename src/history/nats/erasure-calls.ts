import type { Msg, NatsConnection } from 'nats';
import { z } from 'zod';
import { fromNatsError } from '../../nats/errors.ts';
import type { HubError } from '../../std/errors.ts';
import { SWEEPS } from '../../wire/erasure/sweep.ts';
import type { Indexer } from '../indexer/indexer.ts';
import { respond } from './exchange.ts';
import type { HistoryNames } from './names.ts';

const callSchema = z.discriminatedUnion('method', [
  z.object({ method: z.literal('identify') }),
  z.object({ method: z.literal('sweep'), sweeps: SWEEPS, cursor: z.string(), through: z.number() }),
  z.object({ method: z.literal('scrub'), id: z.string() }),
]);

/**
 * A call of an erasure to an indexer, sent as JSON. The subject ends with the id of the index, or with
 * {@link ALL_INDEXES}. The response is that id as text, or a `SweepPage` or a `ScrubStatus` in JSON.
 */
export type ErasureCall = z.output<typeof callSchema>;

/** Stands for the id of every index. */
export const ALL_INDEXES = 'all';

type Erasable = Pick<Indexer, 'id' | 'identify' | 'sweep' | 'scrub'>;

/**
 * Answers the calls of erasures until the connection is closed.
 *
 * @param failed is called if NATS refuses the subscription
 */
export function serveErasures(
  nats: NatsConnection,
  { indexes }: HistoryNames,
  indexer: Erasable,
  failed: (error: HubError) => void,
): void {
  nats.subscribe(`${indexes}.*`, {
    callback: (error, request) => {
      if (error !== null) return failed(fromNatsError(error, `subscribing to ${indexes}.*`));
      if ([ALL_INDEXES, indexer.id].includes(request.subject.slice(indexes.length + 1)))
        void respond(nats, request, answer(indexer, request));
    },
  });
}

async function answer(indexer: Erasable, request: Msg): Promise<Uint8Array> {
  const call = callSchema.parse(request.json());
  if (call.method === 'identify') return Buffer.from(await indexer.identify());
  const result =
    call.method === 'sweep'
      ? await indexer.sweep(call.sweeps, call.cursor, call.through)
      : await indexer.scrub(call.id);
  return Buffer.from(JSON.stringify(result));
}
