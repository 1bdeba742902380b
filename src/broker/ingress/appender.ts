import type { OutboxMessage } from '../../core/shard/outbox.ts';
import type { StoredEntries } from '../../core/shard/recent-duplicates.ts';
import { DuplicateStatus } from '../../core/shard/recent-duplicates.ts';
import { Kind } from '../../core/shard/task-table.ts';
import type { Log } from '../../log/log.ts';
import { backoffFor } from '../../log/log.ts';
import type { Metrics } from '../../obs/metrics.ts';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import { BusyPolicy } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { TaskScan } from '../../wire/native/tasks/task-scan.ts';
import { TasksRecordWriter } from '../../wire/records/tasks-record.ts';
import type { StoredTasks } from '../../core/shard/admission.ts';
import { Admission } from '../../core/shard/admission.ts';
import type { GroupCommitWindow } from '../base/group-commit.ts';
import type { BatchAck, BatchItem, DuplicateReports } from './batch-ack.ts';
import type { IdChecks, NamedId } from './id-checks.ts';
import { idRefusal } from './id-checks.ts';
import type { ImportedEntry } from './task-importer.ts';
import type { PublishedItem, Refusals } from './refusals.ts';

/** How long an append is retried while the log is unavailable, in milliseconds. */
const RETRY_TIMEOUT_MS = 15_000;

/** Options of {@link TaskAppender}. */
export interface TaskAppenderOptions {
  readonly log: Log;
  readonly clock: Clock;
  readonly random: Random;
  readonly metrics: Metrics;
  readonly groupCommit: GroupCommitWindow;
  /** Asks the owner which entries are duplicates. `done` is called once, with an empty list if there is no response. */
  readonly checkDuplicates: (
    shard: number,
    entries: StoredEntries,
    done: (statuses: readonly DuplicateStatus[]) => void,
  ) => void;
  /** Asks the owner for the `Admission` of tasks with the busy policy `reject`. */
  readonly checkRejections: (shard: number, tasks: StoredTasks, done: Done<readonly number[]>) => void;
  readonly idChecks: () => IdChecks;
}

/** A task of a record. `entry` is its index there. */
interface RecordItem extends BatchItem {
  readonly entry: number;
}

/** The callers that wait for the outcome of one record. */
interface Waiters {
  /** The tasks of the record in order, grouped by batch. */
  readonly batches: { readonly ack: BatchAck; readonly indexes: number[] }[];
  /** The tasks whose publishers want to know whether they are duplicates. */
  readonly checks: (RecordItem & { readonly duplicates: DuplicateReports })[];
  /** The tasks that are refused if their serial keys are busy. */
  readonly rejectable: (RecordItem & { readonly hash: Uint32Array })[];
  /** The tasks that are refused if other tasks have their ids. */
  readonly chosen: (RecordItem & { readonly id: NamedId; readonly isBroadcast: boolean })[];
  readonly forwards: ((error: HubError | undefined) => void)[];
  /** See {@link TaskAppender.afterPending}. */
  readonly followers: (() => void)[];
}

interface SealedRecord {
  readonly bytes: Buffer;
  readonly tag: number;
  readonly waiters: Waiters;
}

/** The unacknowledged records of one shard. */
interface ShardQueue {
  readonly shard: number;
  /** The open record, and its waiters. */
  readonly writer: TasksRecordWriter;
  waiters: Waiters;
  readonly sealed: SealedRecord[];
  inFlight: SealedRecord | undefined;
  /** The size of the sealed records, including the one in flight. */
  bytes: number;
  scheduled: boolean;
}

/**
 * Batches entries into `tasks` records, and appends them to the logs of their shards. While one record of a shard is in
 * flight, everything else for that shard goes into the next one. So records grow under load, and an idle broker appends
 * at once. An entry is acknowledged only after the log has acknowledged its record.
 */
export class TaskAppender {
  /** Bytes of sealed records that the logs have not acknowledged. */
  waitingBytes = 0;
  private readonly options: TaskAppenderOptions;
  private readonly refusals: Refusals;
  private readonly idPrefix: string;
  private readonly queues: (ShardQueue | undefined)[] = [];
  private appendCount = 0;

  /** `idPrefix` makes the ids of appends unique among brokers. */
  constructor(options: TaskAppenderOptions, refusals: Refusals, idPrefix: string) {
    this.options = options;
    this.refusals = refusals;
    this.idPrefix = idPrefix;
  }

  /** The part of {@link waitingBytes} that is for this shard. */
  waitingBytesOf(shard: number): number {
    return this.queues[shard]?.bytes ?? 0;
  }

