import type { ShardState } from '../../../core/shard/state.ts';
import type { TaskStream } from '../../../core/shard/task-streams.ts';
import type { Sealer } from '../offload/sealer.ts';
import type { StreamQuota } from './stream-quota.ts';
import type { Growth, StreamSize } from './stream-size.ts';
import {
  earlyRefusal,
  isSealingBehind,
  ledgerRoom,
  limitRefusal,
  outputRoom,
  recordRefusal,
  sealThreshold,
} from './stream-size.ts';

/** While more than this share of a shard's quota is used, smaller parts are sealed, from this size in bytes. */
const CROWDED_FILL = 0.5;
const CROWDED_SEAL_BYTES = 64 * 1024;

/** Options of {@link StreamRoom}. */
export interface StreamRoomOptions {
  readonly state: ShardState;
  readonly quota: StreamQuota;
  readonly sealer: Sealer;
}

/** Applies the limits on the size of each task's events, and has events sealed so that the rest fits into a log record. */
export class StreamRoom {
  private readonly options: StreamRoomOptions;

  constructor(options: StreamRoomOptions) {
    this.options = options;
  }

  /** @throws HubError `exhausted` if a task of this size exceeds a limit. */
  checkLimits(size: StreamSize): void {
    const { quota, sealer } = this.options;
    const refusal = limitRefusal(size, quota.limits, sealer.isEnabled);
    if (refusal) throw refusal;
  }

  /** @throws HubError `exhausted` if an early input may not give the task this size. */
  checkEarlyInput(size: StreamSize): void {
    const { quota, sealer } = this.options;
    const refusal = earlyRefusal(size, quota.limits, sealer.isEnabled);
    if (refusal) throw refusal;
  }

  /**
   * `hasPending` says that the task has uncommitted events.
   *
   * @throws HubError `exhausted` if the task would not fit into a log record, with a retry delay if sealing may help.
   */
  checkFit(slot: number, size: StreamSize, growth: Growth, hasPending: boolean): void {
    const { state, quota, sealer } = this.options;
    const refusal = recordRefusal(size, growth, quota.limits, sealer.isEnabled);
    if (!refusal && !isSealingBehind(size, quota.limits)) return;
    const hasSealable = hasPending || (state.streams.get(slot)?.sealableBytes ?? 0) > 0;
    if (hasSealable && sealer.isEnabled) throw sealer.refusal(slot);
    if (refusal) throw refusal;
  }

  /** The largest ledger that a task of this size may have, in bytes. Events that can be sealed don't count. */
  maxLedgerBytes(size: StreamSize): number {
    const { quota, sealer } = this.options;
    const room = Math.min(outputRoom(size, quota.limits, sealer.isEnabled), ledgerRoom(size, quota.limits));
    return size.ledgerBytes + room;
  }

  /** Seals the committed events of a task that grows, if there are enough of them, so that no write has to wait. */
  sealAhead(slot: number, ledgerBytes: number): void {
    const { state, quota, sealer } = this.options;
    const stream = state.streams.get(slot);
    if (!stream || !maySealAhead(stream)) return;
    const { sealableBytes, stateBytes, sealedTotals: sealed } = stream;
    const isDue =
      sealableBytes >= sealThreshold({ stateBytes, ledgerBytes, sealed }, quota.limits) ||
      (sealableBytes >= CROWDED_SEAL_BYTES && quota.fill > CROWDED_FILL);
    if (isDue) sealer.seal(slot);
  }

  /** Seals the events of resting tasks too, while they use up the shard's quota. Call about once a second. */
  housekeep(): void {
    const { state, quota, sealer } = this.options;
    if (state.streams.offloadableBytes === 0 || quota.fill <= CROWDED_FILL || !sealer.isEnabled) return;
    for (const slot of state.streams.offloadable) this.sealAhead(slot, 0);
  }
}

/** A task without steps is first sealed when it has to be, because sealed events count against the limits of its mailbox. */
function maySealAhead({ journal, sealed }: TaskStream): boolean {
  return journal.hasSteps || sealed.length > 0;
}
