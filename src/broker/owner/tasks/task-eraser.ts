import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import { isUnreadResult } from '../../../core/shard/unread-result.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import { TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { encodeResult, ERASED, erasedOutcome, readOutcome } from '../../../wire/native/tasks/result.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import { ANCESTOR_ERASED } from '../../../wire/records/tree-message.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import type { Uncommitted } from '../log/uncommitted.ts';
import { PendingTransition } from '../log/uncommitted.ts';
import { leaseKey } from '../queues/aborted-leases.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { EventWaiters } from '../streams/event-waiters.ts';
import type { WatchBuffer } from '../streams/watch-buffer.ts';
import type { TreeMessages } from '../trees/tree-messages.ts';
import type { TreeWriter } from '../trees/tree-writer.ts';
import { addresseeOf, bodyOf, fieldsOf } from '../base/task-fields.ts';
import type { CostEntries } from './cost-entries.ts';
import type { Replies } from './replies.ts';

/** Options of {@link TaskEraser}. */
export interface TaskEraserOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
  readonly uncommitted: Uncommitted;
  readonly leaseTable: LeaseTable;
  readonly waiters: EventWaiters;
  readonly watchBuffer: WatchBuffer;
  readonly trees: TreeWriter;
  readonly messages: TreeMessages;
  readonly replies: Replies;
  readonly costEntries: CostEntries;
  readonly metrics: Metrics;
}

/**
 * The transitions of an erasure. They write no task record and no summary, and the id stays known. Whoever waits for the
 * task, or reads its kept result, gets an erased result: a cancellation that has only the names of the task.
 */
export class TaskEraser {
  private readonly options: TaskEraserOptions;

  constructor(options: TaskEraserOptions) {
    this.options = options;
  }

  /** Deletes the entry in this slot. Does nothing while the entry is on its way to another place or state. */
  erase(slot: number, now: number): void {
    const { state, logWriter, uncommitted, leaseTable, trees } = this.options;
    if (this.isInTransit(slot)) return;
    trees.cancelSurvivors(slot, ANCESTOR_ERASED, now);
    leaseTable.abort(slot, `cancelled: ${ERASED}`);
    if (leaseTable.isLeased(slot)) this.options.costEntries.erase(leaseKey(leaseTable.leaseOf(slot)));
    if (state.tasks.kind[slot] === Kind.result) this.eraseResult(slot, now);
    else if (state.tasks.kind[slot] === Kind.task) this.eraseTask(slot, now);
    else this.finish(slot);
    logWriter.touch();
    uncommitted.begin(slot, PendingTransition.ending);
    leaseTable.release(slot, now);
  }

  /** Ends a task that was delivered without a lease, so that its result is refused. */
  erasePendingReply(id: string, mailbox: string, now: number): void {
    const { replies } = this.options;
    const reply = replies.pendingReply(id, mailbox);
    if (!reply) return;
    const [requester = ''] = reply.requester.split('#');
    const names = { taskId: id, type: reply.type, requester, contextId: '' };
    const result = encodeResult({ ...names, ...erasedOutcome(withoutPartition(mailbox), now) }, undefined);
    replies.resolve(id, reply, Outcome.cancelled, result, now);
  }

  private isInTransit(slot: number): boolean {
    const { state, uncommitted, leaseTable, messages } = this.options;
    return (
      state.tasks.kind[slot] === Kind.treeMessage ||
      messages.withholds(slot) ||
      (leaseTable.hasEnded(slot) && uncommitted.transition[slot] !== PendingTransition.none)
    );
  }

  /** The requester and the root of a dead letter have its failure already. */
  private eraseTask(slot: number, now: number): void {
    const { state, outbox, leaseTable, waiters, watchBuffer, trees, metrics } = this.options;
    const erased = erasedOutcome(addresseeOf(state, slot), now);
    if (!leaseTable.hasEnded(slot)) {
      metrics.taskTypes.of(state.types.text(state.tasks.type[slot]!)).cancelled.add();
      outbox.sendResult(slot, erased, undefined, trees.end(slot, erased));
      if (waiters.has(slot)) waiters.ending(slot, this.erasedResult(slot, erased.to, now));
    }
    this.finish(slot);
    outbox.keepFailure(slot, erased);
    watchBuffer.record(slot, TaskState.CANCELLED, ERASED);
  }

  private eraseResult(slot: number, now: number): void {
    const { state, outbox, logWriter } = this.options;
    // Like a result that has been read, it leaves only the outcome.
    if (isUnreadResult(state, slot) && !state.streams.get(slot))
      return logWriter.record.drop(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot);
    const { to } = fieldsOf(state, slot);
    this.finish(slot);
    if (state.isOnlyLedger(slot)) return;
    if (state.isKept(slot)) outbox.replaceKept(slot, erasedOutcome(to, now));
    // An event bus agent may send results that don't end their task.
    else if (readOutcome(bodyOf(state, slot)) !== 0)
      outbox.replaceResult(slot, this.erasedResult(slot, to, now), now);
  }

  /** A task and a result have the same numbers for these fields. */
  private erasedResult(slot: number, to: string, now: number): Uint8Array {
    const { id, type, requester } = fieldsOf(this.options.state, slot);
    return encodeResult({ taskId: id, type, requester, contextId: '', ...erasedOutcome(to, now) }, undefined);
  }

  private finish(slot: number): void {
    const { state, logWriter } = this.options;
    logWriter.record.finish(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, Outcome.cancelled);
  }
}
