import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { isBroadcast } from '../../../core/namespace.ts';
import { parsePartition } from '../../../core/placement/rules.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import { CHOSEN_ID_MS } from '../../../core/shard/chosen-ids.ts';
import type { IdHome } from '../../../core/shard/id-homes.ts';
import { CHOSEN_IDS_KEY, movingKeyHash } from '../../../core/shard/moving-keys.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import { entryKind } from '../../../wire/records/entry.ts';
import { byPartition, idGroupEntry } from '../../../wire/records/id-group.ts';
import { groupIds, hasChosenId } from '../base/id-groups.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';

/** Time between two steps, in milliseconds, and the most ids that one step checks. */
const STEP_MS = 5;
const STEP_IDS = 5000;
/** It pauses while the outbox holds more bytes than this. That is more than migrating tasks take, so ids go first. */
const MAX_OUTBOX_BYTES = 3 * 1024 * 1024;
/** The most mailboxes that {@link IdMover.movingKeys} names. */
const MAX_MAILBOXES = 10_000;

/** Options of {@link IdMover}. */
export interface IdMoverOptions {
  readonly shard: number;
  readonly state: ShardState;
  readonly shardMap: ShardMap;
  readonly clock: Clock;
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
}

/**
 * Copies chosen ids to the shards that get their repeats under the placement rules: those of tasks that have ended
 * recently, and of tasks that are still here. A second copy changes nothing, so no record notes what has been sent.
 */
export class IdMover {
  private readonly options: IdMoverOptions;
  /** The entries in `Dedup` that are to be checked. */
  private entries: number[] = [];
  private isScanning = false;
  /** When the ids of live tasks must be sent again, before they expire in the other shard. On the monotonic clock. */
  private renewAt = Infinity;
  private timer: Timer | undefined;
  private closed = false;

  constructor(options: IdMoverOptions) {
    this.options = options;
  }

  /** Checks all ids. Call after a takeover and when the rules change. */
  scanAll(): void {
    const { state, shardMap, clock } = this.options;
    if (shardMap.neverHadRules) return;
    this.entries = state.dedup.recentChosen(clock.now());
    this.addLive();
    this.isScanning = this.entries.length > 0;
  }

  /** Call before a task leaves its slot. */
  removing(slot: number): void {
    const { state, shardMap } = this.options;
    if (!shardMap.neverHadRules && hasChosenId(state, slot)) this.consider(state.tasks.entry[slot]!);
  }

  /** Checks an id that has ended or arrived. */
  consider(entry: number): void {
    if (this.options.shardMap.neverHadRules) return;
    this.entries.push(entry);
    this.scheduleStep();
  }

  housekeep(): void {
    if (this.options.clock.elapsed() >= this.renewAt) this.addLive();
  }

  /** The mailboxes whose ids may not be in the log of their new shard yet, as `movingKeyHash` values. */
  movingKeys(): number[] {
    const { state, shardMap, shard } = this.options;
    const held = this.isScanning
      ? [
          ...state.dedup.homes.all().map(({ mailbox }) => mailbox),
          ...Array.from(state.mailboxes.entries(), ([name]) => sourceMailbox(name)),
        ]
      : [];
    const names = held.filter(
      (name) => shardMap.shardOf(name) !== shard || shardMap.isSplit(name) || parsePartition(name),
    );
    for (let destination = 0; destination < state.outbox.shards; destination++)
      for (const { mailbox, entry } of state.outbox.pending(destination))
        if (entryKind(entry, 0) === Kind.ids) names.push(mailbox);
    return [...new Set(names.map((name) => movingKeyHash(name, CHOSEN_IDS_KEY)))].slice(0, MAX_MAILBOXES);
  }

  close(): void {
    this.closed = true;
    this.timer?.cancel();
  }

  private addLive(): void {
    const { state } = this.options;
    this.renewAt = Infinity;
    for (const slot of state.tasks.slots())
      if (hasChosenId(state, slot)) this.entries.push(state.tasks.entry[slot]!);
    this.scheduleStep();
  }

  private scheduleStep(): void {
    if (this.closed || this.entries.length === 0) return;
    this.timer ??= this.options.clock.after(STEP_MS, () => {
      this.timer = undefined;
      this.step();
      this.scheduleStep();
    });
  }

  private step(): void {
    const { state, shardMap, clock, logWriter, outbox } = this.options;
    if (state.outbox.bytes + logWriter.sealedBytes > MAX_OUTBOX_BYTES) return;
    const entries = this.entries.splice(-STEP_IDS);
    if (this.entries.length < STEP_IDS && this.isScanning) {
      for (const entry of this.entries.splice(0)) entries.push(entry);
      this.isScanning = false;
    }
    for (const group of groupIds(state, entries, (home, word) => this.mayBelongElsewhere(home, word))) {
      if (group.ids.some(({ outcome }) => outcome === Outcome.moved))
        this.renewAt = Math.min(this.renewAt, clock.elapsed() + CHOSEN_ID_MS / 2);
      for (const [mailbox, part] of byPartition(shardMap, group)) {
        const destination = shardMap.shardOf(mailbox);
        outbox.send({ destination, mailbox, type: '', entry: idGroupEntry(part) }, clock.now());
        logWriter.touch();
      }
    }
  }

  /** Every shard gets a broadcast, and its id must not overtake it. A restored id may belong in all partitions. */
  private mayBelongElsewhere({ mailbox, to, generation }: IdHome, word: number): boolean {
    const { shardMap, shard } = this.options;
    if (isBroadcast(to)) return false;
    if (generation !== '' && shardMap.isSplit(to)) return true;
    return shardMap.partitionOf(to, word) !== mailbox || shardMap.shardOf(mailbox) !== shard;
  }
}
