import { bareName, namespaceOf, qualified } from '../../../core/namespace.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, Kind } from '../../../core/shard/task-table.ts';
import type { LedgerChange, TreeNode } from '../../../core/shard/tree-ledger.ts';
import { ROOT, TreeLedger } from '../../../core/shard/tree-ledger.ts';
import type { TreeLimits } from '../../../core/shard/tree-limits.ts';
import { treeRefusal } from '../../../core/shard/tree-limits.ts';
import { HubError } from '../../../std/errors.ts';
import { RETURN_LEVEL } from '../../../wire/feature-level.ts';
import type { ResultOutcome } from '../../../wire/native/tasks/result.ts';
import { STREAMS_VERSION } from '../../../wire/records/entry.ts';
import { encodeLedger } from '../../../wire/records/tree-ledger.ts';
import type { TaskName } from '../../../core/task-name.ts';
import type { TaskEnded } from '../../../wire/records/tree-message.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { OutboxWriter, TreeReport } from '../log/outbox-writer.ts';
import type { OverdraftOptions } from './overdraft.ts';
import { Overdraft } from './overdraft.ts';
import type { StreamQuota } from '../streams/stream-quota.ts';
import { treesMustEnd } from '../streams/stream-quota.ts';
import { addresseeOf, fieldsOf, parentOf } from '../tasks/task-fields.ts';

/** A sub-task that is ready to be sent to its shard. */
export interface NewChild {
  /** Without the namespace. */
  readonly parent: TaskName;
  readonly depth: number;
  readonly node: Pick<TreeNode, 'mailbox' | 'id' | 'type' | 'detached' | 'shard' | 'cost'>;
  /** The mailbox or partition that the entry goes to. */
  readonly partition: string;
  readonly entry: Uint8Array;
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
  /** The feature level of the cluster. */
  readonly level: () => number;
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
  private readonly overdraft: Overdraft;

  constructor(options: TreeWriterOptions) {
    this.options = options;
    this.overdraft = new Overdraft(options);
  }

  /** The ledger of a task, including uncommitted changes. */
  ledgerOf(slot: number): TreeLedger | undefined {
    const changed = this.ledgers.size > 0 ? this.ledgers.get(slot) : undefined;
    return changed ?? this.options.state.streams.get(slot)?.ledger;
  }

  /** Whether the ledger of a task has changes that a snapshot would lack. */
  hasPendingChanges(slot: number): boolean {
    return (this.pending.get(slot) ?? 0) > 0;
  }

  /** Call when a change of the task's ledger has been applied from the log. */
  applied(slot: number): void {
    const left = (this.pending.get(slot) ?? 0) - 1;
    if (left > 0) this.pending.set(slot, left);
    else this.pending.delete(slot);
  }

  /** Adds the cost that a delivery has reported. Call before the transition that ends the delivery. */
  addCost(slot: number, cost: number): void {
    const { state, level } = this.options;
    if (state.tasks.kind[slot] !== Kind.task || level() < STREAMS_VERSION) return;
    this.change(slot, { reportedCost: (this.ledgerOf(slot)?.reportedCost ?? 0) + cost, nodes: [] });
  }

  /**
   * Adds a descendant to the tree of the root in this slot, and sends it to its shard. `isOverLimit` says that the backlog
   * has no room for it. Returns false if the {@link Overdraft} then has none either.
   *
   * @throws HubError `precondition` if its parent has ended, or `exhausted` for a limit or the budget.
   */
  addChild(slot: number, child: NewChild, isOverLimit: boolean, now: number): boolean {
    const { state, outbox, quota, events, treeLimits } = this.options;
    const ledger = this.ledgerOf(slot) ?? new TreeLedger();
    const node = {
      ...child.node,
      number: ledger.nodes.length + 1,
      parent: this.numberOfParent(slot, ledger, child.parent),
      costReported: false,
      outcome: 0,
      acceptedAt: now,
      startedAt: 0,
      finishedAt: 0,
    };
    const roomBytes = quota.limits.streamBytes - events.contentBytes(slot);
    const root = { ...fieldsOf(state, slot), ledger, roomBytes };
    const refusal = treeRefusal(root, node, child.depth, treeLimits);
    if (refusal) throw refusal;
    quota.checkKeepingUp(slot);
    if (isOverLimit || quota.isFull(slot)) {
      const mailbox = qualified(namespaceOf(root.to), node.mailbox);
      const task = {
        mailbox,
        id: node.id,
        depth: child.depth,
        bytes: child.entry.length,
        detached: node.detached,
      };
      if (this.overdraft.allows(slot, task)) this.overdraft.add(slot, task);
      else if (isOverLimit) return false;
      else throw treesMustEnd();
    }
    this.change(slot, { nodes: [node] });
    outbox.send(
      { destination: node.shard, mailbox: child.partition, type: node.type, entry: child.entry },
      now,
    );
    return true;
  }

