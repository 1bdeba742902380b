import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { IdKey } from '../../../std/hash/id-hash.ts';
import { broadcastMailboxFor } from '../../../core/namespace.ts';
import { parsePartition } from '../../../core/placement/rules.ts';
import { capabilityMailbox, sourceMailbox } from '../../../core/mailbox-name.ts';
import { movingKeyHash } from '../../../core/shard/moving-keys.ts';
import type { SerialKeys } from '../../../core/shard/serial-keys.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, Kind, NONE, State } from '../../../core/shard/task-table.ts';
import { scheduleOf } from '../../../core/cron.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import { entryHash, entryKind } from '../../../wire/records/entry.ts';
import { rehashed } from '../../../wire/native/tasks/task-scan.ts';
import { partitionOfTask } from '../../../wire/native/tasks/task-partition.ts';
import { NO_BYTES } from '../../../wire/native/frames/delivery.ts';
import { asFailedResult } from '../../../wire/records/offloaded.ts';
import { movedEntry } from '../../../wire/records/moved-entry.ts';
import type { Done } from '../../../std/done.ts';
import type { HubError } from '../../../std/errors.ts';
import type { TaskContents, WholeTask } from '../offload/task-contents.ts';
import { damageMessage } from '../offload/task-contents.ts';
import type { AwaitedResults } from './awaited-results.ts';
import type { Transitions } from './transitions.ts';
import type { KeyScheduler } from '../queues/key-scheduler.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxRelay } from '../log/outbox-relay.ts';
import type { CleanupWriter } from '../streams/cleanup-writer.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { TreeWriter } from '../trees/tree-writer.ts';
import { addresseeOf, entryOf, fieldsOf, keysOf, placementOf } from '../base/task-fields.ts';
import { runKeyOf, serialKeyOf } from '../base/serial-key.ts';
import { PendingTransition, type Uncommitted } from '../log/uncommitted.ts';
import { decodeExtensions, encodeExtensions, snapshotOf } from '../../../wire/records/task-snapshot.ts';

/** Time between two steps, in milliseconds. */
const STEP_MS = 5;
/** The pause after a failed read, in milliseconds. */
const RETRY_MS = 250;
/** The most work that one step does before it yields. */
const MAX_SCANNED = 5000;
const MAX_MOVED = 500;
const MAX_MOVED_BYTES = 256 * 1024;
/** Migration pauses while the outbox holds more messages or bytes than this. */
const MAX_OUTBOX_SIZE = 4000;
const MAX_OUTBOX_BYTES = 2 * 1024 * 1024;
/** With more tasks to check, {@link Migrator.movingKeys} checks one per key. With more keys, it names whole mailboxes. */
const MAX_MOVING_KEYS = 10_000;

const CAPABILITY = capabilityMailbox('');

/** Options of {@link Migrator}. */
export interface MigratorOptions {
  readonly shard: number;
  readonly idKey: IdKey;
  readonly state: ShardState;
  readonly shardMap: ShardMap;
  readonly clock: Clock;
  readonly uncommitted: Uncommitted;
  readonly transitions: Transitions;
  readonly events: EventWriter;
  readonly cleanups: CleanupWriter;
  readonly trees: TreeWriter;
  readonly contents: TaskContents;
  readonly logWriter: LogWriter;
  readonly outboxRelay: OutboxRelay;
  readonly keyScheduler: KeyScheduler;
  readonly serialKeys: SerialKeys;
  readonly awaitedResults: AwaitedResults;
}

/** The orders of tasks that may have to move, and how many of them have been checked. */
interface Candidates {
  orders: number[];
  position: number;
}

/**
 * Migrates tasks, results and dead letters to the shards that the placement rules assign to their mailboxes, in order
 * of acceptance. A leased task stays until it is requeued. So do the later tasks of its serial key.
 *
 * A direct result that its session does not take migrates too, even within this shard, and becomes an ordinary result.
 */
export class Migrator {
  private readonly options: MigratorOptions;
  /** Everything but direct results. */
  private readonly waiting: Candidates = { orders: [], position: 0 };
  /** Direct results, which must not wait behind tasks for a shard that refuses its messages. */
  private readonly results: Candidates = { orders: [], position: 0 };
  /** Orders of tasks that wait for {@link reconsider}. */
  private deferred: number[] = [];
  private timer: Timer | undefined;
  private closed = false;
  private isLoading = false;

  constructor(options: MigratorOptions) {
    this.options = options;
  }

  /** Whether direct results are about to enter the outbox. */
  get hasResultsToMove(): boolean {
    return this.directResultsAmong(this.uncheckedResults()).length > 0;
  }

