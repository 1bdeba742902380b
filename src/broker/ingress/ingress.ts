import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { OutboxMessage } from '../../core/shard/outbox.ts';
import { fnv1aText } from '../../std/hash/fnv1a.ts';
import type { IdKey } from '../../std/hash/id-hash.ts';
import { hashId, idKey } from '../../std/hash/id-hash.ts';
import { DEFAULT_NAMESPACE, isIn } from '../../core/namespace.ts';
import type { StoredEntries } from '../../core/shard/recent-duplicates.ts';
import { DuplicateStatus } from '../../core/shard/recent-duplicates.ts';
import { Flag, Kind } from '../../core/shard/task-table.ts';
import { checkRepeat } from '../../core/cron.ts';
import type { Log } from '../../log/log.ts';
import { backoffFor } from '../../log/log.ts';
import type { Metrics } from '../../obs/metrics.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { HubError, limitReached, toHubError } from '../../std/errors.ts';
import type { Ranges } from '../../wire/native/client-frame.ts';
import { Entry, SCHEDULE_VERSION, sessionWords, versionOf } from '../../wire/records/entry.ts';
import { readTasks, TasksRecordWriter } from '../../wire/records/tasks-record.ts';
import { TextCache } from '../../wire/codec/text-cache.ts';
import { LAST_MS, rehashed, TaskScan, withId } from '../../wire/native/task-scan.ts';
import type { ImportedEntry } from './import-export.ts';
import type { Done } from '../../std/done.ts';
import { BatchAck } from './batch-ack.ts';

/** How long an append is repeated while the log is unavailable, in milliseconds. */
const GIVE_UP_MS = 15_000;

/**
 * Inside the cluster, the addressee and the requester of a task include their namespace. So the task may be larger by
 * this many bytes.
 */
const NAMESPACE_BYTES = 256;

/** What comes from another cluster may be larger than a task by this many bytes: a result repeats much of its task. */
const BESIDE_BYTES = 64 * 1024;

/** The most tasks of a batch that may repeat: to find out when each is due can take a millisecond. */
const MOST_SCHEDULES = 100;

/** What the ingress needs to know about shards. The answers may be slightly out of date. */
export interface Capacity {
  /** The error if the log of the shard has no room for tasks. `waiting` bytes are already on their way to it. */
  logFull(shard: number, waiting: number): HubError | undefined;
  /** The error if the mailbox has reached a limit. */
  full(shard: number, mailbox: string): HubError | undefined;
  /**
   * Asks whether the shard knows these tasks already, in which case they need no room. Each hash has four words.
   * `answer` is called once, with an error if the owner could not be asked.
   */
  known(shard: number, hashes: Uint32Array, answer: Done<readonly boolean[]>): void;
  /** The error if nothing at all is accepted now. */
  closed(): HubError | undefined;
  /**
   * Number of agents' mailboxes of the namespace that have an attachment in the shard. If another broker serves the
   * shard, this is what it reported last.
   */
  recipients(shard: number, namespace: string): number;
  /** Whether {@link recipients} is exact, so that nobody misses a broadcast if it is 0. */
  isExact(shard: number): boolean;
}

/** Options of {@link Ingress}. */
export interface IngressOptions {
  readonly log: Log;
  /** Texts that it shares with the owners. */
  readonly known: TextCache;
  readonly atlas: ShardMap;
  readonly clock: Clock;
  readonly random: Random;
  readonly metrics: Metrics;
  readonly fullness: Capacity;
  /** Asks the owner which entries are duplicates. `done` is called once; without an answer, with an empty list. */
  readonly checkDuplicates: (
    shard: number,
    entries: StoredEntries,
    done: (statuses: readonly DuplicateStatus[]) => void,
  ) => void;
  readonly taskBytes: number;
  readonly batchTasks: number;
  /** The level of the cluster, see `Cluster.level`. */
  readonly level: () => number;
}

/** The gRPC metadata of a call. */
export interface CallMetadata {
  get(name: string): readonly unknown[];
}

