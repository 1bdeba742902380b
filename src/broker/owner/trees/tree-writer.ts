import { lateReplayRisk } from '../../../core/shard/late-replay.ts';
import { finalCost, withoutReservations } from '../../../core/cost/account.ts';
import { bareName, namespaceOf, qualified } from '../../../core/namespace.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, Kind } from '../../../core/shard/task-table.ts';
import type { Budget } from '../../../core/shard/tree-budget.ts';
import type { LedgerChange, TreeNode } from '../../../core/shard/tree-ledger.ts';
import { isPublished, nodeBytes, ROOT, TreeLedger } from '../../../core/shard/tree-ledger.ts';
import type { TreeLimits } from '../../../core/shard/tree-limits.ts';
import { treeRefusal } from '../../../core/shard/tree-limits.ts';
import { HubError } from '../../../std/errors.ts';
import type { Logger } from '../../../std/logger.ts';
import { SURVIVOR_LEVEL } from '../../../wire/feature-level.ts';
import type { ResultOutcome } from '../../../wire/native/tasks/result.ts';
import { neverPublished, readTaskParent } from '../../../wire/native/tasks/task-parent.ts';
import { ResultFieldsScan } from '../../../wire/native/tasks/result-fields.ts';
import { hasNoReply } from '../../../wire/native/tasks/no-reply.ts';
import { entryBody } from '../../../wire/records/entry.ts';
import { encodeLedger } from '../../../wire/records/tree-ledger.ts';
import type { TaskName } from '../../../core/task-name.ts';
import type { TaskEnded } from '../../../wire/records/tree-message.ts';
import { ANCESTOR_ERASED } from '../../../wire/records/tree-message.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { OutboxWriter, TreeReport } from '../log/outbox-writer.ts';
import { memberOf } from '../base/membership.ts';
import type { OverdraftOptions } from './overdraft.ts';
import { Overdraft } from './overdraft.ts';
import type { StreamQuota } from '../streams/stream-quota.ts';
import { treesMustEnd } from '../streams/stream-quota.ts';
import { addresseeOf, fieldsOf, parentOf } from '../base/task-fields.ts';

/** A sub-task that is ready to be sent to its shard. */
export interface NewChild {
  /** Without the namespace. */
  readonly parent: TaskName;
  readonly depth: number;
  readonly node: Pick<
    TreeNode,
    'mailbox' | 'id' | 'type' | 'detached' | 'shard' | 'cost' | 'hasSteps' | 'firstAcceptedAt'
  >;
  /** The mailbox or partition that the entry goes to. */
  readonly partition: string;
  readonly entry: Uint8Array;
  /** If the sub-task continues after a replay: the entry with its state, which is sent instead. */
  readonly continued?: Uint8Array;
  /** See `agenthub.v1.TaskParent.only_if_exists`. The entry lacks that field. */
  readonly onlyIfExists?: boolean;
}

/** Options of {@link TreeWriter}. */
export interface TreeWriterOptions extends OverdraftOptions {
  readonly state: ShardState;
  readonly shardMap: ShardMap;
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
  readonly leaseTable: LeaseTable;
  readonly quota: StreamQuota;
  readonly events: EventWriter;
  readonly treeLimits: TreeLimits;
  readonly featureLevel: () => number;
  readonly logger: Logger;
}

/**
 * Writes the changes of task trees to the log. The root's owner keeps the ledger of the whole tree, and sends both
 * the descendants and their cancellations through its outbox, so a cancellation can't overtake its task.
 */
export class TreeWriter {
  private readonly options: TreeWriterOptions;
  /** The ledgers that this owner has changed, including the uncommitted changes, by slot. */
  private readonly ledgers = new Map<number, TreeLedger>();
  /** The number of changes that are written but not applied from the log yet, by slot. */
  private readonly pending = new Map<number, number>();
  /** For parents that have lost a worker: whether their current delivery has published an unfinished child, by slot. */
  private readonly published = new Map<number, { delivery: number; isAnyOpen: boolean }>();
  private readonly overdraft: Overdraft;
  private readonly fields = new ResultFieldsScan();

