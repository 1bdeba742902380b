import type { Recipient } from '../../../../src/broker/owner/queues/audience.ts';
import { Audience } from '../../../../src/broker/owner/queues/audience.ts';
import type { Consumer } from '../../../../src/broker/owner/queues/consumer.ts';
import { LeaseTable } from '../../../../src/broker/owner/queues/lease-table.ts';
import { entryOf } from '../../../../src/broker/owner/base/task-fields.ts';
import type { PackRange } from '../../../../src/core/shard/packs.ts';
import type { ShardState } from '../../../../src/core/shard/state.ts';
import { Kind } from '../../../../src/core/shard/task-table.ts';
import { entryBodyStart, entryHash } from '../../../../src/wire/records/entry.ts';
import { LeaseTokens } from '../../../../src/api/sessions/lease-token.ts';
import type { LeaseId } from '../../../../src/wire/native/frames/lease.ts';
import { LEASE_BYTES, writeLease } from '../../../../src/wire/native/frames/lease.ts';
import type { ReadTaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { TaskReader } from '../../../../src/wire/native/tasks/task.ts';
import { leaseName, leaseText } from '../traffic/frames.ts';
import { overtakesRoot } from './overtaking.ts';

/** A lease that an owner has granted. Its delivery may leave the broker later, or never. */
export interface Grant {
  readonly leaseTable: LeaseTable;
  /** The bytes of the lease, as text. */
  readonly lease: string;
  /** The name of the task in the log. */
  readonly name: string;
  readonly shard: number;
  readonly order: number;
  readonly delivery: number;
  readonly attempt: number;
  readonly mailbox: string;
  readonly session: string;
  /** See {@link overtakesRoot}. */
  readonly isOvertaking: boolean;
  /** Undefined for a result. */
  readonly task: ReadTaskFields | undefined;
  /** For a result: the hash of its id, which it keeps when it migrates, and whether it is a direct one. */
  readonly result: { readonly id: string; readonly isDirect: boolean } | undefined;
}

let watcher: ((grant: Grant) => void) | undefined;
let readPack: ((shard: number, range: PackRange) => Uint8Array) | undefined;
let beforeFanOut: ((audience: Audience) => void) | undefined;

/**
 * Sets the observer of all granted leases, and the one that is called before an owner fans out a broadcast. One of each
 * is enough, because simulations run one after the other. `readEntry` returns an offloaded entry.
 */
export function watchGrants(
  watch: (grant: Grant) => void,
  beforeBroadcast?: (audience: Audience) => void,
  readEntry?: typeof readPack,
): void {
  readPack = readEntry;
  watcher = watch;
  beforeFanOut = beforeBroadcast;
}

/** Removes the observers, which would otherwise see the next simulation in the same thread. */
export function unwatchGrants(): void {
  [watcher, readPack, beforeFanOut] = [];
}

// Lease tokens stay unsealed, because the simulation compares the leases of clients with those of owners.
LeaseTokens.prototype.maskLease = (lease) => lease;
LeaseTokens.prototype.unmask = () => {};
LeaseTokens.prototype.unmaskInPlace = (bytes, start, end, lease) => lease.read(bytes, start, end);

const reader = new TaskReader();
const { grant } = LeaseTable.prototype;
LeaseTable.prototype.grant = function (
  this: LeaseTable,
  slot: number,
  worker: Consumer,
  now: number,
): LeaseId {
  const isOvertaking = watcher !== undefined && overtakesRoot(this, slot);
  const lease = grant.call(this, slot, worker, now);
  if (watcher) {
    const { state } = this as unknown as { state: ShardState };
    const { tasks, offloaded, mailboxes } = state;
    const range = offloaded.get(slot);
    const bytes = range && readPack ? readPack(lease.shard, range) : entryOf(state, slot);
    const isResult = tasks.kind[slot] === Kind.result;
    const buffer = Buffer.alloc(LEASE_BYTES);
    writeLease(buffer, 0, lease);
    const text = leaseText(buffer);
    const body = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    const from = entryBodyStart(bytes, 0);
    watcher({
      leaseTable: this,
      lease: text,
      name: leaseName(text),
      shard: lease.shard,
      order: lease.order,
      delivery: lease.delivery,
      attempt: tasks.attempts[slot]! + 1,
      mailbox: mailboxes.name(tasks.mailbox[slot]!),
      session: worker.session,
      isOvertaking,
      task: isResult ? undefined : reader.read(body, from, bytes.length),
      result: isResult ? { id: entryHash(bytes, 0).join(), isDirect: state.isDirect(slot) } : undefined,
    });
  }
  return lease;
};

const { snapshot } = Audience.prototype;
Audience.prototype.snapshot = function (this: Audience, namespace: string): readonly Recipient[] {
  beforeFanOut?.(this);
  return snapshot.call(this, namespace);
};
