import { checkRepeat } from '../../core/cron.ts';
import { DEFAULT_NAMESPACE, isIn, qualified } from '../../core/namespace.ts';
import { namedPartition } from '../../core/placement/partition-id.ts';
import { parsePartition, withoutPartition } from '../../core/placement/rules.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { OutboxMessage } from '../../core/shard/outbox.ts';
import { Flag, Kind } from '../../core/shard/task-table.ts';
import type { TaskName } from '../../core/task-name.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Done } from '../../std/done.ts';
import { HubError, limitReached, toHubError } from '../../std/errors.ts';
import type { IdKey } from '../../std/hash/id-hash.ts';
import { idKey } from '../../std/hash/id-hash.ts';
import { asBuffer, textOf } from '../../wire/codec/bytes.ts';
import { BusyPolicy } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { TextCache } from '../../wire/codec/text-cache.ts';
import type { Ranges } from '../../wire/native/frames/client-frame.ts';
import { lineageBytes } from '../../wire/native/tasks/task-lineage.ts';
import {
  MAX_DATE_MS,
  rehashed,
  TaskScan,
  withCancelsOwnOnly,
  withId,
  taskHash,
} from '../../wire/native/tasks/task-scan.ts';
import { partitionKey } from '../../wire/native/tasks/task-keys.ts';
import { partitionOfTask } from '../../wire/native/tasks/task-partition.ts';
import { MAX_BATCH_SCHEDULES } from '../../wire/native/tasks/schedule.ts';
import { TaskReader } from '../../wire/native/tasks/task.ts';
import { hasTaskState, sessionWords } from '../../wire/records/entry.ts';
import type { TaskAppenderOptions } from './appender.ts';
import { TaskAppender } from './appender.ts';
import type { BatchItem, DuplicateReports } from './batch-ack.ts';
import { BatchAck } from './batch-ack.ts';
import { isBacklogLimit } from './backlog-limits.ts';
import { fingerprintOf } from './fingerprint.ts';
import { HeldTasks } from './held-tasks.ts';
import type { NamedId } from './id-checks.ts';
import { afterMove, idRefusal } from './id-checks.ts';
import type { NewSchedule, PublishContext } from './publish-context.ts';
import type { ChildStatus, PublishedChild } from './published-child.ts';
import { Room } from './published-child.ts';
import type { ImportedEntry } from './task-importer.ts';
import type { KnownIdsQuery } from './refusals.ts';
import { Refusals } from './refusals.ts';
import { MAX_TASK_WITH_EVENTS_BYTES } from '../owner/base/task-fields.ts';
import type { RecentPartitions } from '../shards/recent-partitions.ts';
import { requesterRefusal } from '../base/confinement.ts';

/** How many bytes a task may grow when its addressee and requester are qualified with their namespace. */
const NAMESPACE_BYTES = 256;

/** How many bytes an imported entry may exceed the task size limit: a result repeats much of its task. */
const IMPORT_EXTRA_BYTES = 64 * 1024;

/** What the ingress needs to know about shards. The values may be slightly stale. */
export interface Capacity {
  /** The error if the log of the shard has no room for tasks, given that `waiting` bytes are being appended. */
  logFull(shard: number, waiting: number): HubError | undefined;
  /** The error if the mailbox has reached a limit. */
  full(shard: number, mailbox: string): HubError | undefined;
  /** The error if the mailbox's dead letters or kept results, or the requester's results, take too much room. */
  unreadFull(mailbox: string, requester: string): HubError | undefined;
  /** The error if the shard has no room for retained tasks. */
  recordsFull(shard: number, mailbox: string): HubError | undefined;
  /** Tasks with known ids need no room. */
  readonly duplicateCheck: KnownIdsQuery;
  /** The error if the broker accepts no tasks at all. */
  closed(): HubError | undefined;
  /** Number of attached agents of the namespace in the shard. For a remote shard, from its owner's last report. */
  recipients(shard: number, namespace: string): number;
  /** Whether {@link recipients} is exact, so that a broadcast may skip the shard if it is 0. */
  isExact(shard: number): boolean;
}

