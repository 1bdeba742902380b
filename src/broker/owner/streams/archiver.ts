import type { EndedRecord } from '../../../core/shard/pending-records.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { History, RecordStore } from '../../../history/history.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Logger } from '../../../std/logger.ts';
import type { HubError } from '../../../std/errors.ts';
import { lengthOf, rangesOf } from '../../../core/shard/packs.ts';
import { splitRecord } from '../../../wire/records/offloaded.ts';
import { storableRecord } from '../../../wire/native/streams/storable-record.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { SealedStore } from '../offload/sealed-store.ts';
import type { TaskContents } from '../offload/task-contents.ts';
import { sealRecord } from './record-sealer.ts';
import type { StreamQuota } from './stream-quota.ts';
import { truncateTranscript } from './transcripts.ts';
import { taskKey } from '../../../core/task-name.ts';

/** How long readers can still get events that the history will not store, in milliseconds. */
const HOLD_MS = 60_000;
/** Held records are released early while more than this share of the quota is used. */
const MAX_HELD_FILL = 0.5;
/** A record is stored only if the log has confirmed the ownership within this many milliseconds. */
const CONFIRMED_MS = 2000;
/** The limits on unfinished writes to the store. */
const MAX_IN_FLIGHT = 256;
const MAX_IN_FLIGHT_BYTES = 4 * 1024 * 1024;

/** Identifies a record, whose object is replaced when it is copied forward. */
type RecordId = Omit<EndedRecord, 'bytes'>;

/** Options of {@link Archiver}. */
export interface ArchiverOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly quota: StreamQuota;
  readonly contents: TaskContents;
  readonly sealedStore: SealedStore;
  readonly history: History;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
}

/** Moves the pending records of a shard to the history. A record leaves the shard only after it has been stored. */
export class Archiver {
  private readonly options: ArchiverOptions;
  private readonly queue = new Set<RecordId>();
  /** Records that are tried again at the next {@link housekeep}. */
  private deferred: RecordId[] = [];
  /** Records whose events the history will not store, with the times until which they stay. Oldest first. */
  private readonly held = new Map<RecordId, number>();
  private readonly inFlight = new Set<string>();
  private inFlightBytes = 0;
  /** The erased records that the state may still have, by task. */
  private readonly erased = new Map<string, RecordId>();
  /** Whether the last write has failed. While this is set, only one write is tried per second. */
  private isFailing = false;
  private isClosed = false;

  constructor(options: ArchiverOptions) {
    this.options = options;
  }

  /** Starts with the pending records that a former owner has left. */
  open(): void {
    for (const record of this.options.state.records.values()) this.add(record);
    this.run();
  }

  /** Call for each new pending record, then call {@link run}. */
  add({ mailbox, id, sequence }: EndedRecord): void {
    const { history, clock } = this.options;
    if (history.records && history.storesPayloads(mailbox)) this.queue.add({ mailbox, id, sequence });
    else this.held.set({ mailbox, id, sequence }, clock.elapsed() + HOLD_MS);
  }

  /** Starts as many writes as the limits allow. */
  run(): void {
    if (this.queue.size > 0 && !this.isFailing) this.start(MAX_IN_FLIGHT);
  }

  /**
   * Releases a record without storing it. A record that is being written stays until the write has ended, so that the
   * erasure sweeps the history again afterwards.
   */
  erase({ mailbox, id, sequence }: RecordId): void {
    const key = taskKey({ mailbox, id });
    this.erased.set(key, { mailbox, id, sequence });
    if (!this.inFlight.has(key)) this.release({ mailbox, id, sequence });
  }

  /** Retries failed writes, and releases held records. Call about once a second. */
  housekeep(): void {
    const { state, clock, quota } = this.options;
    for (const [key, { mailbox, id }] of this.erased)
      if (!state.records.get(mailbox, id)) this.erased.delete(key);
    const now = quota.fill > MAX_HELD_FILL ? Infinity : clock.elapsed();
    for (const [record, until] of this.held) {
      if (until > now) break;
      this.held.delete(record);
      this.queue.add(record);
    }
    for (const record of this.deferred) this.queue.add(record);
    this.deferred = [];
    this.start(this.isFailing ? 1 : MAX_IN_FLIGHT);
  }

  close(): void {
    this.isClosed = true;
  }

  private start(maxInFlight: number): void {
    const { state, history } = this.options;
    for (const next of this.queue) {
      if (this.isClosed || this.inFlight.size >= maxInFlight || this.inFlightBytes >= MAX_IN_FLIGHT_BYTES)
        return;
      this.queue.delete(next);
      const record = state.records.get(next.mailbox, next.id);
      if (record?.sequence !== next.sequence) continue;
      if (!history.records || this.isErased(next)) this.release(next);
      // The earlier record of a reused id must not overtake this one.
      else if (this.inFlight.has(taskKey(next))) this.deferred.push(next);
      else this.put(history.records, record);
    }
  }

  private put(store: RecordStore, { mailbox, id, sequence, bytes }: EndedRecord): void {
    const { state, history, contents, sealedStore, logWriter, clock, metrics, logger } = this.options;
    const key = taskKey({ mailbox, id });
    const stored = storableRecord(history, mailbox, bytes);
    const length = stored.length + lengthOf(rangesOf(splitRecord(stored)?.offloaded));
    this.inFlight.add(key);
    this.inFlightBytes += length;
    const leave = (): void => {
      this.inFlight.delete(key);
      this.inFlightBytes -= length;
    };
    const done = (error: HubError | undefined): void => {
      leave();
      if (this.isClosed) return;
      metrics.historyRecords.of(error ? 'failed' : 'stored').add();
      if (error && !this.isFailing)
        logger.warn(
          { error: error.message },
          'the history does not store task records; they stay in the log',
        );
      this.isFailing = error !== undefined;
      if (error) this.deferred.push({ mailbox, id, sequence });
      else this.release({ mailbox, id, sequence });
      this.run();
    };
    const put = (record: Uint8Array): void => {
      // Meanwhile the next owner may have stored the record, and deleted its packs.
      if (this.isClosed) return;
      // The replay of a dead letter has dropped the record meanwhile, so an erasure could not wait for this write.
      if (!state.records.get(mailbox, id)) return leave();
      // An owner that was suspended or cut off would bring back a record that the next owner has erased.
      if (clock.now() - logWriter.confirmedAt > CONFIRMED_MS) logWriter.confirm(() => put(record));
      else store.put(mailbox, id, record, done);
    };
    contents.loadRecord(stored, (error, whole) => {
      if (error) return done(error);
      const record = truncateTranscript(whole);
      // Each attempt would leave new blobs.
      if (this.isFailing || this.isClosed) put(record);
      else sealRecord(sealedStore, mailbox, record, put);
    });
  }

  private isErased(record: RecordId): boolean {
    return this.erased.size > 0 && this.erased.get(taskKey(record))?.sequence === record.sequence;
  }

  private release({ mailbox, id, sequence }: RecordId): void {
    const { logWriter } = this.options;
    logWriter.record.archived(mailbox, id, sequence);
    logWriter.touchLater();
  }
}