  constructor(options: TreeWriterOptions) {
    this.options = options;
    this.overdraft = new Overdraft(options);
  }

  /** The ledger of a task, including uncommitted changes. */
  ledgerOf(slot: number): TreeLedger | undefined {
    const changed = this.ledgers.size > 0 ? this.ledgers.get(slot) : undefined;
    return changed ?? this.options.state.streams.get(slot)?.ledger;
  }

  /** The ledger of a root, if it has survivors that have not ended. */
  ledgerOfSurvivors(slot: number): TreeLedger | undefined {
    const ledger = this.ledgerOf(slot);
    return ledger?.survivors ? ledger : undefined;
  }

  /** The budget of the root in this slot, or of the root whose kept result has the ledger. */
  budgetOf(slot: number): Budget {
    const ledger = this.ledgerOf(slot) ?? new TreeLedger();
    const { cost, budget } = ledger.endedRoot ?? fieldsOf(this.options.state, slot);
    return { ledger, cost, budget };
  }

  /** Whether a replay of the task keeps its tree: it has steps, or see `TreeLedger.mustStay`. */
  keepsTree(slot: number): boolean {
    return this.options.events.journalOf(slot).hasSteps || this.ledgerOf(slot)?.mustStay === true;
  }

  /** The Unix millisecond from which the keys of the task's steps derive. */
  firstAcceptedAt(slot: number): number {
    return Math.floor(this.ledgerOf(slot)?.firstAcceptedAt ?? this.options.state.tasks.accepted[slot]!);
  }

  /** Whether the task is a sub-task that has begun, so that its state must outlast its cancellation. */
  mayContinue(slot: number): boolean {
    const { state, leaseTable, events } = this.options;
    if ((state.tasks.flags[slot]! & Flag.child) === 0) return false;
    return leaseTable.issued(slot) > 0 || events.count(slot) > 0;
  }

  /** Call when the root has accepted a child of the task in this slot. */
  childAccepted(slot: number, isOpen: boolean): void {
    const { state, leaseTable } = this.options;
    if ((state.tasks.flags[slot]! & Flag.lost) === 0) return;
    const delivery = leaseTable.delivery(slot);
    if (isOpen || this.published.get(slot)?.delivery !== delivery)
      this.published.set(slot, { delivery, isAnyOpen: isOpen });
  }

  /** Call when a child of the task in this slot was added after the end of their root, whose record therefore lacks it. */
  lateChildAccepted(slot: number): void {
    const { leaseTable, logWriter } = this.options;
    if (leaseTable.hasEnded(slot) || this.ledgerOf(slot)?.hasUnlistedChildren) return;
    this.change(slot, { nodes: [], hasUnlistedChildren: true });
    logWriter.touch();
  }

  /**
   * Whether the handler of a held task waits for sub-tasks. A handler that has only requested ended ones does not: their
   * results may crash its worker before the broker learns that the handler runs again.
   */
  waitsForChildren(slot: number): boolean {
    const { leaseTable } = this.options;
    if (!leaseTable.windows.isWaiting(slot)) return false;
    const published = this.published.get(slot);
    return published?.delivery !== leaseTable.delivery(slot) || published.isAnyOpen;
  }

  /** Continues a task if it is idle. Its name has its namespace. */
  wake(task: TaskName, now: number): void {
    const { outbox, shardMap } = this.options;
    outbox.sendTreeMessage(shardMap.shardOf(task.mailbox), { kind: 'wake', root: task }, now);
  }

  /** Whether the ledger of a task has changes that a snapshot would lack. */
  hasPendingChanges(slot: number): boolean {
    return (this.pending.get(slot) ?? 0) > 0;
  }