/** Options of {@link Ingress}. */
export interface IngressOptions extends TaskAppenderOptions {
  /** Shared with the owners. */
  readonly textCache: TextCache;
  readonly shardMap: ShardMap;
  /** Learns the partitions of tasks with keys, because a publisher usually reads its task through the same broker. */
  readonly recentPartitions: RecentPartitions;
  readonly capacity: Capacity;
  readonly taskBytes: number;
  readonly batchTasks: number;
  /** Makes an id that the ingress has generated name a suggested partition of the mailbox, if there is one. */
  readonly namePartition: (mailbox: string, id: string) => string;
  /** Adds a sub-task to its tree, whose root's owner sends it to its shard. A cleanup goes to its parent. */
  readonly createChild: (child: PublishedChild, done: Done<ChildStatus>) => void;
}

interface ChildId extends NamedId {
  readonly shard: number;
}

/** What has to be checked about a held task, besides its upload. */
interface PendingChecks {
  readonly schedule: NewSchedule | undefined;
  readonly split: TaskName | undefined;
  readonly child: ChildId | undefined;
  /** Whether it has a chosen id that its shard may not have got yet from another one. */
  readonly awaitsIds: boolean;
}

/** Accepts tasks: validates and authorizes them, finds their shard, checks its capacity, and has them appended. */
export class Ingress {
  /** The number of tasks whose id has named their partition, by shard. The array may have holes. */
  readonly namedTasks: number[] = [];
  private readonly options: IngressOptions;
  private readonly appender: TaskAppender;
  private readonly refusals: Refusals;
  private readonly held = new HeldTasks();
  private readonly key: IdKey;
  private readonly idPrefix: string;
  private assignedIds = 0;
  /** Bytes of the sub-tasks that are being created. */
  private childBytes = 0;
  private readonly childReader = new TaskReader();
  /** For the default namespace. It refuses qualified names, which is why other namespaces have their own scan. */
  private readonly bareScan: TaskScan;
  private qualifiedScan: TaskScan | undefined;
  /** The scan of the current batch, which holds the fields of the current task. */
  private scan: TaskScan;
  /** Number of schedules in the current batch. */
  private schedules = 0;
  /** Caches {@link logFull} for the current batch, by shard. */
  private readonly fullLogs = new ChurnMap<number, HubError | undefined>();
  /** Caches {@link full} for the last mailbox. */
  private last: { mailbox: string; full: HubError | undefined } = { mailbox: '', full: undefined };

  constructor(options: IngressOptions) {
    this.options = options;
    this.key = idKey(options.log.generation);
    this.scan = this.bareScan = new TaskScan(this.key, options.textCache);
    this.idPrefix = options.random.token(6);
    this.refusals = new Refusals(options.metrics, options.capacity.duplicateCheck, options.idChecks);
    this.appender = new TaskAppender(options, this.refusals, this.idPrefix);
  }

  /** Bytes of sealed records, sub-tasks and held tasks that the logs have not acknowledged. */
  get waitingBytes(): number {
    return this.appender.waitingBytes + this.childBytes + this.held.bytes;
  }

  /** Publishes the serialized tasks in `bytes`, and reports the outcome of each to the context's {@link BatchAck}. */
  publish(bytes: Uint8Array, tasks: Ranges, context: PublishContext): void {
    const { batchTasks, capacity } = this.options;
    const { ack } = context;
    this.beginBatch(context);
    const closed = capacity.closed();
    // One error for all surplus tasks, because creating an error is expensive.
    const tooMany =
      tasks.count > batchTasks
        ? limitReached('limits.batchTasks', `a batch has at most ${batchTasks} tasks; split it`)
        : undefined;
    for (let index = 0; index < tasks.count; index++) {
      if (closed?.code === 'unavailable') this.refusals.refuse(ack, index, closed);
      else if (tooMany && index >= batchTasks) this.refusals.refuse(ack, index, tooMany);
      else this.accept(bytes, tasks.start(index), tasks.end(index), index, context, closed);
    }
  }