  /** Whether tasks are still to be checked, or have left and may not be in the log of their new shard yet. */
  get isBusy(): boolean {
    const { state, uncommitted } = this.options;
    return (
      this.timer !== undefined ||
      this.isLoading ||
      uncommitted.transition.includes(PendingTransition.migrating) ||
      state.outbox.has(({ entry }) => entryKind(entry, 0) === Kind.moved)
    );
  }

  /** Scans all tasks. Call after a takeover and when the rules change. */
  scanAll(): void {
    const { state, shardMap, awaitedResults } = this.options;
    const { neverHadRules } = shardMap;
    if (neverHadRules && state.resultBytes === 0) return;
    const { tasks } = state;
    const [results, others]: [number[], number[]] = [[], []];
    for (const slot of tasks.slots()) {
      if (state.isDirect(slot)) results.push(tasks.order[slot]!);
      else if (!neverHadRules) others.push(tasks.order[slot]!);
    }
    awaitedResults.clear();
    restart(this.results, [...Float64Array.from(results).sort()]);
    restart(this.waiting, [...Float64Array.from(others).sort()]);
    this.scheduleStep();
  }

  /** Checks a task that has arrived, been requeued or been dead-lettered. */
  consider(slot: number): void {
    const { state, shardMap, awaitedResults } = this.options;
    const isDirect = state.isDirect(slot);
    if (isDirect ? awaitedResults.keeps(slot) : shardMap.neverHadRules || !this.destination(slot)) return;
    (isDirect ? this.results : this.waiting).orders.push(state.tasks.order[slot]!);
    this.scheduleStep();
  }

  /**
   * Call when a task was migrated here. If this broker's rules place it elsewhere, one of the two brokers has outdated
   * rules, so the task stays until {@link reconsider}.
   */
  movedHere(slot: number): void {
    this.deferred.push(this.options.state.tasks.order[slot]!);
  }

  /** Checks the tasks that were migrated here, and those that had to wait. */
  reconsider(): void {
    if (this.deferred.length === 0) return;
    this.waiting.orders = this.waiting.orders.concat(this.deferred);
    this.deferred = [];
    this.scheduleStep();
  }

  /** Checks the tasks with these orders. Those with a lease are checked when they are requeued. */
  recheck(orders: readonly number[]): void {
    for (const order of orders) {
      const slot = this.options.state.at(order);
      if (slot !== NONE && this.isFree(slot)) this.consider(slot);
    }
  }

  /** The slots of the tasks that belong elsewhere, and are leased or wait for another task. */
  heldBack(): number[] {
    return this.deferred
      .map((order) => this.options.state.at(order))
      .filter((slot) => this.isMisplaced(slot));
  }

  /** The slots of all direct results without a lease. The list may include leased results, and a slot may occur twice. */
  directResults(): number[] {
    return this.directResultsAmong([...this.options.awaitedResults.orders, ...this.uncheckedResults()]);
  }

  /** Whether the rules place the task in another shard or partition. */
  isMisplaced(slot: number): boolean {
    return slot !== NONE && this.destination(slot) !== undefined;
  }

  private directResultsAmong(orders: readonly number[]): number[] {
    const { state } = this.options;
    return orders.map((order) => state.at(order)).filter((slot) => slot !== NONE && state.isDirect(slot));
  }

  /** The orders of the direct results that are still to be checked, including one that is being loaded. */
  private uncheckedResults(): number[] {
    const { orders, position } = this.results;
    return orders.slice(this.isLoading ? Math.max(0, position - 1) : position);
  }

  /** The serial keys and the runs of schedules that have yet to migrate, as `movingKeyHash` values. */
  movingKeys(): number[] {
    const { state, serialKeys } = this.options;
    const { orders, position } = this.waiting;
    // The task before the position may be loading.
    const from = Math.max(0, position - 1);
    const slots =
      orders.length - from + this.deferred.length > MAX_MOVING_KEYS
        ? serialKeys.holders()
        : [...orders.slice(from), ...this.deferred].map((order) => state.at(order));
    const hashes = new Set<number>();
    for (const slot of slots) {
      if (!this.isMisplaced(slot)) continue;
      if (state.tasks.kind[slot] !== Kind.task || state.tasks.state[slot] === State.dead) continue;
      const [mailbox, { id }, serialKey] = [
        addresseeOf(state, slot),
        fieldsOf(state, slot),
        serialKeyOf(state, slot),
      ];
      if (serialKey !== '') hashes.add(movingKeyHash(mailbox, serialKey));
      if (scheduleOf(id) !== id)
        hashes.add(movingKeyHash(mailbox, id)).add(movingKeyHash(mailbox, runKeyOf(scheduleOf(id))));
      if (hashes.size > MAX_MOVING_KEYS) return this.movingMailboxes();
    }
    return [...hashes];
  }

