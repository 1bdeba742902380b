import type { Backlog } from '../../core/lending/backlog.ts';
import type { Debtor } from '../../core/lending/shared-window.ts';
import type { GatewayOps } from '../../wire/peer/gateway-ops.ts';
import type { Binding } from '../sessions/binding.ts';
import type { RelayedSession } from './relayed-session.ts';

/** The broker that owns a {@link RemotePartition}. */
interface PartitionOwner {
  readonly ops: GatewayOps;
  /** What it has last announced about the partition. */
  backlogOf(shard: number, mailbox: string): Backlog | undefined;
}

/** A partition on another broker, which borrows from the window of one local worker. */
export class RemotePartition implements Debtor {
  readonly isLocal = false;
  private readonly owner: PartitionOwner;
  private readonly relayed: RelayedSession;
  private readonly binding: Binding;

  constructor(owner: PartitionOwner, relayed: RelayedSession, binding: Binding) {
    this.owner = owner;
    this.relayed = relayed;
    this.binding = binding;
  }

  get backlog(): Backlog | undefined {
    return this.owner.backlogOf(this.binding.shard, this.binding.mailbox);
  }

  lend(count: number, isQueued: boolean): void {
    this.owner.ops.lend(this.relayed.ref, this.binding.spec.number, count, isQueued);
  }
}
