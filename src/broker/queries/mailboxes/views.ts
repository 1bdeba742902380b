import { create } from '@bufbuild/protobuf';
import type { MailboxView } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { MailboxViewSchema } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { ShardLoad } from '../../scans/shard-load.ts';
import { mergeLoads } from '../../scans/shard-load.ts';

/** The view of a mailbox in one shard, without its pause and its limits. */
export function viewMailbox(load: ShardLoad, mailbox: string, now: number): MailboxView {
  const { shard } = load.owner;
  const { subscriptions } = load.owner.queues;
  const id = load.mailboxes.find(mailbox);
  if (id < 0) return create(MailboxViewSchema, { mailbox, shard });
  return create(MailboxViewSchema, {
    mailbox,
    shard,
    ...load.of(id),
    delayed: BigInt(load.delayed(id)),
    bytes: BigInt(load.mailboxes.bytes[id]!),
    listeners: subscriptions.consumingListeners(id).length,
    credit: subscriptions.workers(id).reduce((sum, { credit }) => sum + credit, 0),
    oldestMs: BigInt(load.oldestMs(id, now) ?? 0),
  });
}

/** Merges the views of a mailbox that has moved, and still has tasks in a former shard, into that of its shard. */
export function mergeViews(
  views: readonly MailboxView[],
  shardOf: (mailbox: string) => number,
): MailboxView[] {
  return Array.from(Map.groupBy(views, ({ mailbox }) => mailbox).values(), (same) =>
    same.reduce((a, b) => ({
      ...(b.shard === shardOf(b.mailbox) ? b : a),
      ...mergeLoads(a, b),
      delayed: a.delayed + b.delayed,
      bytes: a.bytes + b.bytes,
      oldestMs: a.oldestMs > b.oldestMs ? a.oldestMs : b.oldestMs,
    })),
  );
}
