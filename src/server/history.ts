import { readdir } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import type { Config } from '../config/schema.ts';
import { BufferedIndex } from '../history/buffered-index.ts';
import type { History, HistoryEraser } from '../history/history.ts';
import { NO_HISTORY } from '../history/history.ts';
import { historyFilter } from '../history/payload-filter.ts';
import { HISTORY_FILE } from '../history/sqlite/schema.ts';
import { SqliteHistory } from '../history/sqlite/sqlite-history.ts';
import { DiskSpace } from '../log/file/disk-space.ts';
import type { Logger } from '../std/logger.ts';
import { systemClock as clock } from '../std/system.ts';
import type { HistoryFilter } from '../wire/native/streams/storable-record.ts';
import type { Backend } from './backend.ts';
import { openClusterHistory } from './cluster-history.ts';

/** The largest history in memory. */
export const MAX_MEMORY_BYTES = 32 * 1024 * 1024;
/** The largest share of its disk that the history takes. The log takes up to two thirds, and must not run out of space. */
const MAX_DISK_SHARE = 1 / 4;
/** The share of the machine's CPU time that inserts into the search index may take. */
const INDEX_CPU_SHARE = 1 / 8;

/** The history of a running broker. */
export interface OpenHistory extends History {
  /** Call after the broker has stopped. */
  close(): Promise<void>;
}

/**
 * Opens the stores that `data.log` and `history` select.
 *
 * @throws HubError `precondition` if NATS refuses the history, or a later release wrote it; `corrupt` if its file is damaged.
 */
export async function openHistory(config: Config, backend: Backend, logger: Logger): Promise<OpenHistory> {
  const stores = await openStores(config, backend, logger);
  return {
    ...stores,
    ...historyFilter(config.history.omitPayloads, (mailbox) => backend.pools.isConfined(mailbox)),
  };
}

type Stores = Omit<OpenHistory, keyof HistoryFilter>;

async function openStores(config: Config, backend: Backend, logger: Logger): Promise<Stores> {
  if (config.data.log === 'jetstream') return await openClusterHistory(config, backend, logger);
  return config.history.enabled ? await openLocalHistory(config, logger) : disabledLocalHistory(config);
}

async function openLocalHistory({ data, history }: Config, logger: Logger): Promise<Stores> {
  const dir = data.log === 'file' ? data.dir : undefined;
  const maxBytes = Math.min(history.maxBytes, dir === undefined ? MAX_MEMORY_BYTES : await diskLimit(dir));
  const flushRecords = data.sync !== 'none';
  const database = await SqliteHistory.open({
    dir,
    maxAgeMs: history.maxAgeMs,
    maxBytes,
    flushRecords,
    clock,
    logger,
  });
  const cpuShare = Math.min(1, availableParallelism() * INDEX_CPU_SHARE);
  const lifetime = dir === undefined ? 'volatile' : 'durable';
  const index = new BufferedIndex({ database, lifetime, cpuShare, clock, logger });
  await index.start();
  const close = async (): Promise<void> => {
    await index.close();
    await database.close();
  };
  const eraser: HistoryEraser = {
    flush: async () => void (await Promise.all([database.flush(), index.flush()])),
    sweep: (sweep, cursor) => database.sweep(sweep, cursor),
    scrub: (id) => database.scrub(id),
  };
  return { records: database, index, eraser, close };
}

function disabledLocalHistory({ data }: Config): Stores {
  const scrub: HistoryEraser['scrub'] = async () => {
    const names = data.log === 'file' ? await readdir(data.dir) : [];
    if (!names.some((name) => name.startsWith(HISTORY_FILE))) return {};
    const warning = `the history is off, so its files were left as they are; delete ${HISTORY_FILE}* in data.dir, or set history.enabled and erase again`;
    return { warnings: [warning] };
  };
  return { ...NO_HISTORY, eraser: { ...NO_HISTORY.eraser, scrub }, close: () => Promise.resolve() };
}

async function diskLimit(dir: string): Promise<number> {
  const { total } = await new DiskSpace(dir).measure();
  return total * MAX_DISK_SHARE;
}
