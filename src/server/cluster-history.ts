import type { Config } from '../config/schema.ts';
import type { History } from '../history/history.ts';
import { NatsRecordStore } from '../history/nats/record-store.ts';
import { remedyFor } from '../history/nats/refusals.ts';
import { NatsSearchIndex } from '../history/nats/search-index.ts';
import { HistoryStreams } from '../history/nats/streams.ts';
import { messageOf, toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import { brokerClock as clock } from '../std/system.ts';
import type { Backend } from './backend.ts';

/** The stores of a cluster's history. Both are `undefined` if NATS refuses their streams. */
export interface ClusterHistory extends Pick<History, 'records' | 'index'> {
  /** Call after the broker has stopped. */
  close(): Promise<void>;
}

/**
 * Opens the history on NATS. If NATS refuses the streams, the history is off until the broker restarts. After any other
 * failure the history is on, and the stores keep trying to open their streams.
 */
export async function openClusterHistory(
  { nats, history }: Config,
  backend: Pick<Backend, 'id' | 'nats'>,
  logger: Logger,
): Promise<ClusterHistory> {
  const { maxAgeMs, maxBytes } = history;
  const streams = new HistoryStreams({
    ...nats,
    ...backend.nats,
    prefix: nats.streamPrefix,
    name: `agenthub ${backend.id}`,
    maxAgeMs,
    maxBytes,
    logger,
  });
  try {
    const bytes = 2 * (await streams.open()).streamBytes;
    if (bytes < maxBytes - 1)
      logger.info({ bytes }, 'the history is smaller than history.maxBytes, to leave NATS room for tasks');
  } catch (cause) {
    const error = toHubError(cause);
    const remedy = remedyFor(error, streams.names);
    if (remedy !== undefined) {
      logger.warn(
        { error: messageOf(error.cause ?? error) },
        `the history of ended tasks is off, because NATS refuses its streams: ${remedy}, and restart the broker; or set history.enabled to false`,
      );
      await streams.close();
      return { records: undefined, index: undefined, close: () => Promise.resolve() };
    }
  }
  const index = new NatsSearchIndex({ streams, writer: backend.id, clock, logger });
  return {
    records: new NatsRecordStore({ streams, prefix: nats.streamPrefix, maxAgeMs, clock, logger }),
    index,
    close: async () => {
      await index.close();
      await streams.close();
    },
  };
}