  /** Counts a task that follows its publisher instead of its shard, see {@link namedTasks}. */
  countNamed(shard: number): void {
    this.namedTasks[shard] = (this.namedTasks[shard] ?? 0) + 1;
  }

  /** Appends messages from the outbox of the shard `source` to the log of `destination`. */
  forward(
    destination: number,
    source: number,
    messages: readonly OutboxMessage[],
    done: (error: HubError | undefined) => void,
  ): void {
    this.appender.addForwarded(destination, source, messages, done);
  }

  /** Appends an entry from another cluster, if there is room. Its outcome goes to item `index` of `ack`. */
  import(imported: ImportedEntry, index: number, ack: BatchAck, duplicates?: DuplicateReports): void {
    const { capacity, shardMap, taskBytes } = this.options;
    const { mailbox, entry } = imported;
    const maxBytes = hasTaskState(entry) ? MAX_TASK_WITH_EVENTS_BYTES : taskBytes;
    if (entry.length > maxBytes + IMPORT_EXTRA_BYTES)
      return this.refusals.refuse(ack, index, tooLarge(entry.length, maxBytes));
    const shard = shardMap.shardOf(mailbox);
    const full =
      capacity.closed() ??
      capacity.logFull(shard, this.appender.waitingBytesOf(shard)) ??
      capacity.full(shard, mailbox);
    if (full) this.refusals.refuse(ack, index, full);
    else this.appender.addImported(shard, imported, index, ack, duplicates);
  }

  /** Like {@link import}, for the ids of ended tasks. */
  importIds(shard: number, imported: ImportedEntry, index: number, ack: BatchAck): void {
    const { capacity, idChecks } = this.options;
    // The answer says whether the shard has room.
    idChecks().check(shard, 0, [], (error, _verdicts) => {
      const full =
        error ??
        capacity.closed() ??
        capacity.logFull(shard, this.appender.waitingBytesOf(shard)) ??
        idChecks().full(shard);
      if (full) this.refusals.refuse(ack, index, full);
      else this.appender.addImported(shard, imported, index, ack);
    });
  }

  private beginBatch({ namespace, origin }: PublishContext): void {
    this.scan =
      namespace === DEFAULT_NAMESPACE
        ? this.bareScan
        : (this.qualifiedScan ??= new TaskScan(this.key, this.options.textCache, true));
    this.schedules = 0;
    this.fullLogs.clear();
    this.last = { mailbox: '', full: undefined };
    const words = sessionWords(origin);
    this.scan.head.originHigh = words.high;
    this.scan.head.originLow = words.low;
  }

  private accept(
    bytes: Uint8Array,
    start: number,
    end: number,
    index: number,
    context: PublishContext,
    closed: HubError | undefined,
  ): void {
    const { scan } = this;
    try {
      this.read(bytes, start, end, context);
      const limit = context.refusal?.(index, Boolean(scan.parent)) ?? closed;
      const schedule = this.restrictedSchedule(bytes, context);
      const split = this.splitSchedule(bytes, context);
      const child = scan.parent && this.hasChosenId(index, context) ? this.childId(bytes) : undefined;
      const awaitsIds = this.awaitsIds(index, context);
      if (
        awaitsIds ||
        scan.payloadRef ||
        schedule ||
        split ||
        child ||
        context.idCheckOf?.(index) ||
        this.held.has(context.origin, scan.mailbox)
      )
        this.hold(
          Buffer.from(bytes.subarray(start, end)),
          { schedule, split, child, awaitsIds },
          index,
          context,
          limit,
        );
      else this.admit(bytes, start, end, index, context, limit);
    } catch (error) {
      this.refusals.refuse(context.ack, index, toHubError(error));
    }
  }

  /** The current task, if it is a schedule whose id another partition could have. */
  private splitSchedule(bytes: Uint8Array, { checkScheduleKey }: PublishContext): TaskName | undefined {
    const { head, mailbox, idStart, idEnd } = this.scan;
    if (head.kind !== Kind.schedule || idEnd === idStart || !checkScheduleKey) return undefined;
    return this.options.shardMap.isSplit(mailbox)
      ? { mailbox, id: textOf(bytes, idStart, idEnd) }
      : undefined;
  }