  /** Adds the task in `bytes[start, end)`, which `scan` has read. Its outcome goes to item `index` of `ack`. */
  addTask(
    shard: number,
    scan: TaskScan,
    bytes: Uint8Array,
    start: number,
    end: number,
    index: number,
    ack: BatchAck,
    duplicates?: DuplicateReports,
    chosen?: NamedId,
  ): void {
    const queue = this.reserve(shard, end - start);
    queue.writer.add(scan.mailbox, scan.type, scan.head, bytes, start, end);
    const entry = queue.writer.count - 1;
    if (duplicates) queue.waiters.checks.push({ ack, index, entry, duplicates });
    if (chosen)
      queue.waiters.chosen.push({
        ack,
        index,
        entry,
        id: chosen,
        isBroadcast: scan.head.kind === Kind.broadcast,
      });
    if (scan.keys.ifBusy === BusyPolicy.REJECT && scan.head.kind === Kind.task)
      queue.waiters.rejectable.push({ ack, index, entry, hash: scan.head.hash.slice() });
    this.track(queue, index, ack);
  }

  /** Adds an entry from another cluster. Its outcome goes to item `index` of `ack`. */
  addImported(
    shard: number,
    imported: ImportedEntry,
    index: number,
    ack: BatchAck,
    duplicates?: DuplicateReports,
  ): void {
    const queue = this.reserve(shard, imported.entry.length);
    queue.writer.put(imported);
    if (duplicates) queue.waiters.checks.push({ ack, index, entry: queue.writer.count - 1, duplicates });
    this.track(queue, index, ack);
  }

  /** Adds messages with consecutive numbers from the outbox of the shard `source`. */
  addForwarded(
    shard: number,
    source: number,
    messages: readonly OutboxMessage[],
    done: (error: HubError | undefined) => void,
  ): void {
    const bytes = messages.reduce((sum, { entry }) => sum + entry.length, 0);
    const queue = this.reserve(shard, bytes);
    queue.writer.forward(source, messages[0]!.number, messages);
    queue.waiters.forwards.push(done);
    this.schedule(queue);
  }

  /** Calls `callback` when the log has stored or refused everything that was added for the shard so far. */
  afterPending(shard: number, callback: () => void): void {
    const queue = this.queues[shard];
    const last = queue?.writer.count ? queue : (queue?.sealed.at(-1) ?? queue?.inFlight);
    if (last) last.waiters.followers.push(callback);
    else callback();
  }

  /** Returns the queue of the shard, with room for this many bytes in its open record. */
  private reserve(shard: number, bytes: number): ShardQueue {
    const queue = (this.queues[shard] ??= {
      shard,
      writer: new TasksRecordWriter(),
      waiters: noWaiters(),
      sealed: [],
      inFlight: undefined,
      bytes: 0,
      scheduled: false,
    });
    if (!queue.writer.fits(bytes)) this.seal(queue);
    return queue;
  }

  /** Registers the batch item of the entry that was written last. */
  private track(queue: ShardQueue, index: number, ack: BatchAck): void {
    const { batches } = queue.waiters;
    const last = batches.at(-1);
    if (last?.ack === ack) last.indexes.push(index);
    else batches.push({ ack, indexes: [index] });
    this.schedule(queue);
  }

  private schedule(queue: ShardQueue): void {
    if (queue.inFlight || queue.scheduled) return;
    queue.scheduled = true;
    const flush = (): void => {
      queue.scheduled = false;
      this.flush(queue);
    };
    if (this.lingers(queue)) this.options.groupCommit.atEnd(flush);
    else this.options.clock.soon(flush);
  }

  /** Whether the open record waits for more entries. */
  private lingers({ writer, sealed }: ShardQueue): boolean {
    return writer.count > 0 && sealed.length === 0 && this.options.groupCommit.delays();
  }

  private seal(queue: ShardQueue): void {
    if (queue.writer.count === 0) return;
    const { random, clock, metrics } = this.options;
    metrics.appendTasks.observe(queue.writer.count);
    const tag = random.uint32();
    const bytes = queue.writer.finish(tag, clock.now());
    this.waitingBytes += bytes.length;
    queue.bytes += bytes.length;
    queue.sealed.push({ bytes, tag, waiters: queue.waiters });
    queue.waiters = noWaiters();
  }

  /** `since` starts the retry timeout. Records that queued behind a timed-out one have already waited since then. */
  private flush(queue: ShardQueue, since = this.options.clock.elapsed()): void {
    if (queue.inFlight) return;
    if (queue.sealed.length === 0) this.seal(queue);
    const record = queue.sealed.shift();
    if (!record) return;
    queue.inFlight = record;
    this.append(queue, record, `t${this.idPrefix}-${this.appendCount++}`, since, 0);
    this.options.groupCommit.written();
  }