/** Who publishes a batch, what they may publish, and where the outcomes go. */
export interface PublishContext {
  /** The metadata, if the batch came with a call of its own. Only traces use it. */
  readonly carried?: CallMetadata;
  /** Id of the session, or ''. */
  readonly origin: string;
  /** Whether the session reads the results of this agent. Default: it does. */
  readonly reads?: ((requester: string) => boolean) | undefined;
  /** The namespace that all names in the tasks must belong to. Default: the default one. */
  readonly namespace?: string | undefined;
  /** Returns an error if the publisher may not publish such a task. Default: everything is allowed. */
  readonly guard?: ((mailbox: string, type: string, requester: string) => HubError | undefined) | undefined;
  /**
   * Returns an error if the publisher has reached a limit. A task that is already in the log is acknowledged anyway.
   */
  readonly refusal?: ((index: number) => HubError | undefined) | undefined;
  readonly ticket: BatchAck;
  /** Is told the shard of each task. */
  readonly traffic?: { note(shard: number): void };
  /** Called for each task that came without an id, with its new id. */
  readonly assigned: (index: number, id: string) => void;
  /** Called for each broadcast, with the number of recipients. */
  readonly recipients: (index: number, count: number) => void;
  /** Default: no task is checked. */
  readonly duplicates?: DuplicateReports | undefined;
}

/** For a publisher that wants to know whether the ids of its tasks were already in use. */
export interface DuplicateReports {
  isChecked(index: number): boolean;
  /** Called before the ticket is settled, for each checked task whose status is known. */
  report(index: number, isDuplicate: boolean): void;
}

/** Items of a batch whose outcome depends on the same record. */
interface Share {
  readonly ticket: BatchAck;
  readonly indexes: number[];
}

/** An item of a batch. */
interface Item {
  readonly ticket: BatchAck;
  readonly index: number;
}

/** An item whose publisher wants to know whether it is a duplicate. */
interface Check extends Item {
  /** Its index in the record. */
  readonly entry: number;
  readonly duplicates: DuplicateReports;
}

interface Pending {
  readonly writer: TasksRecordWriter;
  shares: Share[];
  checks: Check[];
  forwards: ((error: HubError | undefined) => void)[];
  behind: (() => void)[];
  readonly sealed: Sealed[];
  /** Bytes of complete records that the log has not acknowledged. */
  waiting: number;
  inFlight: Sealed | undefined;
  scheduled: boolean;
}

interface Sealed {
  readonly record: Buffer;
  readonly tag: number;
  readonly shares: Share[];
  readonly checks: readonly Check[];
  readonly forwards: ((error: HubError | undefined) => void)[];
  /** Called when it is known whether the log has the record. */
  readonly behind: (() => void)[];
}

/**
 * Accepts tasks: checks them, finds their shard, and appends them to its log. While one record of a shard is in flight,
 * everything else for that shard gathers in the next one. So records grow under load, and an idle broker appends at
 * once. Outcomes follow the log's ack, never precede it.
 */
export class Ingress {
  private readonly options: IngressOptions;
  private readonly pending: (Pending | undefined)[] = [];
  private readonly key: IdKey;
  private readonly bareScan: TaskScan;
  /**
   * For other namespaces than the default one. Separate, so that names with a namespace are not accepted without one.
   */
  private qualifiedScan: TaskScan | undefined;
  /** The one of these two that reads the current batch. */
  private scan: TaskScan;
  /** How many tasks of the current batch repeat. */
  private schedules = 0;
  private appended = 0;
  private made = 0;
  private readonly idPrefix: string;
  /** What {@link logFull} has found for the current batch, by shard. */
  private readonly asked = new ChurnMap<number, HubError | undefined>();
  /** What {@link full} has found for the last mailbox. */
  private last: { mailbox: string; full: HubError | undefined } = { mailbox: '', full: undefined };
  /** Bytes of complete records that the logs have not acknowledged. */
  waitingBytes = 0;

  constructor(options: IngressOptions) {
    this.options = options;
    this.key = idKey(options.log.generation);
    this.scan = this.bareScan = new TaskScan(this.key, options.known);
    this.idPrefix = options.random.token(6);
  }

