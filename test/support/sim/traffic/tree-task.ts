import { countedCost } from '../../../../src/core/cost/account.ts';
import type { TreeNode } from '../../../../src/core/shard/tree-ledger.ts';
import type { GeneratedTask } from './client.ts';
import type { TaskHistory } from '../checkers/ledger.ts';
import { InvariantViolation } from '../checkers/ledger.ts';

/** A cost that a handler has reported. Until the settlement is acknowledged, it may count or not. */
export interface CostReport {
  readonly cost: number;
  isAccepted: boolean;
}

/** The model of a root or a sub-task: what its handlers do, and what the log says about it. */
export class TreeTask {
  readonly published: GeneratedTask;
  readonly history: TaskHistory;
  readonly parent: TreeTask | undefined;
  /** Whether its parent's handler waits for it. */
  readonly isAwaited: boolean;
  readonly depth: number;
  /** Drawn at its first delivery. All deliveries publish the same ones. */
  children: readonly TreeTask[] | undefined;
  readonly reports: CostReport[] = [];
  /** Whether it has reached the log of its shard. */
  exists = false;
  /** Its outcome in the log; 0 until it has ended. */
  outcome = 0;
  /** A root reports this to its parent. Unless the root has succeeded, its ledger still gets the costs of its descendants. */
  descendantCostAtEnd = 0;
  /** Whether an ancestor that it is attached to has ended. */
  isOrphan = false;
  /** How many results of it have reached the log of a reply mailbox. */
  results = 0;
  /** For a root: how often its dead letter was replayed. */
  replays = 0;
  /** How many batches of its sub-tasks have no answer yet. */
  openBatches = 0;
  /** Its latest node in the ledger of its root. */
  node: TreeNode | undefined;
  /** For a root: the tasks in its ledger, in order of creation. */
  readonly members: TreeTask[] = [];

  constructor(published: GeneratedTask, history: TaskHistory, parent?: TreeTask, isAwaited = false) {
    this.published = published;
    this.history = history;
    this.parent = parent;
    this.isAwaited = isAwaited;
    this.depth = parent ? parent.depth + 1 : 0;
    if (parent && (parent.outcome !== 0 || parent.isOrphan)) this.ancestorEnded();
  }

  get id(): string {
    return this.published.fields.id;
  }

  get estimate(): number {
    return this.published.fields.cost ?? 0;
  }

  get budget(): number {
    return this.published.fields.budget ?? 0;
  }

  get isAttached(): boolean {
    return this.published.fields.parent?.detached === false;
  }

  /** The task whose ledger has the children of this one. */
  get root(): TreeTask {
    return this.isAttached ? this.parent!.root : this;
  }

  /** For a root: what its descendants count against its budget. */
  get descendantCost(): number {
    return this.members.reduce((sum, { node }) => sum + countedCost(node!.cost, node!.running), 0);
  }

  /** Whether a report may have arrived after the abort of its lease. */
  get mayReportLate(): boolean {
    return this.reports.some(({ isAccepted }) => !isAccepted);
  }

  /** Call when the log has its end. A dead letter ends again when it is purged. */
  ended(outcome: number): void {
    if (this.outcome !== 0) return;
    this.outcome = outcome;
    this.descendantCostAtEnd = this.descendantCost;
    for (const child of this.children ?? []) child.ancestorEnded();
  }

  /** Call when the log has the replay of this root, which starts a new tree. */
  replayed(): void {
    this.replays++;
    this.outcome = 0;
    this.members.length = 0;
    this.children = undefined;
  }

  violation(message: string): InvariantViolation {
    return new InvariantViolation(`${this.published.fields.to} ${this.id} ${message}`);
  }

  private ancestorEnded(): void {
    if (!this.isAttached) return;
    this.isOrphan = this.history.cancelRequested = true;
    for (const child of this.children ?? []) child.ancestorEnded();
  }
}
