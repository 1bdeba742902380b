import type { IdKey } from '../../std/hash/id-hash.ts';
import { hashId, idKey } from '../../std/hash/id-hash.ts';
import type { CostAccount, RunningCost } from '../cost/account.ts';
import { countedCost } from '../cost/account.ts';
import { bareName } from '../namespace.ts';
import type { TaskName } from '../task-name.ts';

/** The number of the root in its own ledger. */
export const ROOT = 0;

/** The size of an encoded node without its names, at most, in bytes. */
const NODE_BYTES = 64;
/** The size of an encoded entry of {@link TreeLedger.earlier}, at most, and how many of them a replay keeps. */
const EARLIER_BYTES = 16;
const MAX_EARLIER = 10_000;
/** The same for {@link TreeLedger.routedInputs}. */
const ROUTED_INPUT_BYTES = 24;
const MAX_ROUTED_INPUTS = 1000;
/** Up to this size, a ledger and the cancellation of its nodes fit into a log record with the root's result. */
const MAX_WHOLE_BYTES = 1024 * 1024;
/** The room for the keys of all nodes. It is beside the limits on {@link TreeLedger.bytes}, so a key never refuses anything. */
const MAX_KEY_BYTES = 256 * 1024;
/** `Outcome.succeeded` and `Outcome.cancelled`. */
export const SUCCEEDED = 1;
export const CANCELLED = 3;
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
  /** These are absent if they are 0 or false. */
  readonly replays?: number;
  readonly questionNumber?: number;
  readonly questionEvent?: number;
  readonly keepsResult?: boolean;
  readonly running?: RunningCost | undefined;
  readonly isAwaited?: boolean;
  readonly hasSteps?: boolean;
  readonly firstAcceptedAt?: number;
  readonly mayRestart?: boolean;
  readonly isPublished?: boolean;
  readonly isSurvivor?: boolean;
  readonly hasKey?: boolean;
  readonly key?: string;
}

/** See `agenthub.v1.FormerRoot`. */
export interface FormerRoot extends TaskName {
  readonly replays: number;
}

/** See `agenthub.v1.EndedRoot`. */
export interface EndedRoot {
  readonly cost: number;
  readonly budget: number;
  readonly keepsResult: boolean;
}

/** The question that an input was sent for: the number of the node, and that of the root's event. */
export interface RoutedInput {
  readonly node: number;
  readonly event: number;
}

/** A change of a ledger, or all of it. Applying a change twice has the same effect as applying it once. */
export interface LedgerChange {
  readonly reportedCost?: number | undefined;
  readonly account?: CostAccount | undefined;
  /** New nodes, and nodes that replace those with the same number. */
  readonly nodes: readonly TreeNode[];
  /** See {@link TreeLedger.earlier}. */
  readonly earlier?: ReadonlyMap<bigint, number> | undefined;
  readonly firstAcceptedAt?: number | undefined;
  readonly replays?: number | undefined;
  readonly awaitsSubtasks?: boolean | undefined;
  readonly earlierCost?: number | undefined;
  readonly budget?: number | undefined;
  readonly endedRoot?: EndedRoot | undefined;
  readonly formerRoots?: readonly FormerRoot[] | undefined;
  readonly hasUnlistedChildren?: boolean | undefined;
  /** Added to {@link TreeLedger.routedInputs}. */
  readonly routedInputs?: ReadonlyMap<bigint, RoutedInput> | undefined;
}

/** The reported cost of a task and, if the task is the root of a tree, its descendants. */
export class TreeLedger implements LedgerChange {
  /** The sum of what the task's own deliveries have reported. */
  reportedCost: number | undefined;
  /** What its last deliveries have reported and reserved while they ran. */
  account: CostAccount | undefined;
  /** By number, from 1. */
  readonly nodes: TreeNode[] = [];
  /** The outcomes of the descendants that the root had before it was replayed, by the hashes of their names. */
  earlier: ReadonlyMap<bigint, number> | undefined;
  /** When the task was accepted before its first replay, in Unix milliseconds. The keys of its steps derive from that. */
  firstAcceptedAt: number | undefined;
  /** How often the root was replayed with its steps, which keeps the nodes. */
  replays = 0;
  /** Whether a replay of the root must keep the nodes: a descendant has steps or has outlived its parent, or the root has a former one. */
  mustStay = false;
  /** How many survivors have not ended. They need the ledger, also after the end of the root. */
  survivors = 0;
  /** Set if the ledger belongs to the kept result of the root. */
  endedRoot: EndedRoot | undefined;
  /** Set once a replay has detached the task from its root. See `agenthub.v1.TreeLedger.former_roots`. */
  formerRoots: readonly FormerRoot[] | undefined;
  /** Whether the task may have sub-tasks that no lasting ledger lists. */
  hasUnlistedChildren: boolean | undefined;
  /** Whether the task awaited sub-tasks when it was last idle. */
  awaitsSubtasks: boolean | undefined;
  /** Of a detached sub-task that continues: the part of its tree's cost that its earlier nodes have counted. */
  earlierCost: number | undefined;
  /** Replaces the task's own budget, if a replay has raised that. */
  budget: number | undefined;
  /** The latest inputs that the root has got for its descendants, oldest first, by their {@link inputHash}. */
  routedInputs: Map<bigint, RoutedInput> | undefined;
  /** What all nodes count against the budget. */
  descendantCost = 0;
  /** An upper bound of the size of the encoded nodes, including the earlier ones, but without their keys. */
  bytes = 0;
  keyBytes = 0;
  private readonly numbers = new Map<string, number>();
  private readonly children = new Map<number, number[]>();