  /** Publishes the serialized tasks in `bytes`. The ticket of the publication gets the outcome of each. */
  publish(bytes: Uint8Array, tasks: Ranges, publication: PublishContext): void {
    const { batchTasks } = this.options;
    const { ticket, namespace } = publication;
    this.scan =
      namespace === undefined
        ? this.bareScan
        : (this.qualifiedScan ??= new TaskScan(this.key, this.options.known, true));
    const closed = this.options.fullness.closed();
    // The same for all of them: an error is expensive.
    const tooMany =
      tasks.count > batchTasks
        ? limitReached('limits.batchTasks', `a batch has at most ${batchTasks} tasks; split it`)
        : undefined;
    this.schedules = 0;
    this.asked.clear();
    this.last = { mailbox: '', full: undefined };
    const words = sessionWords(publication.origin);
    this.scan.head.originHigh = words.high;
    this.scan.head.originLow = words.low;
    for (let index = 0; index < tasks.count; index++) {
      if (closed?.code === 'unavailable') this.refuse(ticket, index, closed);
      else if (tooMany && index >= batchTasks) this.refuse(ticket, index, tooMany);
      else this.accept(bytes, tasks.start(index), tasks.end(index), index, publication, closed);
    }
  }

  /** Appends parcels from the outbox of the shard `source` to the log of `destination`. */
  forward(
    destination: number,
    source: number,
    parcels: readonly OutboxMessage[],
    done: (error: HubError | undefined) => void,
  ): void {
    const pending = this.room(
      destination,
      parcels.reduce((sum, { entry }) => sum + entry.length, 0),
    );
    pending.writer.forward(source, parcels[0]!.number, parcels);
    pending.forwards.push(done);
    this.schedule(destination, pending);
  }

  /** Appends something from another cluster, unless there is no room. The ticket gets the outcome. */
  import(arriving: ImportedEntry, index: number, ticket: BatchAck): void {
    const { fullness, atlas, taskBytes, level } = this.options;
    const { mailbox, entry } = arriving;
    if (versionOf(entry) > level()) return this.refuse(ticket, index, tooEarly());
    if (entry.length > taskBytes + BESIDE_BYTES)
      return this.refuse(ticket, index, tooLarge(entry.length, taskBytes));
    const shard = atlas.shardOf(mailbox);
    const full =
      fullness.closed() ??
      fullness.logFull(shard, this.pending[shard]?.waiting ?? 0) ??
      fullness.full(shard, mailbox);
    if (full) return this.refuse(ticket, index, full);
    const pending = this.room(shard, entry.length);
    pending.writer.put(arriving);
    this.share(shard, pending, index, ticket);
  }

  private accept(
    bytes: Uint8Array,
    start: number,
    end: number,
    index: number,
    publication: PublishContext,
    closed: HubError | undefined,
  ): void {
    const { scan } = this;
    const { taskBytes, atlas, clock } = this.options;
    const { ticket, namespace } = publication;
    try {
      const barred = publication.refusal?.(index) ?? closed;
      if (end - start > (namespace === undefined ? taskBytes : taskBytes + NAMESPACE_BYTES))
        throw tooLarge(end - start, taskBytes);
      scan.read(bytes, start, end);
      if (scan.head.kind === Kind.schedule) this.firstDue();
      else {
        if (scan.delay > 0) scan.head.notBefore = Math.min(LAST_MS, clock.now() + scan.delay);
        if (scan.ttl > 0) scan.head.deadline = Math.min(LAST_MS, clock.now() + scan.ttl);
      }
      if (namespace !== undefined) checkInside(namespace, scan);
      const refusal = publication.guard?.(scan.mailbox, scan.type, scan.requester);
      if (refusal) throw refusal;
      if (scan.requester !== '' && publication.reads?.(scan.requester) === false)
        scan.head.flags |= Flag.shared;
      let from = start;
      let to = end;
      let body = bytes;
      if (scan.idEnd === scan.idStart) {
        const id = `${this.idPrefix}-${(this.made++).toString(36)}`;
        body = withId(bytes, start, end, id);
        from = 0;
        to = body.length;
        const text = Buffer.from(id);
        hashId(text, 0, text.length, this.key, scan.head.hash);
        scan.head.hash[0] = scan.head.hash[0]! ^ fnv1aText(scan.mailbox);
        publication.assigned(index, id);
      }
      if (scan.head.kind === Kind.broadcast)
        return this.broadcast(body, from, to, index, publication, barred);
      const shard = atlas.isPlain
        ? atlas.shardOfHash(scan.mailbox, scan.mailboxHash)
        : this.intoLane(atlas.partitionOf(scan.mailbox, scan.head.hash[1]!));
      publication.traffic?.note(shard);
      const full = barred ?? this.full(shard, scan.mailbox);
      // It may say something else than the one that is known.
      if (full && scan.head.kind === Kind.schedule) throw full;
      const duplicates = publication.duplicates?.isChecked(index) ? publication.duplicates : undefined;
      if (full) {
        const hash = Uint32Array.from(scan.head.hash);
        this.behindAppends(shard, () =>
          this.refuseUnknown(shard, hash, [{ ticket, index }], full, duplicates),
        );
        return;
      }
      this.add(shard, body, from, to, index, ticket);
      if (duplicates) {
        const { checks, writer } = this.pendingOf(shard);
        checks.push({ ticket, index, entry: writer.count - 1, duplicates });
      }
    } catch (error) {
      this.refuse(ticket, index, toHubError(error));
    }
  }