  /** The current task, if it is a schedule that could replace one that its publisher may not cancel. */
  private restrictedSchedule(bytes: Uint8Array, { restrictions }: PublishContext): NewSchedule | undefined {
    const { head, mailbox, requester, idStart, idEnd } = this.scan;
    if (head.kind !== Kind.schedule || idEnd === idStart || restrictions?.mayManage(mailbox) !== false)
      return undefined;
    return { mailbox, id: textOf(bytes, idStart, idEnd), requester };
  }

  /**
   * Admits the current task, whose bytes these are, when its id, its upload and its `schedule` have been checked, and also those of
   * earlier tasks.
   */
  private hold(
    task: Buffer,
    { schedule, split, child, awaitsIds }: PendingChecks,
    index: number,
    context: PublishContext,
    limit: HubError | undefined,
  ): void {
    const { payloadRef, mailbox, keys } = this.scan;
    const arrivedAt = this.options.clock.now();
    const checked = this.held.hold(context.origin, mailbox, task.length, (refusal) => {
      try {
        const closed = this.options.capacity.closed();
        if (closed?.code === 'unavailable') throw closed;
        this.beginBatch(context);
        this.read(task, 0, task.length, context, arrivedAt);
        // The refusal acts like a limit, because a duplicate is acknowledged even if its upload is gone.
        this.admit(task, 0, task.length, index, context, refusal ?? limit);
      } catch (error) {
        this.refusals.refuse(context.ack, index, toHubError(error));
      }
    });
    const claimPayload = (error: HubError | undefined): void =>
      payloadRef && !error ? context.claimPayload(payloadRef, mailbox, checked) : checked(error);
    const checkKey = (error: HubError | undefined): void =>
      split && !error ? context.checkScheduleKey?.(split, keys, claimPayload) : claimPayload(error);
    const checkSchedule = (error: HubError | undefined): void =>
      schedule && !error ? context.restrictions?.checkScheduleChange(schedule, checkKey) : checkKey(error);
    if (child) return this.checkChildId(child, checkSchedule);
    const checkId = (error: HubError | undefined): void => {
      const check = error ? undefined : context.idCheckOf?.(index);
      if (check) void check().then(checkSchedule);
      else checkSchedule(error);
    };
    if (awaitsIds) afterMove(this.options.idChecks(), this.options.clock, mailbox, checkId);
    else checkId(undefined);
  }

  private awaitsIds(index: number, context: PublishContext): boolean {
    const { head, parent, mailbox } = this.scan;
    if (this.options.shardMap.neverHadRules || head.kind !== Kind.task || parent) return false;
    return this.hasChosenId(index, context) && this.options.idChecks().areMoving(mailbox);
  }

  /** Whether the current task gets a fingerprint. The tree alone decides about an id that a parent has derived. */
  private hasChosenId(index: number, { isChosen }: PublishContext): boolean {
    if (!isChosen?.(index)) return false;
    const { parent, idStart, idEnd } = this.scan;
    const isDerived = parent !== undefined && Boolean(parent.privateId || parent.hasKey || parent.cleanupOn);
    return idEnd > idStart && !isDerived && this.options.idChecks().isSupported;
  }

  /** The id of the current sub-task in its partition. */
  private childId(bytes: Uint8Array): ChildId {
    const { scan, key } = this;
    const { shardMap } = this.options;
    const name = { mailbox: scan.mailbox, id: textOf(bytes, scan.idStart, scan.idEnd) };
    const partition = partitionOfTask(shardMap, key, { ...name, keys: scan.keys });
    const hash = taskHash(key, partition, name.id);
    return {
      ...name,
      hash,
      fingerprint: fingerprintOf(scan, bytes),
      wantsResult: this.wantsResult,
      shard: shardMap.shardOf(partition),
    };
  }

  /** Checks the id of a sub-task before its tree has it. After a refusal, the sub-task is only looked up there. */
  private checkChildId(child: ChildId, checked: (error: HubError | undefined) => void): void {
    const { idChecks, clock } = this.options;
    idChecks().check(child.shard, 0, [child], (error, verdicts) =>
      // The release of a held task must not interrupt its batch.
      clock.soon(() => checked(idRefusal(child, verdicts?.[0], error))),
    );
  }