  /** @throws RangeError if a new node does not follow the last one, or precedes its parent. */
  apply(change: LedgerChange): this {
    const { reportedCost, nodes, earlier = this.earlier, firstAcceptedAt, replays, routedInputs } = change;
    this.replays = replays ?? this.replays;
    this.awaitsSubtasks = change.awaitsSubtasks ?? this.awaitsSubtasks;
    this.earlierCost = change.earlierCost ?? this.earlierCost;
    this.budget = change.budget ?? this.budget;
    this.endedRoot = change.endedRoot ?? this.endedRoot;
    this.formerRoots = change.formerRoots ?? this.formerRoots;
    this.hasUnlistedChildren = change.hasUnlistedChildren ?? this.hasUnlistedChildren;
    if (this.formerRoots) this.mustStay = true;
    if (routedInputs) this.addRoutedInputs(routedInputs);
    this.firstAcceptedAt = firstAcceptedAt ?? this.firstAcceptedAt;
    this.reportedCost = reportedCost ?? this.reportedCost;
    this.account = change.account ?? this.account;
    this.bytes += EARLIER_BYTES * ((earlier?.size ?? 0) - (this.earlier?.size ?? 0));
    this.earlier = earlier;
    for (const node of nodes) {
      const before = this.nodes[node.number - 1];
      if (!before) this.index(node);
      this.nodes[node.number - 1] = node;
      if (node.hasSteps || node.isSurvivor) this.mustStay = true;
      this.survivors += Number(isOpenSurvivor(node)) - Number(before !== undefined && isOpenSurvivor(before));
      this.descendantCost +=
        countedCost(node.cost, node.running) - countedCost(before?.cost ?? 0, before?.running);
    }
    return this;
  }

  /** The number of descendants. One that has run again after a replay counts once. */
  get size(): number {
    return this.numbers.size;
  }

  /** The node of a task: the latest one, or the one from after so many `replays`. `mailbox` has no namespace. */
  find(mailbox: string, id: string, replays?: number): TreeNode | undefined {
    const latest = this.nodes[(this.numbers.get(keyOf(mailbox, id)) ?? 0) - 1];
    if (!latest || replays === undefined || replays === (latest.replays ?? 0)) return latest;
    return this.nodes.find(
      (node) => node.id === id && node.mailbox === mailbox && (node.replays ?? 0) === replays,
    );
  }

  /** Whether the tree has had this task, in any run of its root. */
  hasHad(mailbox: string, id: string): boolean {
    return (this.find(mailbox, id) ?? this.earlierOutcome(mailbox, id)) !== undefined;
  }

  /** Whether the task was created after the last replay of the root. */
  isCurrent({ replays = 0 }: TreeNode): boolean {
    return replays === this.replays;
  }

  /** Whether the task runs again if its id is published again. A detached one that has not ended continues. */
  runsAgain(node: TreeNode): boolean {
    if (node.isSurvivor) return false;
    if (node.outcome === SUCCEEDED) return node.mayRestart === true && this.formerRootOf(node) !== undefined;
    return !this.isCurrent(node) && (node.outcome !== 0 || !node.detached);
  }

  /** The root that the task of a node names, unless that is the root of this ledger. It has no namespace. */
  formerRootOf({ replays = 0 }: Pick<TreeNode, 'replays'>): FormerRoot | undefined {
    return this.formerRoots?.find((root) => replays <= root.replays);
  }