  /** Call when a change of the task's ledger has been applied from the log. */
  applied(slot: number): void {
    const left = (this.pending.get(slot) ?? 0) - 1;
    if (left > 0) this.pending.set(slot, left);
    // A kept result loses its ledger with the last survivor.
    else if (!this.options.state.streams.get(slot)) this.clear(slot);
    else this.pending.delete(slot);
  }

  /**
   * Adds a descendant to the tree of the root in this slot, and sends it to its shard. `isOverLimit` says that the backlog
   * has no room for it. Returns false if the {@link Overdraft} then has none either.
   *
   * @throws HubError `precondition` if its parent has ended, `exhausted` for a limit or the budget, or `not_found`.
   */
  addChild(slot: number, child: NewChild, isOverLimit: boolean, now: number): boolean {
    const { state, outbox, quota, events, treeLimits } = this.options;
    const own = fieldsOf(state, slot);
    const { id, to } = own;
    const ledger = this.ledgerOf(slot) ?? new TreeLedger();
    const { cost, budget } = ledger.endedRoot ?? own;
    const parent = numberOfParent({ mailbox: addresseeOf(state, slot), id }, ledger, child.parent);
    const survivor = ledger.nodes[parent - 1]?.isSurvivor ? ledger.nodes[parent - 1] : undefined;
    // A survivor stays in the run of the root that has created it.
    const { replays = 0 } = survivor ?? ledger;
    const body = entryBody(child.entry, 0);
    const given = readTaskParent(body, 0, body.length)!;
    // The parent has ended with the root's earlier run.
    if (replays > 0 && given.replays !== replays) throw parentEnded(child.parent);
    this.fields.read(body, 0, body.length);
    // A task with `no_reply` keeps its result for its own client, and not for its parent.
    const keepsResult = this.fields.keepResult && !hasNoReply(body);
    const node = {
      ...child.node,
      number: ledger.nodes.length + 1,
      parent,
      costReported: false,
      outcome: 0,
      acceptedAt: now,
      startedAt: 0,
      finishedAt: 0,
      ...(replays > 0 && { replays }),
      ...(keepsResult && { keepsResult }),
      ...(keepsResult && !given.privateId && { isPublished: true }),
      ...(survivor && { isSurvivor: true }),
      ...(given.hasKey && { hasKey: true }),
      ...(given.key && ledger.hasRoomFor(given.key) && { key: given.key }),
    };
    const roomBytes = events.maxLedgerBytes(slot);
    const refusal = treeRefusal({ cost, budget, ledger, roomBytes }, node, child.depth, treeLimits);
    if (refusal) throw refusal;
    // After the limits, so that a handler that has caught their refusal gets the same one again.
    if (child.onlyIfExists && !ledger.hasHad(node.mailbox, node.id)) throw neverPublished(node.id);
    events.checkLedgerRoom(slot, nodeBytes(node));
    quota.checkKeepingUp(slot);
    if (isOverLimit || quota.isFull(slot)) {
      const mailbox = qualified(namespaceOf(to), node.mailbox);
      const task = { mailbox, id: node.id, depth: child.depth, bytes: child.entry.length };
      if (this.overdraft.allows(slot, task)) this.overdraft.add(slot, task);
      else if (isOverLimit) return false;
      else throw treesMustEnd();
    }
    this.change(slot, { nodes: [node] });
    outbox.send(
      {
        destination: node.shard,
        mailbox: child.partition,
        type: node.type,
        entry: child.continued ?? child.entry,
      },
      now,
    );
    return true;
  }

  /** Call when the id of a known sub-task is sent again. A requested sub-task may be published too. */
  childRepeated(slot: number, node: TreeNode, entry: Uint8Array): void {
    if (node.outcome !== 0 || isPublished(node) || isRequest(entry)) return;
    this.change(slot, { nodes: [{ ...node, isPublished: true }] });
    this.options.logWriter.touch();
  }