  private append(queue: ShardQueue, record: SealedRecord, id: string, since: number, attempt: number): void {
    const { log, clock, random, metrics } = this.options;
    const { bytes, waiters } = record;
    const settles = waiters.forwards.length > 0;
    log.append(queue.shard, { subject: 'tasks', bytes, id, settles }, (error, sequence) => {
      if (error) metrics.appendFailures.of(error.code).add();
      const isUnavailable = error?.code === 'unavailable';
      if (isUnavailable && clock.elapsed() - since < RETRY_TIMEOUT_MS) {
        const delayMs = backoff(attempt + 1, backoffFor(error), random.float());
        clock.after(delayMs, () => this.append(queue, record, id, since, attempt + 1));
        return;
      }
      queue.inFlight = undefined;
      this.waitingBytes -= bytes.length;
      queue.bytes -= bytes.length;
      metrics.appendSeconds.observe((clock.elapsed() - since) / 1000);
      if (!error) metrics.appendBytes.add(bytes.length);
      // A retried append may have stored the record twice, and the second copy would be all duplicates.
      if (!error && attempt === 0) this.reportDuplicates(queue.shard, sequence, record);
      if (!error) this.refuseConflicts(queue.shard, sequence, record.waiters);
      this.notify(queue.shard, record, error);
      if (!isUnavailable && this.lingers(queue)) this.schedule(queue);
      else this.flush(queue, isUnavailable ? since : undefined);
    });
  }

  /** Delays the acknowledgement of the checked tasks in a stored record until the owner has reported their status. */
  private reportDuplicates(
    shard: number,
    sequence: number,
    { tag, waiters: { checks } }: SealedRecord,
  ): void {
    if (checks.length === 0) return;
    for (const { ack } of checks) ack.expectOneMore();
    const indexes = checks.map(({ entry }) => entry);
    this.options.checkDuplicates(shard, { sequence, tag, indexes }, (statuses) => {
      for (const [at, { ack, index, duplicates }] of checks.entries()) {
        const status = statuses[at] ?? DuplicateStatus.unknown;
        if (status !== DuplicateStatus.unknown)
          duplicates.report(index, status === DuplicateStatus.duplicate);
        ack.done(1);
      }
    });
  }

  /**
   * Delays the acknowledgement of the chosen ids in a stored record until the owner has compared their fingerprints. The
   * busy policies of the remaining tasks are checked afterwards, so that no task is refused twice.
   */
  private refuseConflicts(shard: number, sequence: number, waiters: Waiters): void {
    const { rejectable } = waiters;
    // A broadcast must not depend on a shard without an owner, which has no recipients.
    const chosen = waiters.chosen.filter(
      ({ isBroadcast }) => !isBroadcast || this.options.idChecks().isServed(shard),
    );
    if (chosen.length === 0) return this.refuseRejected(shard, sequence, rejectable);
    for (const { ack } of [...chosen, ...rejectable]) ack.expectOneMore();
    const ids = chosen.map(({ id }) => id);
    this.options.idChecks().check(shard, sequence, ids, (error, verdicts) => {
      const refused = new Set<number>();
      for (const [at, { ack, index, entry, id }] of chosen.entries()) {
        const refusal = idRefusal(id, verdicts?.[at], error);
        if (refusal) {
          refused.add(entry);
          this.refusals.refuse(ack, index, refusal);
        } else ack.done(1);
      }
      const remaining = rejectable.filter(({ entry }) => !refused.has(entry));
      this.refuseRejected(shard, sequence, remaining);
      for (const { ack } of rejectable) ack.done(1);
    });
  }

  /** Delays the acknowledgement of the rejectable tasks in a stored record until the owner has decided. */
  private refuseRejected(shard: number, sequence: number, rejectable: Waiters['rejectable']): void {
    if (rejectable.length === 0) return;
    for (const { ack } of rejectable) ack.expectOneMore();
    const hashes = rejectable.map(({ hash }) => hash);
    this.options.checkRejections(shard, { sequence, hashes }, (error, admissions) => {
      for (const [at, { ack, index }] of rejectable.entries()) {
        const admission = admissions?.[at];
        if (admission === Admission.admitted) ack.done(1);
        else
          this.refusals.refuse(ack, index, admission === Admission.rejected ? keyBusy() : undecided(error));
      }
    });
  }

  private notify(shard: number, { bytes, waiters }: SealedRecord, error: HubError | undefined): void {
    if (error) {
      this.refusals.refuseRecord(shard, bytes, itemsOf(waiters), error);
    } else for (const { ack, indexes } of waiters.batches) ack.done(indexes.length);
    for (const done of waiters.forwards) done(error);
    for (const follower of waiters.followers) follower();
  }
}

/** The tasks of a record, in order. */
function itemsOf({ batches, chosen }: Waiters): PublishedItem[] {
  let next = 0;
  return batches.flatMap(({ ack, indexes }) =>
    indexes.map((index) => {
      const isChosen = chosen[next]?.ack === ack && chosen[next]?.index === index;
      return { ack, index, chosen: isChosen ? chosen[next++]?.id : undefined };
    }),
  );
}

function noWaiters(): Waiters {
  return { batches: [], checks: [], rejectable: [], chosen: [], forwards: [], followers: [] };
}

function keyBusy(): HubError {
  const message = 'the serial key is busy: an earlier task with that key has not ended; publish again later';
  return new HubError('conflict', message, { field: 'task.serial_key' });
}

function undecided(cause: HubError | undefined): HubError {
  const message = 'it is not known yet whether the serial key is busy; publish the same id again';
  return new HubError('unavailable', message, { retryAfterMs: 200, cause });
}