  /** Finds out when the current task, which repeats, is due for the first time. */
  private firstDue(): void {
    const { clock, level } = this.options;
    if (level() < SCHEDULE_VERSION) throw tooEarly();
    if (++this.schedules > MOST_SCHEDULES) {
      const message = `a batch has at most ${MOST_SCHEDULES} tasks that repeat; publish this one again`;
      throw limitReached('limits.batchTasks', message, 100);
    }
    this.scan.head.notBefore = checkRepeat(this.scan.repeat, clock.now(), 'task.repeat');
  }

  /** Checks the room for tasks in a row to the same mailbox once, because nothing changes within a batch. */
  private full(shard: number, mailbox: string): HubError | undefined {
    if (mailbox !== this.last.mailbox)
      this.last = { mailbox, full: this.logFull(shard) ?? this.options.fullness.full(shard, mailbox) };
    return this.last.full;
  }

  /** Checks the room in a shard once per batch, so that all tasks of the batch are treated alike. */
  private logFull(shard: number): HubError | undefined {
    const { asked } = this;
    if (asked.has(shard)) return asked.get(shard);
    const logFull = this.options.fullness.logFull(shard, this.pending[shard]?.waiting ?? 0);
    asked.set(shard, logFull);
    return logFull;
  }

  /** Readdresses the task to this mailbox, which may be the one it names. Returns the shard. */
  private intoLane(mailbox: string): number {
    const { scan } = this;
    const { head } = scan;
    if (mailbox !== scan.mailbox) {
      head.hash[0] = rehashed(head.hash[0]!, scan.mailbox, mailbox);
      scan.mailbox = mailbox;
    }
    return this.options.atlas.shardOf(mailbox);
  }

  private broadcast(
    bytes: Uint8Array,
    start: number,
    end: number,
    index: number,
    publication: PublishContext,
    barred: HubError | undefined,
  ): void {
    const { fullness, log } = this.options;
    const shards: number[] = [];
    let count = 0;
    for (let shard = 0; shard < log.shards; shard++) {
      const recipients = fullness.recipients(shard, publication.namespace ?? DEFAULT_NAMESPACE);
      if (recipients > 0 || !fullness.isExact(shard)) shards.push(shard);
      count += recipients;
    }
    const full = shards.reduce((error, shard) => error ?? this.logFull(shard), barred);
    if (full && shards.length === 0) throw full;
    if (!full) publication.recipients(index, count);
    const all = new BatchAck(shards.length, ({ refused: [first] }) => {
      if (first) return publication.ticket.refuse(index, first.error);
      if (full) publication.recipients(index, count);
      publication.ticket.done(1);
    });
    if (full) this.refuseBroadcast(shards, full, all);
    else for (const shard of shards) this.add(shard, bytes, start, end, 0, all);
  }