  /**
   * Records the end of a descendant of the root in this slot, closes its question, and cancels its orphans. Ignores a
   * repeated report. The root may be a dead letter whose replay keeps the ledger, or the kept result of a root with survivors.
   */
  descendantEnded(slot: number, report: TaskEnded, now: number): void {
    const { task, outcome, cost, costReported, startedAt, finishedAt, run } = report;
    const ledger = this.ledgerOf(slot);
    const node = ledger?.find(task.mailbox, task.id, report.replays ?? 0);
    if (!ledger || node?.outcome !== 0) return;
    const ended = { ...node, outcome, cost, costReported, startedAt, finishedAt, running: undefined };
    if (run?.hasSteps) ended.hasSteps = true;
    if (run && outcome !== Outcome.succeeded) ended.firstAcceptedAt = run.firstAcceptedAt;
    const hasRootEnded = this.options.leaseTable.hasEnded(slot);
    const parent = ledger.parentOf(node);
    if (node.isAwaited && (!hasRootEnded || parent?.isSurvivor))
      this.wake(parent ? qualifiedTaskOf({ ...report, task: parent }) : report.root, now);
    // The end of the root has cancelled all descendants but the survivors, and a replay closes their questions.
    const isOfLiveRun = !hasRootEnded && ledger.isCurrent(node);
    this.change(slot, { nodes: [isOfLiveRun ? this.closeQuestion(slot, ended, now) : ended] });
    if (!isOfLiveRun && !node.isSurvivor) return;
    this.overdraft.ended(slot, qualifiedTaskOf(report));
    // All levels at once, because the reports of the cancelled children don't mention the erasure.
    if (run?.isErased) {
      const descendants = this.ledgerOf(slot)!.unsuccessful(node.number);
      const attached = descendants.filter((one) => one.outcome === 0 && !one.detached);
      return this.cancel(slot, attached, ANCESTOR_ERASED, now);
    }
    const { survivors, reason } = this.fateOfChildren(slot, node.number, task.id, outcome);
    if (survivors.length > 0) this.change(slot, { nodes: survivors });
    this.cancelOrphans(slot, node.number, reason, now);
  }

  /** Closes the open question of a current node in the root's events, if it has one. Returns the node without it. */
  closeQuestion(slot: number, { questionEvent, ...node }: TreeNode, now: number): TreeNode {
    if (questionEvent) this.options.events.subtaskQuestionClosed(slot, questionEvent, now);
    return node;
  }

  /** Call for each report of a descendant's end, also if its root has ended. */
  reported(report: TaskEnded): void {
    this.overdraft.orphanEnded(qualifiedTaskOf(report));
  }

  /**
   * Call when a task ends, before its result is written. Cancels its orphans if it is a root; the caller must keep
   * the {@link ledgerOfSurvivors}. If it is a sub-task, returns the report that the caller must send to its root.
   */
  end(slot: number, { outcome, finishedAtMs, isErased = false }: ResultOutcome): TreeReport | undefined {
    const { state, shardMap, leaseTable } = this.options;
    const ledger = this.ledgerOf(slot);
    if (!ledger && (state.tasks.flags[slot]! & Flag.child) === 0) return undefined;
    const { id, cost: estimate } = fieldsOf(state, slot);
    // The replay of a dead letter with steps keeps the ledger.
    const account = ledger && withoutReservations(ledger);
    if (account) this.change(slot, { account, nodes: [] });
    const { survivors, reason } = this.fateOfChildren(slot, ROOT, id, outcome);
    // The kept result gets the whole ledger, and the record has no room for a second copy of these nodes.
    if (survivors.length > 0) this.apply(slot, { nodes: survivors });
    this.rootEnded(slot);
    this.cancelOrphans(slot, ROOT, isErased ? ANCESTOR_ERASED : reason, finishedAtMs);
    const parent = parentOf(state, slot);
    // A former root has counted the first end of the task, and expects no other.
    if (!parent || ledger?.formerRoots) return undefined;
    const hasRun = leaseTable.delivery(slot) > 0 || outcome === Outcome.succeeded;
    const { cost, costReported } = finalCost(ledger ?? {}, hasRun ? estimate : 0);
    const hasSteps = this.keepsTree(slot);
    const affectsReplay = hasSteps || outcome !== Outcome.succeeded;
    const message = {
      kind: 'ended',
      ...memberOf(addresseeOf(state, slot), id, parent),
      outcome,
      cost: Math.max(0, cost + (ledger?.descendantCost ?? 0) - (ledger?.earlierCost ?? 0)),
      costReported,
      startedAt: leaseTable.since(slot),
      finishedAt: finishedAtMs,
      recipient: '',
      ...(affectsReplay && {
        run: { hasSteps, isErased, privateId: parent.privateId, firstAcceptedAt: this.firstAcceptedAt(slot) },
      }),
    } as const;
    return { destination: shardMap.shardOf(message.root.mailbox), message };
  }

