import { countedCost } from '../../../../src/core/cost/account.ts';
import { Outcome } from '../../../../src/core/shard/state.ts';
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
  /** A root reports this to its parent. Its ledger may still get the costs of its descendants. */
  descendantCostAtEnd = 0;
  /** Whether the end of an ancestor cancels it. */
  isOrphan = false;
  /** Whether it or an ancestor was published by a parent whose success is in the ledger, so that it outlives its root. */
  survives = false;
  /** Whether its root has ended before its result was passed on. A failure is then not sent. */
  mayBeObsolete = false;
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
    if (!parent || !this.isAttached) return;
    this.survives = parent.survives;
    // It may still be created if the end of its parent has not reached the root.
    if (parent.outcome !== 0) this.parentEnded();
    if (parent.isOrphan && !this.survives) this.orphaned();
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

  get isPublished(): boolean {
    const { keepResult, parent } = this.published.fields;
    return !(keepResult && parent?.privateId);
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
    for (const child of this.attachedChildren) child.parentEnded();
    if (this.isAttached) return;
    if (outcome === Outcome.succeeded) this.successCounted();
    for (const child of this.attachedChildren) child.rootEnded();
    for (const member of this.members.filter(({ survives, results }) => !survives && results === 0))
      if (member.history.fields.keepResult) member.history.mayLoseFailure = member.mayBeObsolete = true;
  }

  /** Call when the task's success is in the ledger of its root, before the root's own end. */
  successCounted(): void {
    for (const child of this.attachedChildren)
      if (child.isPublished && child.node?.outcome === 0) child.survive();
  }

  /** Call when the log has the replay of this root. It starts a new tree, unless the ledger has had survivors. */
  replayed(): void {
    this.replays++;
    this.outcome = 0;
    if (!this.members.some(({ survives }) => survives)) this.members.length = 0;
    this.children = undefined;
  }

  violation(message: string): InvariantViolation {
    return new InvariantViolation(`${this.published.fields.to} ${this.id} ${message}`);
  }

  private get attachedChildren(): TreeTask[] {
    return this.children?.filter(({ isAttached }) => isAttached) ?? [];
  }

  private parentEnded(): void {
    if (this.parent!.outcome !== Outcome.succeeded || !this.isPublished) this.orphaned();
  }

  private rootEnded(): void {
    if (!this.survives) this.orphaned();
    for (const child of this.attachedChildren) child.rootEnded();
  }

  private orphaned(): void {
    this.isOrphan = this.history.cancelRequested = true;
  }

  private survive(): void {
    this.survives = true;
    for (const child of this.attachedChildren) child.survive();
  }
}
