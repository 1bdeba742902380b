import { PendingReplies, type PendingReply } from '../../../core/shard/pending-replies.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, Kind } from '../../../core/shard/task-table.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import { fieldsOf, recipientOf } from '../base/task-fields.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import type { Transitions } from './transitions.ts';
import { countCompleted } from './transitions.ts';

/** Options of {@link Replies}. */
export interface RepliesOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
  readonly transitions: Transitions;
  readonly metrics: Metrics;
}

/** Ends the tasks that streams without leases have received, and sends the results that their agents report for them later. */
export class Replies {
  private readonly options: RepliesOptions;
  /** The uncommitted pending replies, and the outcomes of uncommitted results for pending replies. */
  private readonly uncommittedReplies = new PendingReplies();
  private readonly uncommittedOutcomes = new Map<string, number>();

  constructor(options: RepliesOptions) {
    this.options = options;
  }

  /** Finishes a task that such a stream has received. If its requester wants a result, records a pending reply. */
  delivered(slot: number, now: number): void {
    const { state, logWriter } = this.options;
    if (state.tasks.flags[slot]! & Flag.wantsResult && state.tasks.kind[slot] === Kind.task) {
      const fields = fieldsOf(state, slot);
      const { id, type } = fields;
      const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
      const times = { acceptedAt: state.tasks.accepted[slot]!, deliveredAt: now };
      const pendingReply = { mailbox, type, requester: recipientOf(state, slot, fields), ...times };
      logWriter.record.expect(id, mailbox, type, pendingReply.requester);
      this.uncommittedReplies.add(id, pendingReply);
      this.options.transitions.finishSilently(slot, Outcome.delivered, now);
      logWriter.after(() => this.uncommittedReplies.delete(id, mailbox));
    } else this.options.transitions.finishSilently(slot, Outcome.delivered, now);
  }

  /** The pending reply of a {@link delivered} task with this id, in this mailbox or in any. */
  pendingReply(id: string, mailbox?: string): PendingReply | undefined {
    return this.findPendingReply(id, (one) => mailbox === undefined || one === mailbox);
  }

  /** The latest pending reply with this id whose mailbox `matches`. */
  findPendingReply(id: string, matches: (mailbox: string) => boolean): PendingReply | undefined {
    const open = (mailbox: string): boolean =>
      matches(mailbox) && !this.uncommittedOutcomes.has(`${id}\n${mailbox}`);
    return this.uncommittedReplies.find(id, open) ?? this.options.state.pendingReplies.find(id, open);
  }

  /** The latest task with this id that already has its result and whose mailbox `matches`. */
  findReplied(id: string, matches: (mailbox: string) => boolean): PendingReply | undefined {
    const { pendingReplies, repliedTasks } = this.options.state;
    const isUncommitted = (mailbox: string): boolean =>
      matches(mailbox) && this.uncommittedOutcomes.has(`${id}\n${mailbox}`);
    return (
      this.uncommittedReplies.find(id, isUncommitted) ??
      pendingReplies.find(id, isUncommitted) ??
      repliedTasks.find(id, matches)
    );
  }

  /** The outcome of an uncommitted result for a pending reply. */
  uncommittedOutcome(id: string, mailbox: string): number | undefined {
    return this.uncommittedOutcomes.get(`${id}\n${mailbox}`);
  }

  /** Sends a result for a {@link pendingReply}. The result is final if `outcome` is not 0. */
  resolve(id: string, pendingReply: PendingReply, outcome: number, result: Uint8Array, now: number): void {
    const { logWriter, outbox, metrics } = this.options;
    const { mailbox, type, requester, acceptedAt, deliveredAt } = pendingReply;
    const counted = metrics.taskTypes.of(type);
    if (outcome === Outcome.succeeded) countCompleted(metrics, counted, now, acceptedAt, deliveredAt);
    else if (outcome === Outcome.failed) counted.failed.add();
    else if (outcome === Outcome.cancelled) counted.cancelled.add();
    const ends = outcome !== 0;
    if (ends) logWriter.record.resolved(id, mailbox, outcome);
    outbox.sendEncodedResult(requester, type, result, now);
    logWriter.touch();
    if (!ends) return;
    const key = `${id}\n${mailbox}`;
    this.uncommittedOutcomes.set(key, outcome);
    logWriter.after(() => this.uncommittedOutcomes.delete(key));
  }
}