  /** Why a replay of the task at this time may repeat the effect of a step in its tree, or ''. */
  lateRiskOf(slot: number, now: number, ledger = this.ledgerOf(slot)): string {
    const { tasks, deadLetters } = this.options.state;
    // A first step that was cut off leaves no journal. Only a handler that has rejected its task is known to have ended.
    const mayBeCutOff =
      tasks.kind[slot] === Kind.task &&
      tasks.deliveries[slot]! > 0 &&
      deadLetters.get(slot)?.reason !== 'rejected';
    const mayRepeat = mayBeCutOff || this.keepsTree(slot) || Boolean(ledger?.nodes.length);
    return mayRepeat ? lateReplayRisk(this.firstAcceptedAt(slot), now) : '';
  }

  /** Why a replay of the task may succeed without the work of a sub-task, or ''. */
  leftBehindOf(slot: number, ledger = this.ledgerOf(slot)): string {
    const { hasSteps = false } = this.options.events.journalOf(slot);
    const node = hasSteps || ledger?.mustStay ? ledger?.leftBehind(hasSteps) : undefined;
    if (!node) return '';
    return `the sub-task ${node.id} in ${node.mailbox} has not succeeded, and stays undone if a finished step or sub-task has published it; in that case, publish its work yourself`;
  }

  /** Call right after the replay of a dead letter is written. Closes the questions that were open at its end. */
  replayed(slot: number, now: number, budget?: number): void {
    const { state, logWriter } = this.options;
    const { order, tag, accepted } = state.tasks;
    const ledger = this.ledgerOf(slot);
    for (const node of ledger?.asking() ?? []) this.closeQuestion(slot, node, now);
    const change = (ledger ?? new TreeLedger()).afterReplay(this.keepsTree(slot), accepted[slot]!, budget);
    logWriter.record.events(order[slot]!, tag[slot]!, slot, { ledger: encodeLedger(change) });
  }

  /** Call when the slot is about to be freed, or its dead letter is replayed. */
  clear(slot: number): void {
    if (this.published.size > 0) this.published.delete(slot);
    if (this.ledgers.size === 0) return;
    this.rootEnded(slot);
    this.ledgers.delete(slot);
    this.pending.delete(slot);
  }

  /** Whether anything is left that {@link clear} removes. */
  has(slot: number): boolean {
    return this.ledgers.size > 0 && this.ledgers.has(slot);
  }

  /** Cancels descendants of the root in this slot, with one message to each shard that has got some of them. */
  cancel(slot: number, nodes: readonly TreeNode[], reason: string, now: number): void {
    const { outbox, log } = this.options;
    const replays = this.ledgerOf(slot)?.replays ?? 0;
    // An imported tree has the shard numbers of another cluster.
    for (const [shard, tasks] of Map.groupBy(nodes, (node) => node.shard % log.shards))
      outbox.sendTreeMessage(shard, { kind: 'cancel', root: this.nameOf(slot), replays, tasks, reason }, now);
  }

  /** Call before the ledger of a root is deleted although it may have survivors. They can't go on without it. */
  cancelSurvivors(slot: number, reason: string, now: number): void {
    this.cancel(slot, this.ledgerOf(slot)?.openSurvivors() ?? [], reason, now);
  }

