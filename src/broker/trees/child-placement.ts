import { namespaceOf, qualified } from '../../core/namespace.ts';
import { namedPartition } from '../../core/placement/partition-id.ts';
import { parsePartition } from '../../core/placement/rules.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import { Flag } from '../../core/shard/task-table.ts';
import type { TaskName } from '../../core/task-name.ts';
import { partitionKey } from '../../wire/native/tasks/task-keys.ts';
import { entryFlags } from '../../wire/records/entry.ts';
import type { Ingress } from '../ingress/ingress.ts';
import { Room } from '../ingress/ingress.ts';
import type { PartitionAdvisor } from '../ingress/partition-advisor.ts';
import type { Owner } from '../owner/owner.ts';
import { keysOf } from '../owner/tasks/task-fields.ts';
import type { RecentPartitions } from '../tasks/recent-partitions.ts';
import type { AddChild } from './child-codecs.ts';
import { placedEntry } from './inheritance.ts';

/** About this many unfinished descendants may be in the shard of their root. A wider tree needs all shards. */
const MAX_BESIDE_ROOT = 16;

/** The form of the ids that SDKs derive from the parent. No other tree, and no plain task, has such an id. */
const DERIVED_ID = /^[\da-f]{32}$/;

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

  /**
   * The sub-task, readdressed to the shard of its root. `undefined` if it is there already, or must stay in the partition
   * of its key or its id.
   */
  besideRoot(child: AddChild, root: LiveRoot): AddChild | undefined {
    const { shardMap } = this.broker;
    const { node, entry } = child;
    const { shard } = root.owner;
    const mailbox = mailboxOf(child, root);
    if (node.shard === shard || node.detached || !shardMap.isSplit(mailbox)) return undefined;
    if (entryFlags(entry, 0) & (Flag.serial | Flag.affinity) || !this.isDerived(node.id)) return undefined;
    const partitions = shardMap.partitions(mailbox);
    const number = partitions.findIndex((name) => shardMap.shardOf(name) === shard);
    if (number < 0) return undefined;
    const partition = partitions[number]!;
    const placed = placedEntry(entry, child.partition, partition, number);
    return { ...child, node: { ...node, shard }, partition, entry: placed };
  }

  /** Chooses the partition of a sub-task whose id the tree has never used. */
  choose(child: AddChild, root: LiveRoot): AddChild {
    const { shardMap, advisor } = this.broker;
    const mailbox = mailboxOf(child, root);
    if (child.room !== Room.enough || !shardMap.isSplit(mailbox)) return child;
    // Roots in fewer shards would leave the other partitions unused.
    if (shardMap.partitions(root.mailbox).length < shardMap.partitions(mailbox).length) return child;
    if (root.owner.trees.writer.ledgerOf(root.slot)?.nodes.at(-MAX_BESIDE_ROOT)?.outcome === 0) return child;
    const beside = this.besideRoot(child, root);
    return beside && advisor.mayStay(mailbox, beside.partition) ? beside : child;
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

  private isDerived(id: string): boolean {
    return DERIVED_ID.test(id);
  }
}

function mailboxOf({ node }: AddChild, root: TaskName): string {
  return qualified(namespaceOf(root.mailbox), node.mailbox);
}
