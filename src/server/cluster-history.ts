import type { Config } from '../config/schema.ts';
import type { History, HistoryEraser } from '../history/history.ts';
import { NO_HISTORY } from '../history/history.ts';
import { ClusterEraser } from '../history/nats/cluster-eraser.ts';
import { NatsRecordStore } from '../history/nats/record-store.ts';
import { remedyFor } from '../history/nats/refusals.ts';
import { NatsSearchIndex } from '../history/nats/search-index.ts';
import type { HistoryStreamsOptions } from '../history/nats/streams.ts';
import { hasStreams, HistoryStreams } from '../history/nats/streams.ts';
import { HubError, messageOf, toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import { brokerClock as clock } from '../std/system.ts';
import type { Backend } from './backend.ts';

/** The stores of a cluster's history. Both are `undefined` if the history is off. */
export interface ClusterHistory extends Pick<History, 'records' | 'index' | 'eraser'> {
  /** Call after the broker has stopped. */
  close(): Promise<void>;
}

/**
 * Opens the history on NATS. After a failure that may end by itself, the stores keep trying to open their streams.
 *
 * @throws HubError `precondition` if NATS refuses the streams.
 */
export async function openClusterHistory(
  { nats, history }: Config,
  backend: Pick<Backend, 'id' | 'nats'>,
  logger: Logger,
): Promise<ClusterHistory> {
  const { maxAgeMs, maxBytes } = history;
  const options = {
    ...nats,
    ...backend.nats,
    prefix: nats.streamPrefix,
    name: `agenthub ${backend.id}`,
    maxAgeMs,
    maxBytes,
    logger,
  };
  if (!history.enabled) return disabledHistory(options);
  const streams = new HistoryStreams(options);
  try {
    const bytes = 2 * (await streams.open()).streamBytes;
    if (bytes < maxBytes - 1)
      logger.info({ bytes }, 'the history is smaller than history.maxBytes, to leave NATS room for tasks');
  } catch (cause) {
    const error = toHubError(cause);
    const remedy = remedyFor(error, streams.names);
    if (remedy !== undefined) {
      await streams.close();
      throw new HubError(
        'precondition',
        `NATS refuses the streams of the history: ${remedy}; or set history.enabled to false (${messageOf(error.cause ?? error)})`,
        { cause },
      );
    }
  }
  const index = new NatsSearchIndex({ streams, writer: backend.id, clock, logger });
  const stores = { streams, prefix: nats.streamPrefix, clock, logger };
  const records = new NatsRecordStore({ ...stores, maxAgeMs });
  const eraser = new ClusterEraser({ ...stores, queues: [records, index] });
  return {
    records,
    index,
    eraser,
    close: async () => {
      eraser.close();
      await index.close();
      await streams.close();
    },
  };
}

function disabledHistory(options: HistoryStreamsOptions): ClusterHistory {
  const warning =
    'the history is off, so its streams and the files of indexers were left as they are; delete them, or turn the history on and erase again';
  const scrub: HistoryEraser['scrub'] = async () =>
    (await hasStreams(options)) ? { warnings: [warning] } : {};
  return { ...NO_HISTORY, eraser: { ...NO_HISTORY.eraser, scrub }, close: () => Promise.resolve() };
}