  /** Records the end of a descendant of the root in this slot, and cancels its children. Ignores a repeated report. */
  descendantEnded(slot: number, report: TaskEnded, now: number): void {
    const { task, outcome, cost, costReported, startedAt, finishedAt } = report;
    const node = this.ledgerOf(slot)?.find(task.mailbox, task.id);
    if (node?.outcome !== 0) return;
    this.change(slot, { nodes: [{ ...node, outcome, cost, costReported, startedAt, finishedAt }] });
    this.overdraft.ended(slot, qualifiedTaskOf(report));
    this.cancelOrphans(slot, node.number, `its ancestor ${task.id} ${ENDINGS[outcome]}`, now);
  }

  /** Call for each report of a descendant's end, also if its root has ended. */
  reported(report: TaskEnded): void {
    this.overdraft.orphanEnded(qualifiedTaskOf(report));
  }

  /**
   * Call when a task ends, before its result is written. Cancels its descendants if it is a root. If it is a sub-task,
   * returns the report that the caller must send to its root.
   */
  end(slot: number, { outcome, finishedAtMs }: ResultOutcome): TreeReport | undefined {
    const { state, shardMap, leaseTable } = this.options;
    const ledger = this.ledgerOf(slot);
    if (!ledger && (state.tasks.flags[slot]! & Flag.child) === 0) return undefined;
    const { id, cost: estimate } = fieldsOf(state, slot);
    this.overdraft.rootEnded(slot);
    this.cancelOrphans(slot, ROOT, `its ancestor ${id} ${ENDINGS[outcome]}`, finishedAtMs);
    const parent = parentOf(state, slot);
    if (!parent) return undefined;
    const mailbox = addresseeOf(state, slot);
    const root = { mailbox: qualified(namespaceOf(mailbox), parent.rootMailbox), id: parent.rootId };
    const hasRun = leaseTable.delivery(slot) > 0 || outcome === Outcome.succeeded;
    const message = {
      kind: 'ended',
      root,
      task: { mailbox: bareName(mailbox), id },
      outcome,
      cost: (ledger?.reportedCost ?? (hasRun ? estimate : 0)) + (ledger?.descendantCost ?? 0),
      costReported: ledger?.reportedCost !== undefined,
      startedAt: leaseTable.since(slot),
      finishedAt: finishedAtMs,
      recipient: '',
    } as const;
    return { destination: shardMap.shardOf(root.mailbox), message };
  }

  /**
   * Call right after the replay of a dead letter is written. Unless the task has steps, the replay deletes its ledger.
   * This keeps the names of its nodes, and its first time of acceptance, because its first step may have been cut off.
   */
  replayed(slot: number): void {
    const { state, logWriter, level } = this.options;
    if (level() < RETURN_LEVEL || state.hasSteps(slot)) return;
    const { order, tag, accepted } = state.tasks;
    const ledger = this.ledgerOf(slot);
    const firstAcceptedAt = ledger?.firstAcceptedAt ?? accepted[slot]!;
    const kept = encodeLedger({ nodes: [], earlier: ledger?.earlierAfterReplay(), firstAcceptedAt });
    logWriter.record.events(order[slot]!, tag[slot]!, slot, { ledger: kept });
  }

  /** Call when the slot is about to be freed, or its dead letter is replayed. */
  clear(slot: number): void {
    if (this.ledgers.size === 0) return;
    this.overdraft.rootEnded(slot);
    this.ledgers.delete(slot);
    this.pending.delete(slot);
  }

  private numberOfParent(slot: number, ledger: TreeLedger, parent: TaskName): number {
    const root = this.nameOf(slot);
    if (parent.id === root.id && parent.mailbox === bareName(root.mailbox)) return ROOT;
    const node = ledger.find(parent.mailbox, parent.id);
    if (node?.outcome !== 0) throw parentEnded(parent);
    return node.number;
  }

  /** Sends one message to each shard that has got such tasks. */
  private cancelOrphans(slot: number, number: number, reason: string, now: number): void {
    const { outbox, log } = this.options;
    const orphans = this.ledgerOf(slot)?.orphansOf(number) ?? [];
    // An imported tree has the shard numbers of another cluster.
    for (const [shard, tasks] of Map.groupBy(orphans, (node) => node.shard % log.shards)) {
      const message = { kind: 'cancel', root: this.nameOf(slot), tasks, reason } as const;
      outbox.sendTreeMessage(shard, message, now);
    }
  }

  private nameOf(slot: number): TaskName {
    const { state } = this.options;
    return { mailbox: addresseeOf(state, slot), id: fieldsOf(state, slot).id };
  }

  private change(slot: number, change: LedgerChange): void {
    const { state, logWriter } = this.options;
    const ledger = this.ledgers.get(slot) ?? new TreeLedger().apply(this.ledgerOf(slot) ?? { nodes: [] });
    this.ledgers.set(slot, ledger.apply(change));
    this.pending.set(slot, (this.pending.get(slot) ?? 0) + 1);
    const { order, tag } = state.tasks;
    logWriter.record.events(order[slot]!, tag[slot]!, slot, { ledger: encodeLedger(change) });
  }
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