  /** The latest nodes whose results no root keeps from retention, because they have succeeded under a former one. */
  formerResults(): TreeNode[] {
    return this.descendantsOf(ROOT).filter(
      (node) =>
        node.outcome === SUCCEEDED && node.keepsResult && !node.isPublished && this.formerRootOf(node),
    );
  }

  /** Whether a new node may have this key. */
  hasRoomFor(key: string): boolean {
    return this.keyBytes + keyBytesOf(key) <= MAX_KEY_BYTES;
  }

  /** Whether the parent of a task may still ask for its result. A parent that has failed may run again. */
  needsResultOf(mailbox: string, id: string): boolean {
    const node = this.find(mailbox, id);
    return node !== undefined && this.parentOf(node)?.outcome !== SUCCEEDED;
  }

  /** Like {@link needsResultOf}, if the root never runs again. */
  survivorNeedsResultOf(mailbox: string, id: string): boolean {
    return this.survivors > 0 && this.find(mailbox, id)?.parent !== ROOT && this.needsResultOf(mailbox, id);
  }

  /** The latest node of the task's parent; `undefined` for a child of the root. */
  parentOf(node: TreeNode): TreeNode | undefined {
    const parent = this.nodes[node.parent - 1];
    return parent && this.find(parent.mailbox, parent.id);
  }

  /** The number of a task in the tree of this root. Both names have their namespace. */
  numberOf({ mailbox, id }: TaskName, root: TaskName): number | undefined {
    return id === root.id && mailbox === root.mailbox ? ROOT : this.find(bareName(mailbox), id)?.number;
  }

  /** The latest nodes of the children of a node, or of the {@link ROOT}. */
  childrenOf(number: number): TreeNode[] {
    return (this.children.get(number) ?? []).map((child) => this.nodes[child - 1]!);
  }

  /** The latest nodes of the descendants of a node, or of the {@link ROOT}, depth first. */
  descendantsOf(number: number): TreeNode[] {
    return this.childrenOf(number).flatMap((node) => [node, ...this.descendantsOf(node.number)]);
  }

  /** The latest nodes of the tasks that a replay may continue: neither they nor their ancestors have succeeded. */
  unsuccessful(number = ROOT): TreeNode[] {
    return this.childrenOf(number)
      .filter(({ outcome }) => outcome !== SUCCEEDED)
      .flatMap((node) => [node, ...this.unsuccessful(node.number)]);
  }

  /**
   * A published task that has not succeeded, and that a replay of the root may not publish again: its parent has succeeded,
   * or has steps, and a finished step publishes nothing. A task with a kept result continues when that is requested.
   */
  leftBehind(rootHasSteps: boolean): TreeNode | undefined {
    const undone = (parent: number): TreeNode[] =>
      this.childrenOf(parent).filter(
        (node) => isPublished(node) && node.outcome !== SUCCEEDED && !node.detached && !node.isSurvivor,
      );
    const below = (parent: number, hasSteps: boolean): TreeNode[] => [
      ...(hasSteps ? undone(parent).filter(({ keepsResult }) => !keepsResult) : []),
      ...this.childrenOf(parent).flatMap((node) =>
        node.outcome === SUCCEEDED ? undone(node.number) : below(node.number, node.hasSteps === true),
      ),
    ];
    return below(ROOT, rootHasSteps)[0];
  }

  /** The nodes that become survivors when a node or the {@link ROOT} succeeds, as they are then. */
  survivorsOf(number: number): TreeNode[] {
    const currentChildren = (parent: number): TreeNode[] =>
      this.childrenOf(parent).filter((node) => this.isCurrent(node));
    const subtree = (node: TreeNode): TreeNode[] => [node, ...currentChildren(node.number).flatMap(subtree)];
    return currentChildren(number)
      .filter((node) => isOpen(node) && isPublished(node))
      .flatMap(subtree)
      .filter(({ isSurvivor }) => !isSurvivor)
      .map((node) => ({ ...node, isSurvivor: true }));
  }

  /** The survivors that have not ended. */
  openSurvivors(): TreeNode[] {
    return this.survivors > 0 ? this.nodes.filter(isOpenSurvivor) : [];
  }

  /**
   * The whole ledger, for the kept result of the root. A large one loses its keys, and the names of the tasks that the root has
   * cancelled.
   */
  afterEnd(endedRoot: EndedRoot): LedgerChange {
    const { reportedCost, account, earlier, replays, formerRoots, earlierCost } = this;
    const keepsKeys = this.bytes + this.keyBytes <= MAX_WHOLE_BYTES;
    const nodes = this.nodes
      .map((node) => (keepsKeys ? node : { ...node, key: '' }))
      .map((node) =>
        this.bytes > MAX_WHOLE_BYTES && isOpen(node) && !node.isSurvivor
          ? { ...node, mailbox: '', id: '', type: '', outcome: CANCELLED }
          : node,
      );
    return { reportedCost, account, earlier, replays, formerRoots, earlierCost, nodes, endedRoot };
  }

