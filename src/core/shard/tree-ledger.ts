import type { IdKey } from '../../std/hash/id-hash.ts';
import { hashId, idKey } from '../../std/hash/id-hash.ts';

/** The number of the root in its own ledger. */
export const ROOT = 0;

/** The size of an encoded node without its names, at most, in bytes. */
const NODE_BYTES = 64;
/** The size of an encoded entry of {@link TreeLedger.earlier}, at most, and how many of them a replay keeps. */
const EARLIER_BYTES = 16;
const MAX_EARLIER = 10_000;
/** `Outcome.cancelled`. */
const CANCELLED = 3;
/** The same in all clusters, because a ledger may be restored in another one. */
const NAME_KEY: IdKey = idKey('');

/** A descendant of the root of a tree. See `agenthub.v1.TreeNode` for the fields. */
export interface TreeNode {
  readonly number: number;
  readonly parent: number;
  readonly mailbox: string;
  readonly id: string;
  readonly type: string;
  readonly detached: boolean;
  readonly shard: number;
  readonly cost: number;
  readonly costReported: boolean;
  /** An `agenthub.v1.Outcome`; 0 until the task has ended. */
  readonly outcome: number;
  /** Unix milliseconds, or 0. */
  readonly acceptedAt: number;
  readonly startedAt: number;
  readonly finishedAt: number;
}

/** A change of a ledger, or all of it. Applying a change twice has the same effect as applying it once. */
export interface LedgerChange {
  readonly reportedCost?: number | undefined;
  /** New nodes, and nodes that replace those with the same number. */
  readonly nodes: readonly TreeNode[];
  /** See {@link TreeLedger.earlier}. */
  readonly earlier?: ReadonlyMap<bigint, number> | undefined;
  readonly firstAcceptedAt?: number | undefined;
}

/** The reported cost of a task and, if the task is the root of a tree, its descendants. */
export class TreeLedger implements LedgerChange {
  /** The sum of what the task's own deliveries have reported. */
  reportedCost: number | undefined;
  /** By number, from 1. */
  readonly nodes: TreeNode[] = [];
  /** The outcomes of the descendants that the root had before it was replayed, by the hashes of their names. */
  earlier: ReadonlyMap<bigint, number> | undefined;
  /** When the task was accepted before its first replay, in Unix milliseconds. The keys of its steps derive from that. */
  firstAcceptedAt: number | undefined;
  /** The sum of the cost of all nodes. */
  descendantCost = 0;
  /** An upper bound of the size of the encoded nodes, including the earlier ones. */
  bytes = 0;
  private readonly numbers = new Map<string, number>();
  private readonly children = new Map<number, number[]>();

  /** @throws RangeError if a new node does not follow the last one, or precedes its parent. */
  apply({ reportedCost, nodes, earlier = this.earlier, firstAcceptedAt }: LedgerChange): this {
    this.firstAcceptedAt = firstAcceptedAt ?? this.firstAcceptedAt;
    this.reportedCost = reportedCost ?? this.reportedCost;
    this.bytes += EARLIER_BYTES * ((earlier?.size ?? 0) - (this.earlier?.size ?? 0));
    this.earlier = earlier;
    for (const node of nodes) {
      const before = this.nodes[node.number - 1];
      if (!before) this.index(node);
      this.nodes[node.number - 1] = node;
      this.descendantCost += node.cost - (before?.cost ?? 0);
    }
    return this;
  }

  /** The node of a task. `mailbox` has no namespace. */
  find(mailbox: string, id: string): TreeNode | undefined {
    return this.nodes[(this.numbers.get(keyOf(mailbox, id)) ?? 0) - 1];
  }

  /** How a descendant with this name has ended before the root was replayed, if there was one. */
  earlierOutcome(mailbox: string, id: string): number | undefined {
    return this.earlier?.get(hashOf(mailbox, id));
  }

  /** The {@link earlier} descendants after a replay of the root. A detached one that has not ended keeps its id. */
  earlierAfterReplay(): ReadonlyMap<bigint, number> {
    const ended = this.nodes
      .filter(({ outcome, detached }) => outcome !== 0 || !detached)
      .map(({ mailbox, id, outcome }) => [hashOf(mailbox, id), outcome || CANCELLED] as const);
    return new Map([...(this.earlier ?? []), ...ended].slice(-MAX_EARLIER));
  }

  /** The number of children of a node, or of the {@link ROOT}. */
  childCount(number: number): number {
    return this.children.get(number)?.length ?? 0;
  }

  /**
   * The tasks to cancel when a node or the {@link ROOT} ends. For a node these are its children, whose ends cancel
   * theirs. The ledger ends with the root, so the root cancels all descendants at once.
   */
  orphansOf(number: number): TreeNode[] {
    const nodes =
      number === ROOT ? this.nodes : (this.children.get(number) ?? []).map((child) => this.nodes[child - 1]!);
    return nodes.filter(({ outcome, detached }) => outcome === 0 && !detached);
  }

  private index(node: TreeNode): void {
    const { number, parent } = node;
    if (number !== this.nodes.length + 1 || parent >= number)
      throw new RangeError(`node ${number} of a tree is out of order`);
    this.numbers.set(keyOf(node.mailbox, node.id), number);
    const siblings = this.children.get(parent);
    if (siblings) siblings.push(number);
    else this.children.set(parent, [number]);
    this.bytes += nodeBytes(node);
  }
}

/** How much a node adds to {@link TreeLedger.bytes}. */
export function nodeBytes({ mailbox, id, type }: Pick<TreeNode, 'mailbox' | 'id' | 'type'>): number {
  return NODE_BYTES + Buffer.byteLength(mailbox + id + type);
}

/** A mailbox has no control characters. */
function keyOf(mailbox: string, id: string): string {
  return `${mailbox}\n${id}`;
}

function hashOf(mailbox: string, id: string): bigint {
  const name = Buffer.from(keyOf(mailbox, id));
  const hash = new Uint32Array(4);
  hashId(name, 0, name.length, NAME_KEY, hash);
  return (BigInt(hash[0]!) << 32n) | BigInt(hash[1]!);
}