  /** Routes the current task, with the fields that the broker adds: a missing id, and the limit of its busy policy. */
  private admit(
    bytes: Uint8Array,
    start: number,
    end: number,
    index: number,
    context: PublishContext,
    limit: HubError | undefined,
  ): void {
    const { scan } = this;
    const { ifBusy } = scan.keys;
    const cancels = ifBusy === BusyPolicy.REPLACE || ifBusy === BusyPolicy.INTERRUPT;
    let task =
      cancels && context.restrictions?.mayManage(scan.mailbox) === false
        ? withCancelsOwnOnly(bytes, start, end)
        : undefined;
    const id = scan.idEnd === scan.idStart ? this.assignId() : undefined;
    if (id !== undefined) {
      task = task ? withId(task, 0, task.length, id) : withId(bytes, start, end, id);
      context.assigned(index, id);
    } else if (this.hasChosenId(index, context))
      scan.head.fingerprint = fingerprintOf(scan, bytes, context.content);
    if (this.options.shardMap.isSplit(scan.mailbox))
      this.readdress(id ?? textOf(asBuffer(bytes), scan.idStart, scan.idEnd), end - start, context);
    else if (scan.head.kind !== Kind.broadcast) context.traffic?.record(this.shard);
    const chosen = scan.head.fingerprint === 0 ? undefined : this.chosenId(bytes);
    if (task) this.route(task, 0, task.length, index, chosen, context, limit);
    else this.route(bytes, start, end, index, chosen, context, limit);
  }

  private chosenId(bytes: Uint8Array): NamedId {
    const { head, mailbox, idStart, idEnd } = this.scan;
    const name = { mailbox: withoutPartition(mailbox), id: textOf(bytes, idStart, idEnd) };
    return { ...name, hash: head.hash.slice(), fingerprint: head.fingerprint, wantsResult: this.wantsResult };
  }

  private get wantsResult(): boolean {
    return (this.scan.head.flags & Flag.wantsResult) !== 0;
  }

  /** Reads a task into {@link scan}. Throws if it is invalid, or if the publisher may not publish it. */
  private read(
    bytes: Uint8Array,
    start: number,
    end: number,
    context: PublishContext,
    arrivedAt?: number,
  ): void {
    const { scan } = this;
    const { taskBytes, clock } = this.options;
    const { namespace } = context;
    const excess = end - start - (namespace === DEFAULT_NAMESPACE ? taskBytes : taskBytes + NAMESPACE_BYTES);
    // The API has added the lineage of a rerun or a webhook.
    if (excess > 0 && excess > lineageBytes(bytes.subarray(start, end)))
      throw tooLarge(end - start, taskBytes);
    scan.read(bytes, start, end);
    if (scan.head.kind === Kind.schedule) scan.head.notBefore = this.firstDueTime();
    else if (scan.delay > 0 || scan.ttl > 0) {
      const now = arrivedAt ?? clock.now();
      if (scan.delay > 0) scan.head.notBefore = Math.min(MAX_DATE_MS, now + scan.delay);
      if (scan.ttl > 0) scan.head.deadline = Math.min(MAX_DATE_MS, now + scan.ttl);
    }
    if (namespace !== DEFAULT_NAMESPACE) checkNamespace(namespace, scan);
    const refusal = context.guard(scan.mailbox, scan.type, scan.requester);
    if (refusal) throw refusal;
    if (scan.parent) context.requireParent(qualified(namespace, scan.parent.mailbox));
    if (scan.requester !== '' && context.reads?.(scan.requester) === false) scan.head.flags |= Flag.shared;
  }

  /** Validates the current task as a schedule, and returns its first due time. */
  private firstDueTime(): number {
    if (++this.schedules > MAX_BATCH_SCHEDULES) {
      const message = `a batch has at most ${MAX_BATCH_SCHEDULES} schedules; publish this one again`;
      throw limitReached('maxBatchSchedules', message, 100);
    }
    return checkRepeat(this.scan.repeat, this.options.clock.now(), 'task.repeat');
  }

