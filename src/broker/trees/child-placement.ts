import { namespaceOf, qualified } from '../../core/namespace.ts';
import { namedPartition } from '../../core/placement/partition-id.ts';
import { parsePartition } from '../../core/placement/rules.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import { Flag } from '../../core/shard/task-table.ts';
import type { TaskName } from '../../core/task-name.ts';
import { partitionKey } from '../../wire/native/tasks/task-keys.ts';
import { readTaskParent } from '../../wire/native/tasks/task-parent.ts';
import { entryBody, entryFlags } from '../../wire/records/entry.ts';
import type { Ingress } from '../ingress/ingress.ts';
import { Room } from '../ingress/published-child.ts';
import type { PartitionAdvisor } from '../ingress/partition-advisor.ts';
import type { Owner } from '../owner/owner.ts';
import { keysOf } from '../owner/base/task-fields.ts';
import type { RecentPartitions } from '../shards/recent-partitions.ts';
import type { AddChild } from './child-codecs.ts';
import type { Address } from './earlier-subtasks.ts';
import { placedEntry } from './inheritance.ts';

/** About this many unfinished descendants may be in the shard of their root. A wider tree needs all shards. */
const MAX_BESIDE_ROOT = 16;

/** The parts of the broker that {@link ChildPlacement} needs. */
export interface PlacementBroker {
  readonly shardMap: ShardMap;
  readonly advisor: Pick<PartitionAdvisor, 'mayStay'>;
  readonly ingress: Pick<Ingress, 'countNamed'>;
  readonly recentPartitions: RecentPartitions;
}

/** A root at its owner. */
export interface LiveRoot extends TaskName {
  readonly owner: Owner;
  readonly slot: number;
}

/**
 * Keeps the sub-tasks of a split capability in the shard of their root, so that a tree stays on one broker. The choice may
 * depend on the load, because the root's ledger recognizes a repeated sub-task, whatever its partition.
 */
export class ChildPlacement {
  private readonly broker: PlacementBroker;

  constructor(broker: PlacementBroker) {
    this.broker = broker;
  }

  /** Chooses the partition of a sub-task whose id the tree has never used. */
  choose(child: AddChild, root: LiveRoot): AddChild {
    const { shardMap, advisor } = this.broker;
    const { shard, trees } = root.owner;
    const mailbox = mailboxOf(child, root);
    if (child.node.shard === shard || child.room !== Room.enough || !this.mayMove(child, mailbox))
      return child;
    if (child.node.detached || !this.hasPrivateId(child)) return child;
    const partitions = shardMap.partitions(mailbox);
    // Roots in fewer shards would leave the other partitions unused.
    if (shardMap.partitions(root.mailbox).length < partitions.length) return child;
    if (trees.writer.ledgerOf(root.slot)?.nodes.at(-MAX_BESIDE_ROOT)?.outcome === 0) return child;
    const partition = partitions.find((name) => shardMap.shardOf(name) === shard);
    return partition !== undefined && advisor.mayStay(mailbox, partition)
      ? readdressed(child, { partition, shard })
      : child;
  }

  /**
   * Where an earlier sub-task with the same id may be, beginning with the partition of the id. The shard of the root does
   * not tell, because the placement rules may have changed since.
   */
  addressesOf(child: AddChild, root: TaskName): Address[] {
    const { shardMap } = this.broker;
    const mailbox = mailboxOf(child, root);
    const others = this.mayMove(child, mailbox) ? shardMap.partitions(mailbox) : [];
    return [
      { partition: child.partition, shard: child.node.shard },
      ...others
        .filter((partition) => partition !== child.partition)
        .map((partition) => ({ partition, shard: shardMap.shardOf(partition) })),
    ];
  }

  /** Call when a sub-task has been added to its tree, with the partition that it was published for. */
  added(child: AddChild, published: string, root: LiveRoot): void {
    const { recentPartitions, ingress } = this.broker;
    const { state, shard } = root.owner;
    if (child.partition === published) return;
    recentPartitions.set(
      { mailbox: mailboxOf(child, root), id: child.node.id },
      parsePartition(child.partition)?.number,
    );
    if (namedPartition(root.id) !== undefined && partitionKey(keysOf(state, root.slot)) === '')
      ingress.countNamed(shard);
  }

  /** Whether the sub-task can be in another partition than the one that it was published for. */
  private mayMove({ entry }: AddChild, mailbox: string): boolean {
    const hasKey = (entryFlags(entry, 0) & (Flag.serial | Flag.affinity)) !== 0;
    return !hasKey && this.broker.shardMap.isSplit(mailbox);
  }

  /** Any other id may also be published outside the tree, and only the partition of the id would recognize that. */
  private hasPrivateId({ entry }: AddChild): boolean {
    const task = entryBody(entry, 0);
    return readTaskParent(task, 0, task.length)!.privateId;
  }
}

/** The sub-task, addressed to another partition of its capability, if one is given. */
export function readdressed(child: AddChild, to: Address | undefined): AddChild {
  if (!to || to.partition === child.partition) return child;
  const { partition, shard } = to;
  const entry = placedEntry(child.entry, child.partition, partition, parsePartition(partition)!.number);
  return { ...child, node: { ...child.node, shard }, partition, entry };
}

function mailboxOf({ node }: AddChild, root: TaskName): string {
  return qualified(namespaceOf(root.mailbox), node.mailbox);
}
