import type { JetStreamManager, StreamConfig } from 'nats';
import { nanos } from 'nats';
import { accountLimits } from '../../nats/account-limits.ts';
import { apiCode, fromNatsError } from '../../nats/errors.ts';
import { findStream } from '../../nats/requests.ts';
import { HubError } from '../../std/errors.ts';
import { historyNames } from './names.ts';
import { isOutOfStorage } from './refusals.ts';

/** The desired configuration of the two streams of a history. */
export interface HistoryPlan {
  readonly prefix: string;
  readonly replicas: number;
  readonly storage: 'file' | 'memory';
  readonly maxAgeMs: number;
  /** The size of both streams together. */
  readonly maxBytes: number;
}

/** The size of each stream with the smallest `history.maxBytes`. */
const MIN_STREAM_BYTES = 512 * 1024;
/** The history takes at most one part in this many of the storage that NATS has not reserved for other streams. */
const STORAGE_DIVISOR = 8;
/** NATS keeps the subject of each record in memory, so their number is limited too. */
const BYTES_PER_RECORD = 1024;
const MAX_RECORDS = 1_000_000;
const DUPLICATE_WINDOW_MS = 120_000;

const FORMAT = 'agenthub.history.format';
/** Metadata: the size of each stream, and the `history.maxBytes` for which that size was chosen. */
const GRANTED = 'agenthub.history.granted';
const REQUESTED = 'agenthub.history.requested';

type Settings = Partial<StreamConfig> & { readonly name: string };

/**
 * Finds or creates the streams of a history, and applies the plan to them. Any number of brokers may do so at once,
 * and each completes what another has left unfinished.
 *
 * @returns the size limit of each stream, in bytes
 * @throws HubError `precondition` if a stream is not ours. For errors of NATS, see {@link fromNatsError}.
 */
export async function provisionHistory(jsm: JetStreamManager, plan: HistoryPlan): Promise<number> {
  const { recordsStream, summariesStream } = historyNames(plan.prefix);
  const found = await Promise.all([find(jsm, recordsStream), find(jsm, summariesStream)]);
  // Created first, because the servers of a cluster remember the trial reservation for a moment after it has ended.
  const summaries = found[1] ?? (await create(jsm, summariesSettings(plan, MIN_STREAM_BYTES)));
  const records = await reserve(jsm, plan, found[0]);
  const bytes = Math.min(grantedTo(records), streamBytesOf(plan));
  await update(jsm, records, recordsSettings(plan, bytes));
  await update(jsm, summaries, summariesSettings(plan, bytes));
  return bytes;
}

/** The size limit of each stream of an existing history; `undefined` if a stream is missing. */
export async function existingStreamBytes(
  jsm: JetStreamManager,
  prefix: string,
): Promise<number | undefined> {
  const { recordsStream, summariesStream } = historyNames(prefix);
  const [records, summaries] = await Promise.all([find(jsm, recordsStream), find(jsm, summariesStream)]);
  return records && summaries && Math.min(records.max_bytes, summaries.max_bytes);
}

/**
 * Finds the size that NATS can spare, and notes it in the metadata of the stream of records. Clients can't read the
 * limits of the servers, so this function reserves a multiple of the size as a trial, and halves the size until NATS
 * accepts. The caller must end the trial by lowering the limit.
 */
async function reserve(
  jsm: JetStreamManager,
  plan: HistoryPlan,
  existing: StreamConfig | undefined,
): Promise<StreamConfig> {
  if (existing?.metadata?.[REQUESTED] === String(plan.maxBytes)) return existing;
  const { streamBytes, spareBytes } = await roomInAccount(jsm, plan, existing);
  for (
    let bytes = Math.min(streamBytesOf(plan), streamBytes);
    ;
    bytes = Math.max(MIN_STREAM_BYTES, Math.floor(bytes / 2))
  ) {
    if (existing !== undefined && bytes <= grantedTo(existing)) return existing;
    const needed = 2 * bytes * STORAGE_DIVISOR;
    // The account's limit for one stream caps the trial, which then doesn't test the account's total.
    if (needed > streamBytes && needed > spareBytes && bytes > MIN_STREAM_BYTES) continue;
    const trial = { ...recordsSettings(plan, bytes), max_bytes: Math.min(needed, streamBytes) };
    try {
      return existing === undefined ? await create(jsm, trial) : await update(jsm, existing, trial);
    } catch (error) {
      if (!isOutOfStorage(error) || bytes <= MIN_STREAM_BYTES) throw error;
    }
  }
}

