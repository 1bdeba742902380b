import type { ShardState } from '../../../core/shard/state.ts';
import type { History } from '../../../history/history.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import type { FailedAttempt } from '../../../wire/records/failure-list.ts';
import { encodeFailure, joinFailures } from '../../../wire/records/failure-list.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { StreamQuota } from '../streams/stream-quota.ts';

/** The approximate memory that a list takes besides its bytes. */
const LIST_OVERHEAD_BYTES = 256;
/** The capacity of the cache of failures that are not in the log, in bytes. */
const UNLOGGED_BYTES = 256 * 1024;

/** Options of {@link FailureWriter}. */
export interface FailureWriterOptions {
  readonly state: ShardState;
  readonly logWriter: Pick<LogWriter, 'record'>;
  readonly quota: Pick<StreamQuota, 'failureBytes'>;
  readonly history: Pick<History, 'records'>;
  /** Whether the log is so full that it must be compacted first. */
  readonly deliveryBlocked: () => boolean;
}

/**
 * Writes the failed attempts of a shard's tasks to the log, each just before the transition that it causes. Failures
 * are only for display, so they are shortened or left out of the log rather than delay a task.
 */
export class FailureWriter {
  private readonly options: FailureWriterOptions;
  /** The written failures that are not applied yet, by slot, and their total size. */
  private readonly uncommitted = new Map<number, Uint8Array[]>();
  private uncommittedBytes = 0;
  /** The last failure of a task, by order, if it was left out of the log. */
  private readonly unlogged = new BoundedCache<Uint8Array>(
    UNLOGGED_BYTES,
    ({ length }) => length + LIST_OVERHEAD_BYTES,
  );

  constructor(options: FailureWriterOptions) {
    this.options = options;
  }

  /** Records a failure after which the task is requeued. Beyond half of the shard's quota, the stack is omitted. */
  add(slot: number, failure: FailedAttempt): void {
    const { state, quota, deliveryBlocked } = this.options;
    const { failures, tasks } = state;
    const lists = failures.size + this.uncommitted.size;
    const fill = (failures.bytes + this.uncommittedBytes + lists * LIST_OVERHEAD_BYTES) / quota.failureBytes;
    if (!this.isEnabled || fill >= 1 || deliveryBlocked())
      return this.unlogged.set(tasks.order[slot]!, encodeFailure(failure));
    this.unlogged.delete(tasks.order[slot]!);
    this.write(slot, encodeFailure(fill < 0.5 ? failure : { ...failure, stack: '' }));
  }

  /**
   * Returns the failure list for the summary of a task that ends, with the failure that ends it, if any. That one is
   * written only if the task `isRetained`, because only a task record is built from the log.
   */
  end(slot: number, last: FailedAttempt | undefined, isRetained: boolean): Uint8Array | undefined {
    const committed = this.options.state.failures.get(slot);
    const uncommitted = this.uncommitted.size === 0 ? undefined : this.uncommitted.get(slot);
    const added = last && this.isEnabled ? encodeFailure(last) : undefined;
    if (!uncommitted && !added) return committed;
    const list = joinFailures(committed, ...(uncommitted ?? []), added);
    if (added && isRetained) this.write(slot, added);
    return list;
  }

  /** The failure list of an unfinished task. */
  listOf(slot: number): Uint8Array {
    const { failures, tasks } = this.options.state;
    return joinFailures(failures.get(slot), this.unlogged.get(tasks.order[slot]!));
  }

  /** Call when a failure has been applied to the state. */
  applied(slot: number): void {
    const written = this.uncommitted.get(slot);
    if (!written) return;
    this.uncommittedBytes -= written.shift()!.length;
    if (written.length === 0) this.uncommitted.delete(slot);
  }

  /** Call when the task has become a dead letter. Its replay starts without failures. */
  deadLettered(slot: number): void {
    this.unlogged.delete(this.options.state.tasks.order[slot]!);
  }

  /** Failures are logged for the history, so none are while that is off. */
  private get isEnabled(): boolean {
    return this.options.history.records !== undefined;
  }

  private write(slot: number, failure: Uint8Array): void {
    const { state, logWriter } = this.options;
    logWriter.record.events(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, { failures: failure });
    this.uncommitted.set(slot, [...(this.uncommitted.get(slot) ?? []), failure]);
    this.uncommittedBytes += failure.length;
  }
}