  /** Generates an id for the current task, and sets its hash. */
  private assignId(): string {
    const { head, mailbox } = this.scan;
    const plain = `${this.idPrefix}-${(this.assignedIds++).toString(36)}`;
    const id = this.isFreeToChoose ? this.options.namePartition(mailbox, plain) : plain;
    taskHash(this.key, mailbox, id, head.hash);
    return id;
  }

  /** Appends the current task to its shard. With a `limit`, or without room, only a known task is acknowledged. */
  private route(
    bytes: Uint8Array,
    start: number,
    end: number,
    index: number,
    chosen: NamedId | undefined,
    context: PublishContext,
    limit: HubError | undefined,
  ): void {
    const { scan } = this;
    if (scan.head.kind === Kind.broadcast)
      return this.broadcast(bytes, start, end, index, chosen, context, limit);
    const { shard } = this;
    const full =
      this.confinementRefusal(shard) ??
      this.unreadFull(limit) ??
      limit ??
      this.full(shard, scan.mailbox) ??
      this.recordsFull(shard) ??
      this.idsFull(shard);
    if (!full && (scan.head.flags & (Flag.wantsResult | Flag.shared)) === Flag.wantsResult)
      context.awaitsResult?.(scan.requester, shard);
    // A republished schedule may have changed, so don't acknowledge it as a duplicate.
    if (full && scan.head.kind === Kind.schedule) throw full;
    const duplicates = context.duplicates?.isChecked(index) ? context.duplicates : undefined;
    if (scan.parent)
      return this.addChild(shard, bytes.subarray(start, end), { ack: context.ack, index }, full, duplicates);
    if (!full)
      return this.appender.addTask(shard, scan, bytes, start, end, index, context.ack, duplicates, chosen);
    const hash = Uint32Array.from(scan.head.hash);
    const items = [{ ack: context.ack, index, chosen }];
    // An earlier copy of the task may still be in flight.
    this.appender.afterPending(shard, () =>
      this.refusals.refuseUnknown(shard, hash, items, full, duplicates),
    );
  }

  /** Passes the current task, whose bytes these are, to its tree. */
  private addChild(
    shard: number,
    bytes: Uint8Array,
    { ack, index }: BatchItem,
    full: HubError | undefined,
    duplicates: DuplicateReports | undefined,
  ): void {
    const { head, mailbox } = this.scan;
    // The scan and the bytes are reused.
    const task = Buffer.from(bytes);
    const child = {
      task,
      fields: this.childReader.read(task, 0, task.length),
      head: { ...head, hash: head.hash.slice() },
      partition: mailbox,
      shard,
      room: !full ? Room.enough : isBacklogLimit(full) ? Room.overdraft : Room.none,
    };
    const { length } = bytes;
    this.childBytes += length;
    this.options.createChild(child, (error, status) => {
      this.childBytes -= length;
      if (error || status === 'unknown') return this.refusals.refuse(ack, index, error ?? full!);
      duplicates?.report(index, status === 'duplicate');
      ack.done(1);
    });
  }

  /** Readdresses the current task, whose capability is split, to its partition. */
  private readdress(id: string, taskBytes: number, { traffic, suggestions }: PublishContext): void {
    const { scan, isFreeToChoose } = this;
    const { mailbox, keys, head } = scan;
    scan.mailbox = partitionOfTask(this.options.shardMap, this.key, { mailbox, id, keys });
    head.hash[0] = rehashed(head.hash[0]!, mailbox, scan.mailbox);
    suggestions?.record(mailbox, taskBytes);
    traffic?.recordSplit();
    if (partitionKey(keys) !== '')
      this.options.recentPartitions.set({ mailbox, id }, parsePartition(scan.mailbox)?.number);
    if (isFreeToChoose && namedPartition(id) !== undefined) this.countNamed(this.shard);
  }

  /** Whether the current task should follow a suggestion. A key decides by itself, and the id of a sub-task is derived. */
  private get isFreeToChoose(): boolean {
    return partitionKey(this.scan.keys) === '' && !this.scan.parent;
  }