  /** Refuses the current broadcast, unless all of these shards accepted it before. */
  private refuseBroadcast(shards: readonly number[], error: HubError, ticket: BatchAck): void {
    const hash = Uint32Array.from(this.scan.head.hash);
    const answer: Done<readonly boolean[]> = (unasked, known) => {
      if (known?.[0] === true) ticket.done(1);
      // It counts once, however many shards refuse it.
      else if (ticket.refused.length > 0) ticket.refuse(0, error);
      else this.refuse(ticket, 0, unasked ?? error);
    };
    for (const shard of shards)
      this.behindAppends(shard, () => this.options.fullness.known(shard, hash, answer));
  }

  private add(
    shard: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    index: number,
    ticket: BatchAck,
  ): void {
    const { scan } = this;
    const pending = this.room(shard, end - start);
    pending.writer.add(scan.mailbox, scan.type, scan.head, bytes, start, end);
    this.share(shard, pending, index, ticket);
  }

  /** Returns the pending record of the shard, with room for this many bytes. */
  private room(shard: number, bytes: number): Pending {
    const pending = this.pendingOf(shard);
    if (!pending.writer.fits(bytes)) this.seal(pending);
    return pending;
  }

  /** The ticket gets the outcome of the entry that was written last. */
  private share(shard: number, pending: Pending, index: number, ticket: BatchAck): void {
    const last = pending.shares.at(-1);
    if (last?.ticket === ticket) last.indexes.push(index);
    else pending.shares.push({ ticket, indexes: [index] });
    this.schedule(shard, pending);
  }

  private pendingOf(shard: number): Pending {
    return (this.pending[shard] ??= {
      writer: new TasksRecordWriter(),
      shares: [],
      checks: [],
      forwards: [],
      behind: [],
      sealed: [],
      waiting: 0,
      inFlight: undefined,
      scheduled: false,
    });
  }

  private schedule(shard: number, pending: Pending): void {
    if (pending.inFlight || pending.scheduled) return;
    pending.scheduled = true;
    this.options.clock.soon(() => {
      pending.scheduled = false;
      this.flush(shard, pending);
    });
  }

  private seal(pending: Pending): void {
    if (pending.writer.count === 0) return;
    const { random, clock, metrics } = this.options;
    metrics.appendTasks.observe(pending.writer.count);
    const tag = random.uint32();
    const record = pending.writer.finish(tag, clock.now());
    this.waitingBytes += record.length;
    pending.waiting += record.length;
    const { shares, checks, forwards, behind } = pending;
    pending.sealed.push({ record, tag, shares, checks, forwards, behind });
    pending.shares = [];
    pending.checks = [];
    pending.forwards = [];
    pending.behind = [];
  }

  /** `since`: since when the log has not answered. Tasks that came later have waited for it as well. */
  private flush(shard: number, pending: Pending, since = this.options.clock.now()): void {
    if (pending.inFlight) return;
    if (pending.sealed.length === 0) this.seal(pending);
    const next = pending.sealed.shift();
    if (!next) return;
    pending.inFlight = next;
    this.append(shard, pending, next, `t${this.idPrefix}-${this.appended++}`, since, 0);
  }

  private append(
    shard: number,
    pending: Pending,
    sealed: Sealed,
    id: string,
    since: number,
    attempt: number,
  ): void {
    const { log, clock, random, metrics } = this.options;
    log.append(
      shard,
      { subject: 'tasks', bytes: sealed.record, id, settles: sealed.forwards.length > 0 },
      (error, sequence) => {
        if (error) metrics.appendFailures.of(error.code).add();
        const undecided = error?.code === 'unavailable';
        // The clock may have been set back.
        if (undecided && Math.abs(clock.now() - since) < GIVE_UP_MS) {
          const wait = backoff(attempt + 1, backoffFor(error), random.float());
          clock.after(wait, () => this.append(shard, pending, sealed, id, since, attempt + 1));
          return;
        }
        pending.inFlight = undefined;
        this.waitingBytes -= sealed.record.length;
        pending.waiting -= sealed.record.length;
        metrics.appendSeconds.observe((clock.now() - since) / 1000);
        if (!error) metrics.appendBytes.add(sealed.record.length);
        // A repeated append may have stored the record twice, and the second copy would be all duplicates.
        if (!error && attempt === 0 && sealed.checks.length > 0)
          this.reportDuplicates(shard, sequence, sealed);
        if (error) this.refuseAll(shard, sealed, error);
        else for (const { ticket, indexes } of sealed.shares) ticket.done(indexes.length);
        for (const done of sealed.forwards) done(error);
        for (const act of sealed.behind) act();
        this.flush(shard, pending, undecided ? since : undefined);
      },
    );
  }