  /** The shards for which the outbox has migrating tasks or ids. */
  destinations(): number[] {
    const { outbox } = this.options.state;
    const shards = Array.from({ length: outbox.shards }, (_, shard) => shard);
    return shards.filter((shard) =>
      outbox
        .pending(shard)
        .some(({ entry }) => [Kind.moved, Kind.ids].some((kind) => kind === entryKind(entry, 0))),
    );
  }

  close(): void {
    this.closed = true;
    this.timer?.cancel();
  }

  /** Schedules the next step, unless a step is scheduled or a task is being loaded. */
  scheduleStep(ms = STEP_MS): void {
    if (this.closed || this.isLoading) return;
    this.timer ??= this.options.clock.after(ms, () => {
      this.timer = undefined;
      this.step();
    });
  }

  private step(): void {
    const { state, logWriter, outboxRelay, awaitedResults } = this.options;
    let scanned = 0;
    let moved = 0;
    let bytes = 0;
    awaitedResults.beforeStep();
    if (outboxRelay.drainingBytes + logWriter.sealedBytes > MAX_OUTBOX_BYTES) return this.scheduleStep();
    const isOutboxFull =
      state.outbox.size > MAX_OUTBOX_SIZE || state.outbox.bytes + logWriter.sealedBytes > MAX_OUTBOX_BYTES;
    for (const candidates of [this.results, this.waiting]) {
      while (candidates.position < candidates.orders.length) {
        if (scanned++ >= MAX_SCANNED || moved >= MAX_MOVED || bytes >= MAX_MOVED_BYTES)
          return this.scheduleStep();
        const slot = state.at(candidates.orders[candidates.position]!);
        if (isOutboxFull && candidates === this.waiting && slot !== NONE) return this.scheduleStep();
        candidates.position++;
        if (slot === NONE || !this.mayMove(slot)) continue;
        if (state.offloadedOf(slot)) return this.loadAndMove(slot, candidates);
        moved++;
        bytes += state.bytesOf(slot);
        this.move(slot, { entry: entryOf(state, slot), extensions: snapshotOf(state, slot).extensions });
      }
      restart(candidates, []);
    }
  }

  /** Whether the task belongs elsewhere, and can move now. Defers it if it can't. */
  private mayMove(slot: number): boolean {
    const { state, events, cleanups, trees, keyScheduler, awaitedResults } = this.options;
    if (state.isDirect(slot)) return this.isFree(slot) && !awaitedResults.keeps(slot);
    if (!this.destination(slot)) return false;
    const mustWait =
      !this.isFree(slot) ||
      this.hasPendingRecord(slot) ||
      events.hasPending(slot) ||
      events.hasPendingRerun(slot) ||
      cleanups.hasPending(slot) ||
      trees.hasPendingChanges(slot) ||
      keyScheduler.isBehindAnother(slot);
    if (mustWait) this.deferred.push(state.tasks.order[slot]!);
    return !mustWait;
  }

  /** The mailboxes that may have tasks to migrate, as `movingKeyHash` values. */
  private movingMailboxes(): number[] {
    const { state, shardMap, shard } = this.options;
    const mayMove = (name: string): boolean =>
      shardMap.shardOf(name) !== shard ||
      shardMap.partitions(name).length > 1 ||
      parsePartition(name) !== undefined;
    const names = Iterator.from(state.mailboxes.entries()).map(([name]) => name);
    return names
      .filter(mayMove)
      .take(MAX_MOVING_KEYS)
      .map((name) => movingKeyHash(name))
      .toArray();
  }

  /** Packs belong to their shard, so an offloaded task is read first. Later tasks wait for it, to keep their order. */
  private loadAndMove(slot: number, candidates: Candidates): void {
    const { state, contents, clock } = this.options;
    const [order, kind] = [state.tasks.order[slot]!, state.tasks.kind[slot]];
    const encodedState = (): Uint8Array => snapshotOf(state, slot).extensions ?? NO_BYTES;
    const before = encodedState();
    const loaded: Done<WholeTask> = (error, whole) => {
      this.isLoading = false;
      if (this.closed) return;
      const isSame =
        state.tasks.holds(slot, order) &&
        state.tasks.kind[slot] === kind &&
        Buffer.compare(before, encodedState()) === 0;
      if (!isSame || (error && error.code !== 'corrupt')) {
        candidates.orders.splice(candidates.position, 0, order);
        return this.scheduleStep(error ? RETRY_MS : STEP_MS);
      }
      if (this.mayMove(slot)) {
        if (error) this.abandon(slot, error);
        else this.move(slot, whole);
      }
      this.step();
    };
    this.isLoading = true;
    contents.load(slot, (...outcome) => clock.soon(() => loaded(...outcome)));
  }

