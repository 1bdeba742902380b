import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Cleanup } from '../../../core/shard/cleanups.ts';
import {
  cleanupBytes,
  MAX_CLEANUP_BYTES,
  NO_CLEANUPS,
  withCleanups,
  withoutTask,
} from '../../../core/shard/cleanups.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { TaskName } from '../../../core/task-name.ts';
import { HubError } from '../../../std/errors.ts';
import type { IdKey } from '../../../std/hash/id-hash.ts';
import type { TextCache } from '../../../wire/codec/text-cache.ts';
import { neverPublished } from '../../../wire/native/tasks/task-parent.ts';
import { partitionOfTask } from '../../../wire/native/tasks/task-partition.ts';
import { MAX_DATE_MS, rehashed, TaskScan } from '../../../wire/native/tasks/task-scan.ts';
import { encodeEntry } from '../../../wire/records/entry.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import { PendingTransition, type Uncommitted } from '../log/uncommitted.ts';
import type { EventWriter } from './event-writer.ts';
import type { StreamQuota } from './stream-quota.ts';

/** Options of {@link CleanupWriter}. */
export interface CleanupWriterOptions {
  readonly state: ShardState;
  readonly shardMap: ShardMap;
  readonly idKey: IdKey;
  readonly textCache: TextCache;
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
  readonly uncommitted: Uncommitted;
  readonly quota: StreamQuota;
  readonly events: EventWriter;
}

/**
 * Keeps the cleanups of a shard's tasks. The record that ends a task has its cleanups as outbox messages, so a crash neither
 * skips nor repeats a cleanup, and no limit can refuse it.
 */
export class CleanupWriter {
  private readonly options: CleanupWriterOptions;
  /** For each slot with changes that are not applied from the log yet: their number, and the resulting cleanups. */
  private readonly pending = new Map<number, { changes: number; readonly cleanups: readonly Cleanup[] }>();
  private scan: TaskScan | undefined;

  constructor(options: CleanupWriterOptions) {
    this.options = options;
  }

  /** The cleanups of a task, including uncommitted changes. */
  of(slot: number): readonly Cleanup[] {
    const pending = this.pending.size === 0 ? undefined : this.pending.get(slot);
    return (pending ?? this.options.state.streams.get(slot))?.cleanups ?? NO_CLEANUPS;
  }

  /** Whether the task has ever registered this cleanup. */
  has(slot: number, { mailbox, id }: TaskName): boolean {
    return this.of(slot).some((cleanup) => cleanup.id === id && cleanup.mailbox === mailbox);
  }

  /** Whether the cleanups of a task have changes that a snapshot would lack. */
  hasPending(slot: number): boolean {
    return this.pending.has(slot);
  }

  /**
   * Adds a new cleanup to an unfinished task.
   *
   * @throws HubError `exhausted` if the task or its shard has no room, or `not_found` with `onlyIfExists`.
   */
  add(slot: number, cleanup: Cleanup, onlyIfExists = false): void {
    const { events, quota, logWriter } = this.options;
    const bytes = cleanupBytes([cleanup]);
    if (cleanupBytes(this.of(slot)) + bytes > MAX_CLEANUP_BYTES) {
      const message = `the cleanups of a task may have ${MAX_CLEANUP_BYTES} bytes in all; use smaller payloads, or let sub-tasks register their own cleanups`;
      throw new HubError('exhausted', message, { limit: 'task.cleanups', field: 'task.parent' });
    }
    if (onlyIfExists) throw neverPublished(cleanup.id);
    events.checkLedgerRoom(slot, bytes);
    quota.checkRoom(slot);
    this.write(slot, [cleanup]);
    logWriter.touch();
  }

  /** Publishes the cleanups for this outcome. The operation that ends the task must follow in the same record. */
  publish(slot: number, outcome: number, now: number): void {
    const cleanups = this.of(slot);
    if (cleanups.length === 0) return;
    const due = cleanups.filter(({ outcomes }) => outcomes.includes(outcome));
    for (const cleanup of due) this.send(cleanup, now);
    if (due.length > 0)
      this.write(
        slot,
        due.map((cleanup) => withoutTask(cleanup, true)),
      );
  }

  /** Deletes a cleanup. Does nothing while its parent has a pending transition. */
  erase(slot: number, cleanup: Cleanup): void {
    const { uncommitted, logWriter } = this.options;
    if (uncommitted.transition[slot]! > PendingTransition.leasing) return;
    this.write(slot, [withoutTask(cleanup, false)]);
    logWriter.touch();
  }

  /** Deletes the cleanups of an unfinished task. The operation that ends the task must follow. */
  eraseAll(slot: number): void {
    const erased = this.of(slot).map((cleanup) => withoutTask(cleanup, cleanup.isPublished));
    if (erased.length > 0) this.write(slot, erased);
  }

  /** Why a replay of the task needs a confirmation, or ''. Before the task's end is written, pass its `outcome`. */
  confirmationOf(slot: number, outcome = 0): string {
    const cleanup = this.of(slot).find(
      ({ isPublished, outcomes }) => isPublished || outcomes.includes(outcome),
    );
    const { replayPlan, rerunId } = this.options.events.journalOf(slot);
    const repeated = rerunId && `it was run again as task ${rerunId}, so a replay may do its work twice`;
    const undone = cleanup
      ? `its cleanup ${cleanup.id} was published to ${cleanup.mailbox}, and may have undone its work`
      : replayPlan?.confirmation;
    return [repeated, undone].filter(Boolean).join('; ');
  }

  /** Call when a change of the task's cleanups has been applied from the log. */
  applied(slot: number): void {
    const pending = this.pending.get(slot);
    if (pending && --pending.changes === 0) this.pending.delete(slot);
  }

  /** Call when the slot is about to be freed. */
  clear(slot: number): void {
    if (this.pending.size > 0) this.pending.delete(slot);
  }

  /** The hash and the partition are derived only now, because the parent may come from another cluster or other rules. */
  private send({ id, task }: Cleanup, now: number): void {
    const { shardMap, idKey, textCache, outbox } = this.options;
    const scan = (this.scan ??= new TaskScan(idKey, textCache, true));
    scan.read(task, 0, task.length);
    const { head, type, keys, delay, ttl } = scan;
    if (delay > 0) head.notBefore = Math.min(MAX_DATE_MS, now + delay);
    if (ttl > 0) head.deadline = Math.min(MAX_DATE_MS, now + ttl);
    const mailbox = partitionOfTask(shardMap, idKey, { mailbox: scan.mailbox, id, keys });
    head.hash[0] = rehashed(head.hash[0]!, scan.mailbox, mailbox);
    outbox.send(
      { destination: shardMap.shardOf(mailbox), mailbox, type, entry: encodeEntry(head, task) },
      now,
    );
  }

  private write(slot: number, changed: readonly Cleanup[]): void {
    const { state, logWriter } = this.options;
    const changes = (this.pending.get(slot)?.changes ?? 0) + 1;
    this.pending.set(slot, { changes, cleanups: withCleanups(this.of(slot), changed) });
    logWriter.record.events(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, { cleanups: changed });
  }
}