  /** Delays the tickets of the checked tasks in a stored record until the owner has said which ones are duplicates. */
  private reportDuplicates(shard: number, sequence: number, { tag, checks }: Sealed): void {
    for (const { ticket } of checks) ticket.expectOneMore();
    const indexes = checks.map(({ entry }) => entry);
    this.options.checkDuplicates(shard, { sequence, tag, indexes }, (statuses) => {
      for (const [at, { ticket, index, duplicates }] of checks.entries()) {
        const status = statuses[at] ?? DuplicateStatus.unknown;
        if (status !== DuplicateStatus.unknown)
          duplicates.report(index, status === DuplicateStatus.duplicate);
        ticket.done(1);
      }
    });
  }

  /** Refuses the tasks of a record that was not stored. */
  private refuseAll(shard: number, { record, shares }: Sealed, error: HubError): void {
    const words: number[] = [];
    readTasks(record, new Entry(), new TextCache(2), {
      begin() {},
      entry({ a, b, c, d, kind }, _index, source) {
        if (source >= 0) return;
        // What is known of a schedule may be another one.
        if (kind === Kind.schedule) words.push(0, 0, 0, 0);
        else words.push(a, b, c, d);
      },
    });
    const items = shares.flatMap(({ ticket, indexes }) => indexes.map((index) => ({ ticket, index })));
    this.refuseUnknown(shard, Uint32Array.from(words), items, error);
  }

  /** Refuses tasks, except those that were accepted before. These are only published again because the ack was lost. */
  private refuseUnknown(
    shard: number,
    hashes: Uint32Array,
    items: readonly Item[],
    error: HubError,
    duplicates?: DuplicateReports,
  ): void {
    if (items.length === 0) return;
    this.options.fullness.known(shard, hashes, (unasked, known) => {
      for (const [at, { ticket, index }] of items.entries()) {
        if (known?.[at] === true) {
          duplicates?.report(index, true);
          ticket.done(1);
        } else this.refuse(ticket, index, unasked ?? error);
      }
    });
  }

  /** Calls `act` when the log has answered all appends to the shard that are on their way. */
  private behindAppends(shard: number, act: () => void): void {
    const pending = this.pending[shard];
    const last = pending?.writer.count ? pending : (pending?.sealed.at(-1) ?? pending?.inFlight);
    if (last) last.behind.push(act);
    else act();
  }

  private refuse(ticket: BatchAck, index: number, error: HubError): void {
    const { metrics } = this.options;
    metrics.refused.of(error.code).add();
    if (error.limit !== undefined) metrics.limits.of(error.limit).add();
    ticket.refuse(index, error);
  }
}

/** Checks that a task names nobody outside its namespace. Nothing after this would notice. */
function checkInside(namespace: string, { mailbox, requester }: TaskScan): void {
  if (isIn(namespace, mailbox) && (requester === '' || isIn(namespace, requester))) return;
  throw new HubError('internal', 'the task names somebody of another namespace');
}

/** Older brokers of the cluster would deliver a schedule like any task. */
function tooEarly(): HubError {
  const message =
    'task.repeat: some brokers of the cluster have an earlier version, which can not repeat tasks; update them first';
  return new HubError('precondition', message, { field: 'task.repeat' });
}

function tooLarge(bytes: number, taskBytes: number): HubError {
  return limitReached('limits.taskBytes', `the task has ${bytes} bytes; at most ${taskBytes} are accepted`);
}