  /** A damaged result moves as a failure. A damaged task becomes a dead letter, and stays in this shard. */
  private abandon(slot: number, error: HubError): void {
    const { state, transitions, clock } = this.options;
    if (state.tasks.kind[slot] === Kind.result) {
      const entry = asFailedResult(entryOf(state, slot), damageMessage('result', error));
      this.move(slot, { entry, extensions: undefined });
    } else if (state.tasks.state[slot] !== State.dead)
      transitions.deadLetter(slot, 'unreadable', damageMessage('task', error), clock.now());
  }

  /** Whether the task is not leased and has no pending transition. */
  private isFree(slot: number): boolean {
    const { state, uncommitted } = this.options;
    return (
      state.tasks.state[slot] !== State.leased && uncommitted.transition[slot] === PendingTransition.none
    );
  }

  /**
   * Whether the slot has a dead letter whose record is not stored yet. After a replay in another shard, that record could
   * replace the one of the next end.
   */
  private hasPendingRecord(slot: number): boolean {
    const { state } = this.options;
    if (state.records.bytes === 0 || state.tasks.state[slot] !== State.dead || state.isKept(slot))
      return false;
    return state.records.get(addresseeOf(state, slot), fieldsOf(state, slot).id) !== undefined;
  }

  /** Where the task should be, if not here. */
  private destination(slot: number): { readonly mailbox: string; readonly shard: number } | undefined {
    const { state, shardMap, shard: here, idKey } = this.options;
    const { tasks, mailboxes } = state;
    if (tasks.kind[slot] === Kind.broadcast || tasks.kind[slot] === Kind.treeMessage) return undefined;
    const name = mailboxes.name(tasks.mailbox[slot]!);
    let mailbox = sourceMailbox(name);
    const prefix = name.slice(0, -mailbox.length);
    if (mailbox.startsWith(CAPABILITY)) {
      const part = parsePartition(mailbox);
      if (part || shardMap.partitions(mailbox).length > 1) {
        const { id, to } = fieldsOf(state, slot);
        // The mailbox is a partition, unless the publisher addressed that name itself.
        const named = part && to === part.base ? part.base : mailbox;
        // A run stays in the partition of its schedule, which has to see when the run ends.
        const task = {
          mailbox: named,
          id: scheduleOf(id),
          keys: keysOf(state, slot),
          placement: placementOf(state, slot),
        };
        mailbox = partitionOfTask(shardMap, idKey, task);
      }
    }
    mailbox = prefix + mailbox;
    const shard = shardMap.shardOf(mailbox);
    return shard === here && mailbox === name && !state.isDirect(slot) ? undefined : { mailbox, shard };
  }

  private move(slot: number, { entry, extensions }: WholeTask): void {
    const { state, transitions, clock } = this.options;
    const { tasks, mailboxes, types } = state;
    const { mailbox, shard } = this.destination(slot)!;
    const hash = entryHash(entry, 0);
    // The id hash of a dead letter or a kept result is that of the task.
    const name = sourceMailbox(mailboxes.name(tasks.mailbox[slot]!));
    const from = tasks.flags[slot]! & Flag.once ? broadcastMailboxFor(name) : name;
    if (tasks.kind[slot] !== Kind.result || tasks.state[slot] === State.dead)
      hash[0] = rehashed(hash[0]!, from, sourceMailbox(mailbox));
    const isMarked = tasks.flags[slot]! & Flag.serial && tasks.kind[slot] === Kind.task;
    const snapshot = snapshotOf(state, slot);
    const task = {
      kind: tasks.kind[slot]!,
      priority: tasks.priority[slot]!,
      ...snapshot,
      flags: state.isDirect(slot) ? snapshot.flags & ~Flag.direct : snapshot.flags,
      extensions: isMarked ? withMigratedFlag(extensions) : extensions,
    };
    const message = {
      destination: shard,
      mailbox,
      type: types.text(tasks.type[slot]!),
      entry: movedEntry(task, hash, entry),
    };
    transitions.migrate(slot, Outcome.moved, message, clock.now());
  }
}

function restart(candidates: Candidates, orders: number[]): void {
  candidates.orders = orders;
  candidates.position = 0;
}

function withMigratedFlag(encoded: Uint8Array | undefined): Uint8Array {
  const extensions = encoded ? decodeExtensions(encoded) : {};
  return encodeExtensions({ ...extensions, serialFlags: (extensions.serialFlags ?? 0) | Flag.migrated });
}