  /** Writes a change of the task's ledger. */
  change(slot: number, change: LedgerChange): void {
    const { state, logWriter } = this.options;
    this.apply(slot, change);
    this.pending.set(slot, (this.pending.get(slot) ?? 0) + 1);
    const { order, tag } = state.tasks;
    logWriter.record.events(order[slot]!, tag[slot]!, slot, { ledger: encodeLedger(change) });
  }

  private apply(slot: number, change: LedgerChange): void {
    const ledger = this.ledgers.get(slot) ?? new TreeLedger().apply(this.ledgerOf(slot) ?? { nodes: [] });
    this.ledgers.set(slot, ledger.apply(change));
  }

  /** The new survivors at the end of the task with this number and id, and the reason for cancelling its other children. */
  private fateOfChildren(
    slot: number,
    number: number,
    id: string,
    outcome: number,
  ): { survivors: TreeNode[]; reason: string } {
    const { state, featureLevel, logger } = this.options;
    const reason = `its ancestor ${id} ${ENDINGS[outcome]}`;
    // The copy of a broadcast has no id of its own, under which a ledger could be kept.
    const maySurvive = outcome === Outcome.succeeded && (state.tasks.flags[slot]! & Flag.once) === 0;
    const survivors = maySurvive ? (this.ledgerOf(slot)?.survivorsOf(number) ?? []) : [];
    if (survivors.length === 0 || featureLevel() >= SURVIVOR_LEVEL) return { survivors, reason };
    const why = `published sub-tasks continue only from feature level ${SURVIVOR_LEVEL}; finish the upgrade, or publish them as detached`;
    logger.warn({ mailbox: addresseeOf(state, slot) }, `a task's success has cancelled sub-tasks: ${why}`);
    return { survivors: [], reason: `${reason}, and ${why}` };
  }

  private rootEnded(slot: number): void {
    this.overdraft.rootEnded(slot, ({ mailbox, id }) => {
      const node = this.ledgerOf(slot)?.find(bareName(mailbox), id);
      return node?.detached === true || node?.isSurvivor === true;
    });
  }

  private cancelOrphans(slot: number, number: number, reason: string, now: number): void {
    this.cancel(slot, this.ledgerOf(slot)?.orphansOf(number) ?? [], reason, now);
  }

  private nameOf(slot: number): TaskName {
    const { state } = this.options;
    return { mailbox: addresseeOf(state, slot), id: fieldsOf(state, slot).id };
  }
}

function numberOfParent(root: TaskName, ledger: TreeLedger, parent: TaskName): number {
  if (parent.id === root.id && parent.mailbox === bareName(root.mailbox)) return ROOT;
  const node = ledger.find(parent.mailbox, parent.id);
  if (node?.outcome !== 0) throw parentEnded(parent);
  return node.number;
}

/** Only the request of a handler has a private id. */
function isRequest(entry: Uint8Array): boolean {
  const task = entryBody(entry, 0);
  return readTaskParent(task, 0, task.length)!.privateId;
}

function qualifiedTaskOf({ root, task }: TaskEnded): TaskName {
  return { mailbox: qualified(namespaceOf(root.mailbox), task.mailbox), id: task.id };
}

const ENDINGS: Readonly<Record<number, string>> = {
  [Outcome.succeeded]: 'has succeeded',
  [Outcome.failed]: 'has failed',
  [Outcome.cancelled]: 'was cancelled',
  [Outcome.expired]: 'has expired',
  [Outcome.delivered]: 'has ended',
};

/** The error for a sub-task whose parent is not an unfinished task, or is about to be cancelled. */
export function parentEnded({ mailbox, id }: TaskName): HubError {
  const message = `task.parent: the task ${id} in ${mailbox} is unknown or has ended, or an ancestor of it has ended`;
  return new HubError('precondition', message, { field: 'task.parent' });
}
