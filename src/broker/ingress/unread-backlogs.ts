import type { Cluster } from '../../cluster/cluster.ts';
import {
  deadMailbox,
  keptMailbox,
  parseMailbox,
  replyMailbox,
  sourceMailbox,
} from '../../core/mailbox-name.ts';
import { storeLimitReached } from '../../core/nats-storage.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import type { Log } from '../../log/log.ts';
import { limitKeyOf, RESERVED_SHARE } from '../../log/log.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { NEAR_SHARE } from '../base/near-limit.ts';
import type { Backlog, BacklogOwner, BytesOf } from './large-backlogs.ts';
import { largeInLog, loggedBytes } from './large-backlogs.ts';
import type { MemoryWatermark } from './memory-watermark.ts';
import { UnreadUploads } from './unread-uploads.ts';

/** The interval of checks, in milliseconds. */
const CHECK_MS = 100;

const MEMORY = 'limits.memoryHighWaterBytes';

/** A mailbox whose content causes refusals, as in a load report. */
type Full = readonly [shard: number, mailbox: string, limit: string];

/** Options of {@link UnreadBacklogs}. */
export interface UnreadBacklogsOptions {
  readonly clock: Clock;
  readonly log: Log;
  readonly cluster: Cluster;
  readonly memory: MemoryWatermark;
  readonly owners: () => readonly BacklogOwner[];
}

/**
 * Finds the results and dead letters that fill the memory or the log of any broker. They are never deleted to make room,
 * so the tasks that would add to them are refused, before the broker has to refuse all tasks.
 */
export class UnreadBacklogs {
  /** Those of this broker. */
  local: readonly Full[] = [];
  readonly #options: UnreadBacklogsOptions;
  readonly #uploads: UnreadUploads;
  /** By the mailbox that has the results or dead letters. */
  #refusals = new Map<string, HubError>();
  #checkedAt = -Infinity;

  constructor(options: UnreadBacklogsOptions) {
    this.#options = options;
    this.#uploads = new UnreadUploads(options.clock);
  }

  /** The error for a task to this mailbox, whose result goes to `requester` unless that is ''. */
  refusal(mailbox: string, requester: string): HubError | undefined {
    const refusals = this.#refusals;
    if (refusals.size === 0) return undefined;
    const base = withoutPartition(mailbox);
    return (
      refusals.get(deadMailbox(base)) ??
      refusals.get(keptMailbox(base)) ??
      refusals.get(replyMailbox(requester))
    );
  }

  /** Updates the refusals, at most once per {@link CHECK_MS}. */
  check(): void {
    const { clock, cluster, memory } = this.#options;
    if (clock.elapsed() - this.#checkedAt < CHECK_MS) return;
    this.#checkedAt = clock.elapsed();
    const inMemory = memory.refusedBacklogs.values().map((backlog) => fullOf(backlog, MEMORY));
    this.local = [...inMemory, ...this.#inLogs()].filter(isUnread);
    const reported = cluster
      .members()
      .flatMap(({ id }) => (id === cluster.self ? [] : (cluster.loadReport(id)?.full ?? [])))
      .filter(isUnread);
    const known = this.#refusals;
    this.#refusals = new Map();
    for (const [, mailbox, limit] of [...reported, ...this.local]) {
      const error = known.get(mailbox);
      this.#refusals.set(mailbox, error?.limit === limit ? error : refusalOf(mailbox, limit));
    }
  }

  *#inLogs(): Generator<Full> {
    const { log } = this.#options;
    const owners = this.#options.owners();
    const uploadedBytes: BytesOf = (owner, id) => this.#uploads.bytesOf(owner, id);
    if (log.shared)
      return yield* this.#inStore(owners, (owner, id) => loggedBytes(owner, id) + uploadedBytes(owner, id));
    for (const owner of owners) yield* this.#inStore([owner], loggedBytes);
    yield* this.#inStore(owners, uploadedBytes);
  }

  /** The usage of a shard includes that of the stores which it shares, so the lowest one is that of the shared store. */
  #inStore(owners: readonly BacklogOwner[], bytesOf: BytesOf): Full[] {
    const { log } = this.#options;
    const [usage] = (log.shared ? owners.slice(0, 1) : owners)
      .map(({ shard }) => log.usage(shard))
      .sort((a, b) => a.taken / a.limit - b.taken / b.limit);
    if (!usage) return [];
    const room = usage.limit * (1 - RESERVED_SHARE);
    if (usage.taken <= room * NEAR_SHARE) return [];
    return largeInLog(owners, room - usage.taken, bytesOf).map((backlog) =>
      fullOf(backlog, limitKeyOf(usage)),
    );
  }
}

function fullOf({ shards: [shard], mailbox }: Backlog, limit: string): Full {
  return [shard!, mailbox, limit];
}

/** The limits on one mailbox apply only to tasks. */
function isUnread([, mailbox, limit]: Full): boolean {
  const { kind } = parseMailbox(mailbox);
  return (kind === 'reply' || kind === 'dead') && !limit.startsWith('limits.mailbox');
}

function refusalOf(mailbox: string, limit: string): HubError {
  const [parsed, source] = [parseMailbox(mailbox), sourceMailbox(mailbox)];
  const [what, cure] =
    parsed.kind === 'reply'
      ? [
          `unread results of the requester ${parsed.agent}`,
          'read or purge them, or publish without a requester',
        ]
      : mailbox === keptMailbox(source)
        ? [
            `kept results of the mailbox ${source}`,
            'read or purge them, or publish tasks that keep no result',
          ]
        : [`dead letters of the mailbox ${source}`, 'replay or purge them'];
  const room = limit === MEMORY ? 'memory' : 'log';
  return storeLimitReached(limit, `the ${what} take too much of a broker's ${room}; ${cure}`, 1000);
}