/** The account's limit for one stream, and what the stream of records could reserve without that limit. */
async function roomInAccount(
  jsm: JetStreamManager,
  plan: HistoryPlan,
  existing: StreamConfig | undefined,
): Promise<{ readonly streamBytes: number; readonly spareBytes: number }> {
  try {
    const { streamBytes, totalBytes, reservedBytes } = await accountLimits(jsm, plan);
    return { streamBytes, spareBytes: totalBytes - reservedBytes + (existing?.max_bytes ?? 0) };
  } catch (error) {
    const fault = fromNatsError(error, 'reading the account info');
    if (fault.code !== 'permission') throw fault;
    return { streamBytes: Infinity, spareBytes: Infinity };
  }
}

/** How many messages a stream of records of this size holds. */
export function maxRecordsOf(streamBytes: number): number {
  return Math.min(MAX_RECORDS, Math.floor(streamBytes / BYTES_PER_RECORD));
}

function streamBytesOf({ maxBytes }: HistoryPlan): number {
  return Math.floor(maxBytes / 2);
}

function grantedTo({ metadata }: StreamConfig): number {
  return Number(metadata?.[GRANTED]);
}

function recordsSettings(plan: HistoryPlan, bytes: number): Settings {
  const { recordsStream, records } = historyNames(plan.prefix);
  return {
    ...commonSettings(plan, bytes),
    name: recordsStream,
    subjects: [`${records}.*`],
    max_msgs: maxRecordsOf(bytes),
    metadata: { [FORMAT]: '1', [GRANTED]: String(bytes), [REQUESTED]: String(plan.maxBytes) },
  };
}

function summariesSettings(plan: HistoryPlan, bytes: number): Settings {
  const { summariesStream, summaries } = historyNames(plan.prefix);
  return {
    ...commonSettings(plan, bytes),
    name: summariesStream,
    subjects: [summaries, `${summaries}.*`],
    metadata: { [FORMAT]: '1' },
  };
}

function commonSettings({ storage, replicas, maxAgeMs }: HistoryPlan, bytes: number): Partial<StreamConfig> {
  return {
    storage: storage as StreamConfig['storage'],
    retention: 'limits' as StreamConfig['retention'],
    discard: 'old' as StreamConfig['discard'],
    num_replicas: replicas,
    max_bytes: bytes,
    max_age: nanos(maxAgeMs),
    duplicate_window: nanos(Math.min(DUPLICATE_WINDOW_MS, maxAgeMs)),
    // Only the leader answers reads.
    allow_direct: false,
  };
}

async function find(jsm: JetStreamManager, name: string): Promise<StreamConfig | undefined> {
  const config = (await findStream(jsm, name))?.config;
  if (config === undefined || config.metadata?.[FORMAT] === '1') return config;
  throw new HubError(
    'precondition',
    `the stream ${name} was not created by this version of AgentHub; delete it, or run the version that created it`,
  );
}

async function create(jsm: JetStreamManager, settings: Settings): Promise<StreamConfig> {
  try {
    return (await jsm.streams.add(settings)).config;
  } catch (error) {
    // If another broker was faster, its stream may also have taken the storage or the last allowed stream.
    const created = apiCode(error) === 0 ? undefined : await find(jsm, settings.name);
    if (created !== undefined) return created;
    throw fromNatsError(error, `creating the stream ${settings.name}`);
  }
}

/** Changes the settings that differ, but never lowers the number of replicas. */
async function update(
  jsm: JetStreamManager,
  config: StreamConfig,
  settings: Settings,
): Promise<StreamConfig> {
  const wanted: StreamConfig = {
    ...config,
    ...settings,
    num_replicas: Math.max(config.num_replicas, settings.num_replicas ?? 1),
    metadata: { ...config.metadata, ...settings.metadata },
  };
  if (JSON.stringify(wanted) === JSON.stringify(config)) return config;
  try {
    return (await jsm.streams.update(config.name, wanted)).config;
  } catch (error) {
    throw fromNatsError(error, `updating the stream ${config.name}`);
  }
}
