import { namespaceOf } from '../../../core/namespace.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Log } from '../../../log/log.ts';
import type { HubError } from '../../../std/errors.ts';
import { limitReached } from '../../../std/errors.ts';
import type { LogWriter } from '../log/log-writer.ts';
import { DeadEvents } from './dead-events.ts';
import type { StreamLimits } from './stream-limits.ts';

/** Events may take 1/4 of a log's capacity, so that they never keep plain tasks out. */
const LOG_SHARE = 4;
/** A namespace that holds less than 1/16 of a full quota may exceed it by half, so that one tenant can't fail the others. */
const SMALL_SHARE = 16;
const OVERDRAFT = 1.5;
/** Early inputs are refused from this share of the quota. */
const EARLY_SHARE = 0.75;
/** Below this share of the quota no decision depends on the events of dead letters, so they are not counted. */
const UNCOUNTED_SHARE = 1 / 8;
/** Failed attempts may take a quarter as much as events, in addition to them, and at most 16 MiB. */
const FAILURE_SHARE = 4;
const MAX_FAILURE_BYTES = 16 * 1024 * 1024;
/** How long a writer waits before it sends a refused write again, in milliseconds. */
const RETRY_MS = 250;
const LIMIT = 'limits.shardStreamBytes';

/** Options of {@link StreamQuota}. */
export interface StreamQuotaOptions {
  readonly shard: number;
  readonly log: Log;
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly streamLimits: StreamLimits;
  /** Whether the log is so full that it must be compacted first. */
  readonly deliveryBlocked: () => boolean;
}

/**
 * Bounds the events of a shard's unfinished tasks, and its pending task records. They need a quota of their own, because the
 * appends of an owner bypass the size limit of the log. The events of dead letters count as a backlog of their mailbox instead.
 */
export class StreamQuota {
  readonly limits: StreamLimits;
  readonly deadEvents: DeadEvents;
  private readonly options: StreamQuotaOptions;

  constructor(options: StreamQuotaOptions) {
    this.options = options;
    this.limits = options.streamLimits;
    this.deadEvents = new DeadEvents(options.state);
  }

  /** The used share of the quota. */
  get fill(): number {
    return (this.liveBytes + this.options.state.records.bytes) / this.bytes;
  }

  /** How many bytes of failed attempts the unfinished tasks of the shard may hold. */
  get failureBytes(): number {
    return Math.min(this.bytes / FAILURE_SHARE, MAX_FAILURE_BYTES);
  }

  /**
   * The error for new retained tasks of a namespace while the history is too far behind. Without a namespace, the error
   * for those that have no pending records.
   */
  recordsFull(namespace?: string): HubError | undefined {
    const { records } = this.options.state;
    if (records.bytes === 0 || this.fill < 1) return undefined;
    const held = namespace === undefined ? 0 : (records.byNamespace.get(namespace) ?? 0);
    return this.fill < OVERDRAFT && held < this.bytes / SMALL_SHARE ? undefined : historyBehind();
  }

  /** @throws HubError `exhausted` if a write to the task has to wait, or like {@link checkNotFull}. */
  checkRoom(slot: number): void {
    this.checkNotFull(slot);
    this.checkKeepingUp(slot);
  }

  /** @throws HubError `exhausted` if a write to the task has to wait for the history or for the log. */
  checkKeepingUp(slot: number): void {
    const { state, logWriter, deliveryBlocked } = this.options;
    if (this.fill >= 1 && this.liveBytes < this.bytes) {
      const refusal = this.recordsFull(namespaceOf(state.mailboxes.name(state.tasks.mailbox[slot]!)));
      if (refusal) throw refusal;
    }
    if (logWriter.isBacklogged || deliveryBlocked())
      throw limitReached(LIMIT, 'the log is not keeping up with the output of tasks', RETRY_MS);
  }

  /**
   * @throws HubError `exhausted`, without a retry delay, if live tasks alone use up the quota. Waiting
   * would deadlock, because no task could write its way to an end.
   */
  checkNotFull(slot: number): void {
    if (!this.isFull(slot)) return;
    throw limitReached(
      LIMIT,
      `the unfinished tasks of this shard hold ${this.bytes} bytes of events already; answer or cancel some, or raise the limit, which is at most a quarter of the shard's share of the log`,
    );
  }

  /** Throws like {@link checkRoom}, but sooner, because handlers that write to a full shard fail. */
  checkEarlyRoom(slot: number): void {
    this.checkRoom(slot);
    if (this.isFull(slot, EARLY_SHARE))
      throw limitReached(
        LIMIT,
        'this shard has no room for more early inputs; send the input when the task waits for it',
      );
  }

  /** Whether live tasks alone use up the quota, as far as the namespace of this task may use it. */
  isFull(slot: number, share = 1): boolean {
    const bytes = this.bytes * share;
    const { streams, tasks, mailboxes } = this.options.state;
    if (streams.bytes < bytes || this.liveBytes < bytes) return false;
    const dead = this.deadEvents.bytes.byNamespace.get(mailboxes.namespace(tasks.mailbox[slot]!)) ?? 0;
    return this.liveBytes >= bytes * OVERDRAFT || streams.namespaceBytes(slot) - dead >= bytes / SMALL_SHARE;
  }

  private get liveBytes(): number {
    const { bytes } = this.options.state.streams;
    if (bytes === 0 || bytes < this.bytes * UNCOUNTED_SHARE) return bytes;
    return Math.max(0, bytes - this.deadEvents.bytes.total);
  }

  private get bytes(): number {
    const { log, shard } = this.options;
    const share = log.usage(shard).limit / LOG_SHARE / (log.shared ? log.shards : 1);
    return Math.min(this.limits.shardStreamBytes, Math.floor(share));
  }
}

/** The error for writes and retained tasks that have to wait for the history. */
export function historyBehind(): HubError {
  return limitReached(LIMIT, 'the history has not stored earlier tasks yet; check its store', RETRY_MS);
}

/** The error for a sub-task that has to wait until other trees have freed the quota. */
export function treesMustEnd(): HubError {
  return limitReached(
    LIMIT,
    'the events and sub-tasks of this shard use up its quota; add workers',
    RETRY_MS,
  );
}