  /**
   * The change for a replay of the root. Unless the replay keeps the tree, the change applies to an empty ledger. It then has
   * the names of the nodes, and the first time of acceptance, because the root's first step may have been cut off.
   */
  afterReplay(keepsTree: boolean, acceptedAt: number, budget = this.budget): LedgerChange {
    return keepsTree
      ? { nodes: [], replays: this.replays + 1, budget }
      : {
          nodes: [],
          earlier: this.earlierAfterReplay(),
          firstAcceptedAt: this.firstAcceptedAt ?? acceptedAt,
          budget,
        };
  }

  /** The event number in the root of the task's open question, or 0. */
  openQuestionOf(node: TreeNode): number {
    return this.isCurrent(node) ? (node.questionEvent ?? 0) : 0;
  }

  /** The nodes that have an open question, oldest question first. */
  asking(): TreeNode[] {
    return this.nodes
      .filter((node) => this.openQuestionOf(node) > 0)
      .sort((a, b) => this.openQuestionOf(a) - this.openQuestionOf(b));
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
   * theirs. The ledger may end with the root, so the root cancels all descendants at once, except the survivors.
   */
  orphansOf(number: number): TreeNode[] {
    if (number === ROOT) return this.nodes.filter((node) => isOpen(node) && !node.isSurvivor);
    const hasSucceeded = this.nodes[number - 1]!.outcome === SUCCEEDED;
    return this.childrenOf(number).filter(
      (node) => isOpen(node) && !(hasSucceeded && node.isSurvivor && isPublished(node)),
    );
  }

  private index(node: TreeNode): void {
    const { number, parent } = node;
    if (number !== this.nodes.length + 1 || parent >= number)
      throw new RangeError(`node ${number} of a tree is out of order`);
    const replaced = this.find(node.mailbox, node.id);
    const formerSiblings = replaced && this.children.get(replaced.parent);
    formerSiblings?.splice(formerSiblings.indexOf(replaced!.number), 1);
    this.numbers.set(keyOf(node.mailbox, node.id), number);
    // A task that continues keeps its children, so both of its nodes share one list.
    const continues =
      node.firstAcceptedAt !== undefined && node.firstAcceptedAt === replaced?.firstAcceptedAt;
    const kept = continues && this.children.get(replaced.number);
    if (kept) this.children.set(number, kept);
    const siblings = this.children.get(parent);
    if (siblings) siblings.push(number);
    else this.children.set(parent, [number]);
    this.bytes += nodeBytes(node);
    this.keyBytes += keyBytesOf(node.key);
  }

  private addRoutedInputs(added: ReadonlyMap<bigint, RoutedInput>): void {
    const inputs = (this.routedInputs ??= new Map<bigint, RoutedInput>());
    const before = inputs.size;
    for (const [hash, input] of added) inputs.set(hash, input);
    for (const oldest of inputs.keys()) {
      if (inputs.size <= MAX_ROUTED_INPUTS) break;
      inputs.delete(oldest);
    }
    this.bytes += ROUTED_INPUT_BYTES * (inputs.size - before);
  }
}

/** Whether the parent has published the task, instead of only requesting its result. */
export function isPublished(node: TreeNode): boolean {
  return !node.keepsResult || node.isPublished === true;
}

/** Whether the task is unfinished, and depends on this ledger. A detached one has its own. */
function isOpen({ outcome, detached }: TreeNode): boolean {
  return outcome === 0 && !detached;
}

function isOpenSurvivor(node: TreeNode): boolean {
  return node.isSurvivor === true && isOpen(node);
}

/** The key of an input in {@link TreeLedger.routedInputs}, and in a sealed part. */
export function inputHash(inputId: string): bigint {
  return hashOf('', inputId);
}

/** How much a node adds to {@link TreeLedger.bytes}. */
export function nodeBytes({ mailbox, id, type }: Pick<TreeNode, 'mailbox' | 'id' | 'type'>): number {
  return NODE_BYTES + Buffer.byteLength(mailbox + id + type);
}

/** With the tag and the length of its field. */
function keyBytesOf(key = ''): number {
  return key === '' ? 0 : Buffer.byteLength(key) + 4;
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
