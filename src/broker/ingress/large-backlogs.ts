import { parseMailbox, replyMailbox } from '../../core/mailbox-name.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import { MIN_OFFLOAD_BYTES } from '../../core/shard/packs.ts';
import type { StateView } from '../../core/shard/state-view.ts';
import type { HubError } from '../../std/errors.ts';
import { limitReached } from '../../std/errors.ts';
import type { DeadEvents } from '../owner/streams/dead-events.ts';

/** The memory that a queued task takes in addition to its record, in bytes. */
export const TASK_BYTES = 200;
/** What a dead letter or a kept result takes in addition to {@link TASK_BYTES}. */
const DEAD_BYTES = 200;
/** A smaller backlog is never large, because refusing its tasks would save next to nothing. */
const MIN_BACKLOG_BYTES = 1024 * 1024;
/** Smaller mailboxes and partitions are skipped without reading their names, because there may be a million. */
const MIN_PART_BYTES = MIN_BACKLOG_BYTES / 64;
/** The share of its size that a backlog leaves free. It must cost a lone backlog less than a tenth of its room. */
const RESERVE_SHARE = 1 / 12;
/** The same in a log, where other mailboxes also need room for what is not compacted yet. */
const LOG_RESERVE_SHARE = 1 / 4;

/** The waiting tasks, the results or the dead letters of a mailbox on one broker. */
export interface Backlog {
  /** The qualified name, without a partition or a session. */
  readonly mailbox: string;
  /** An estimate of the room that they take. */
  readonly bytes: number;
  /** The shards that hold them. */
  readonly shards: ReadonlySet<number>;
}

/** What a scan for backlogs needs of a shard's owner. */
export interface BacklogOwner {
  readonly shard: number;
  readonly state: StateView;
  readonly streams: { readonly quota: { readonly deadEvents: Pick<DeadEvents, 'bytes'> } };
}

/** The memory of a broker that tasks may still take, in bytes. */
export interface Room {
  /** The distance to the watermark; negative above it. */
  readonly free: number;
  /** The part of `free` that is kept for garbage, such as what the broker has gained by shrinking its heap. */
  readonly released: number;
}

/**
 * Whether a backlog of that many bytes must stop growing. It leaves a twelfth of its size and the released memory to
 * smaller mailboxes, but never more than its own size. So the larger a backlog is, the earlier it stops.
 */
export function isRefused(bytes: number, { free, released }: Room): boolean {
  return bytes > MIN_BACKLOG_BYTES && free < Math.min(bytes, bytes * RESERVE_SHARE + released);
}

/** The backlogs that must stop growing for lack of memory, by mailbox, largest first. */
export function largeBacklogs(owners: readonly BacklogOwner[], room: Room): ReadonlyMap<string, Backlog> {
  const large = backlogsOf(owners, residentBytes).filter(({ bytes }) => isRefused(bytes, room));
  return new Map(large.sort((a, b) => b.bytes - a.bytes).map((backlog) => [backlog.mailbox, backlog]));
}

/** The size of the mailbox with this id. */
export type BytesOf = (owner: BacklogOwner, id: number) => number;

/** The results and dead letters that must stop growing, because the store that has them has only `free` bytes for tasks. */
export function largeInLog(owners: readonly BacklogOwner[], free: number, bytesOf: BytesOf): Backlog[] {
  return backlogsOf(owners, bytesOf).filter(
    ({ bytes }) => bytes > MIN_BACKLOG_BYTES && free < bytes * LOG_RESERVE_SHARE,
  );
}

/** The partitions of a capability count together, and so do the reply queues of an agent. */
function backlogsOf(owners: readonly BacklogOwner[], bytesOf: BytesOf): Backlog[] {
  const backlogs = new Map<string, { mailbox: string; bytes: number; shards: Set<number> }>();
  for (const owner of owners) {
    const { mailboxes } = owner.state;
    for (let id = 0; id < mailboxes.end; id++) {
      const bytes = mailboxes.queued[id] === 0 ? 0 : bytesOf(owner, id);
      if (bytes < MIN_PART_BYTES) continue;
      const parsed = parseMailbox(mailboxes.name(id));
      const mailbox =
        parsed.kind === 'reply' ? replyMailbox(parsed.agent) : withoutPartition(mailboxes.name(id));
      const backlog = backlogs.get(mailbox) ?? { mailbox, bytes: 0, shards: new Set<number>() };
      backlog.bytes += bytes;
      backlog.shards.add(owner.shard);
      backlogs.set(mailbox, backlog);
    }
  }
  return [...backlogs.values()];
}

/** The refusal of a task for a mailbox or partition with a large backlog. */
export function backlogRefusal(mailbox: string): HubError {
  return limitReached(
    'limits.memoryHighWaterBytes',
    `the backlog of the mailbox ${withoutPartition(mailbox)} takes too much of its broker's memory; add workers for this mailbox, purge it, or add memory`,
    1000,
  );
}

function residentBytes({ state, streams }: BacklogOwner, id: number): number {
  const { mailboxes, offloaded, batches } = state;
  const isDead = mailboxes.isForDeadLetters(id) || mailboxes.isKept(id);
  if (!isDead && !mailboxes.isForTasks(id) && !mailboxes.isForResults(id)) return 0;
  const queued = mailboxes.queued[id]!;
  const average = mailboxes.bytes[id]! / (queued + mailboxes.leased[id]!);
  // In a shard that offloads, only small tasks stay in memory for good.
  const resident = offloaded.bytes > 0 ? Math.min(average, MIN_OFFLOAD_BYTES) : average;
  const bytes = Math.round(Math.min(queued * resident, batches.retainedBytes) + queued * TASK_BYTES);
  if (!isDead) return bytes;
  return bytes + queued * DEAD_BYTES + (streams.quota.deadEvents.bytes.byMailbox.get(id)?.resident ?? 0);
}

/** The size of a mailbox for results or dead letters in the log, without uploads. 0 for any other mailbox. */
export function loggedBytes({ state: { mailboxes }, streams }: BacklogOwner, id: number): number {
  if (!mailboxes.isForResults(id) && !mailboxes.isForDeadLetters(id)) return 0;
  return mailboxes.bytes[id]! + (streams.quota.deadEvents.bytes.byMailbox.get(id)?.stored ?? 0);
}