  /** The shard of the current task. A partition has no hash in the scan, but then the map is not plain and needs none. */
  private get shard(): number {
    return this.options.shardMap.shardOfHash(this.scan.mailbox, this.scan.mailboxHash);
  }

  /** Like {@link route}, for every shard that may have recipients. */
  private broadcast(
    bytes: Uint8Array,
    start: number,
    end: number,
    index: number,
    chosen: NamedId | undefined,
    context: PublishContext,
    limit: HubError | undefined,
  ): void {
    const { scan, appender, refusals } = this;
    const { capacity, log } = this.options;
    const shards: number[] = [];
    let count = 0;
    for (let shard = 0; shard < log.shards; shard++) {
      const recipients = capacity.recipients(shard, context.namespace);
      // Every shard learns a chosen id, or one could deliver a broadcast that the others refuse.
      if (chosen || recipients > 0 || !capacity.isExact(shard)) shards.push(shard);
      count += recipients;
    }
    const full = shards.reduce(
      (error, shard) => error ?? this.logFull(shard) ?? this.recordsFull(shard) ?? this.idsFull(shard),
      limit,
    );
    if (full && shards.length === 0) throw full;
    if (!full) context.recipients(index, count);
    const all = new BatchAck(shards.length, ({ refused: [first] }) => {
      if (first) return context.ack.refuse(index, first.error);
      if (full) context.recipients(index, count);
      context.ack.done(1);
    });
    if (full) {
      const hash = Uint32Array.from(scan.head.hash);
      for (const shard of shards)
        appender.afterPending(shard, () =>
          refusals.refuseUnknownBroadcast(shard, hash, { ack: all, index: 0, chosen }, full),
        );
    } else
      for (const shard of shards) appender.addTask(shard, scan, bytes, start, end, 0, all, undefined, chosen);
  }

  /** Checks the capacity once for consecutive tasks to the same mailbox, because it does not change within a batch. */
  private full(shard: number, mailbox: string): HubError | undefined {
    if (mailbox !== this.last.mailbox)
      this.last = { mailbox, full: this.logFull(shard) ?? this.options.capacity.full(shard, mailbox) };
    return this.last.full;
  }

  private confinementRefusal(shard: number): HubError | undefined {
    return this.wantsResult ? requesterRefusal(this.options.shardMap, shard, this.scan.requester) : undefined;
  }

  /** Takes the place of another limit on the backlog, because it names the cause. */
  private unreadFull(limit: HubError | undefined): HubError | undefined {
    if (limit && !isBacklogLimit(limit)) return undefined;
    const { mailbox, requester } = this.scan;
    return this.options.capacity.unreadFull(mailbox, this.wantsResult ? requester : '');
  }

  private recordsFull(shard: number): HubError | undefined {
    return this.scan.retain ? this.options.capacity.recordsFull(shard, this.scan.mailbox) : undefined;
  }

  private idsFull(shard: number): HubError | undefined {
    const { fingerprint, kind } = this.scan.head;
    return fingerprint === 0 || kind === Kind.schedule ? undefined : this.options.idChecks().full(shard);
  }

  /** Checks the capacity of a log once per batch, so that all tasks of the batch are treated alike. */
  private logFull(shard: number): HubError | undefined {
    const { fullLogs } = this;
    if (fullLogs.has(shard)) return fullLogs.get(shard);
    const error = this.options.capacity.logFull(shard, this.appender.waitingBytesOf(shard));
    fullLogs.set(shard, error);
    return error;
  }
}

/** Checks that all names in a task are in its namespace. No later step would notice a violation. */
function checkNamespace(namespace: string, { mailbox, requester }: TaskScan): void {
  if (isIn(namespace, mailbox) && (requester === '' || isIn(namespace, requester))) return;
  throw new HubError('internal', 'the task names an agent of another namespace');
}

function tooLarge(bytes: number, taskBytes: number): HubError {
  return limitReached('limits.taskBytes', `the task has ${bytes} bytes; at most ${taskBytes} are accepted`);
}
