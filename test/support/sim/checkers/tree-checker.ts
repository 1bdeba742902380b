import { fromBinary } from '@bufbuild/protobuf';
import type { StateListener } from '../../../../src/broker/owner/log/state-listener.ts';
import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import type { LeaseTableOptions } from '../../../../src/broker/owner/queues/lease-table.ts';
import { LeaseTable } from '../../../../src/broker/owner/queues/lease-table.ts';
import {
  bodyOf,
  deadLetterOutcome,
  fieldsOf,
  parentOf,
} from '../../../../src/broker/owner/base/task-fields.ts';
import { Outcome, ShardState } from '../../../../src/core/shard/state.ts';
import { Kind } from '../../../../src/core/shard/task-table.ts';
import type { TreeLedger, TreeNode } from '../../../../src/core/shard/tree-ledger.ts';
import { ResultSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { Remove } from '../bugs/planted.ts';
import { replace, together } from '../bugs/planted.ts';
import type { TreeTask } from '../traffic/tree-task.ts';
import type { TreeTraffic } from '../traffic/tree-traffic.ts';

/** Checks the trees in the logs of all shards against the model, record by record. */
export class TreeChecker {
  /** The reference states, by shard. */
  readonly states: ShardState[] = [];
  private readonly traffic: TreeTraffic;
  private readonly fail: (violation: Error) => void;

  /** @param fail records a violation; throwing it would let the broker catch it */
  constructor(traffic: TreeTraffic, fail: (violation: Error) => void) {
    this.traffic = traffic;
    this.fail = fail;
  }

  /** The listener for the reference state of a shard. */
  observe(shard: number, state: ShardState): StateListener {
    this.states[shard] = state;
    return {
      ...NO_LISTENER,
      arrived: (slot) => this.arrived(state, slot),
      ledgerChanged: (slot) => {
        // The kept result of a root has the ledger until the last survivor has ended.
        const root = this.taskAt(state, slot) ?? this.taskOfResult(state, slot);
        const ledger = state.streams.get(slot)?.ledger;
        if (root && ledger) this.ledgerChanged(root, ledger);
      },
      queued: (slot) => {
        const task = this.taskAt(state, slot);
        if (task?.outcome) task.replayed();
      },
      deadLettered: (slot) => {
        this.ended(this.taskAt(state, slot), deadLetterOutcome(state, slot)!.outcome);
      },
    };
  }

  /** Observes the outcomes of tasks, which listeners don't get, and the deliveries of results, until the result is called. */
  watch(): Remove {
    return together(
      replace<ShardState, [number, number]>(ShardState, 'finish', (state, original, [slot, outcome]) => {
        if (outcome !== Outcome.moved && this.states.includes(state))
          this.ended(this.taskAt(state, slot), outcome);
        return original(slot, outcome);
      }),
      replace<{ options: LeaseTableOptions }, [number]>(
        LeaseTable,
        'grant',
        ({ options }, original, args) => {
          const task = this.taskOfResult(options.state, args[0]);
          if (task) this.checkCounted(task);
          return original(...args);
        },
      ),
    );
  }

  /** Call when all is quiet. @throws InvariantViolation */
  close(): void {
    for (const state of this.states)
      for (const slot of state.tasks.slots()) {
        const root = this.taskAt(state, slot) ?? this.taskOfResult(state, slot);
        if (root && state.streams.get(slot)?.ledger?.survivors)
          throw root.violation('still awaits a survivor');
      }
    for (const task of this.traffic.tasks.values()) {
      const { exists, history, node, outcome, parent } = task;
      if (!exists) {
        if (history.acked || node) throw task.violation('was accepted, and is in no log');
        continue;
      }
      if (outcome === 0) throw task.violation('has vanished without an end');
      const isSilent = outcome === Outcome.rejected || task.mayBeObsolete;
      if (history.fields.requester !== '' && !isSilent && task.results <= task.replays)
        throw task.violation('has ended, and its result is in no log');
      if (parent && !possibleCosts(task, node!).includes(node!.cost))
        throw task.violation(
          `costs ${node!.cost} in the ledger, and not ${possibleCosts(task, node!).join(' or ')}`,
        );
    }
  }

  private arrived(state: ShardState, slot: number): void {
    if (state.tasks.kind[slot] === Kind.result) return this.resultArrived(state, slot);
    const task = this.taskAt(state, slot);
    if (!task) return;
    this.check(task, !task.exists, 'exists twice');
    task.exists = true;
    if (!task.parent) return;
    this.check(task, task.node !== undefined, 'exists, and is not in the ledger of its root');
    const { rootId, depth } = parentOf(state, slot)!;
    this.check(
      task,
      rootId === task.parent.root.id && depth === task.depth,
      `is at depth ${depth} of ${rootId}`,
    );
  }

  private resultArrived(state: ShardState, slot: number): void {
    const task = this.taskOfResult(state, slot);
    if (!task) return;
    this.check(task, task.results++ <= task.replays, 'has a second result');
    // A direct result is withheld instead.
    if (!state.isDirect(slot)) this.checkCounted(task);
  }

  private checkCounted(task: TreeTask): void {
    // A ledger ends with its root.
    if (task.parent?.root.outcome === 0 && task.parent.root.members.includes(task))
      this.check(task, task.node!.outcome !== 0, 'has a result before the ledger has its cost');
  }

  private ended(task: TreeTask | undefined, outcome: number): void {
    if (!task || task.outcome !== 0) return;
    if (outcome === Outcome.cancelled)
      this.check(task, task.history.cancelRequested, 'is cancelled without a request, and is no orphan');
    task.ended(outcome);
  }

  private ledgerChanged(root: TreeTask, ledger: TreeLedger): void {
    const { nodes, reportedCost = 0, descendantCost, replays } = ledger;
    this.check(root, nodes.length >= root.members.length, 'has lost nodes of its ledger');
    for (const node of nodes) {
      const task = this.traffic.tasks.get(node.id)!;
      if (node.number > root.members.length) this.added(root, task, reportedCost);
      this.check(task, root.members[node.number - 1] === task, 'has replaced another node');
      this.check(
        task,
        node.outcome === 0 || node.outcome === task.outcome,
        `has the outcome ${node.outcome} in the ledger`,
      );
      if (task.node?.outcome)
        this.check(
          task,
          node.outcome !== 0 &&
            (task.mayReportLate ? node.cost >= task.node.cost : node.cost === task.node.cost),
          'has changed in the ledger after its end',
        );
      const isLive = root.outcome === 0 && (node.replays ?? 0) === replays;
      if (node.outcome === Outcome.succeeded && task.node?.outcome === 0 && isLive && task.isAttached)
        task.successCounted();
      task.node = node;
      const hasFailed = task.outcome !== 0 && task.outcome !== Outcome.succeeded;
      task.history.mayLoseFailure ||= hasFailed && !task.survives && mayRunAgain(task, ledger);
    }
    this.check(
      root,
      descendantCost === root.descendantCost,
      'has a total cost that is not that of its nodes',
    );
  }

  private added(root: TreeTask, task: TreeTask, reportedCost: number): void {
    const { treeDepth, treeTasks, childrenPerTask } = this.traffic.limits;
    const { members, budget } = root;
    const siblings = members.filter(({ parent }) => parent === task.parent);
    const left = budget - Math.max(root.estimate, reportedCost) - root.descendantCost;
    this.check(task, !task.node && task.parent?.root === root, `is added to ${root.id} by mistake`);
    this.check(task, task.depth <= treeDepth, 'is accepted beyond the depth');
    this.check(task, siblings.length < childrenPerTask, 'is accepted beyond the fan-out');
    this.check(task, members.length < treeTasks, 'is accepted beyond the size of a tree');
    this.check(task, budget === 0 || Math.max(task.estimate, 1) <= left, 'is accepted beyond the budget');
    members.push(task);
  }

  private taskAt(state: ShardState, slot: number): TreeTask | undefined {
    return state.tasks.kind[slot] === Kind.task
      ? this.traffic.tasks.get(fieldsOf(state, slot).id)
      : undefined;
  }

  private taskOfResult(state: ShardState, slot: number): TreeTask | undefined {
    return state.tasks.kind[slot] === Kind.result
      ? this.traffic.tasks.get(fromBinary(ResultSchema, bodyOf(state, slot)).taskId)
      : undefined;
  }

  private check(task: TreeTask, holds: boolean, otherwise: string): void {
    if (!holds) this.fail(task.violation(otherwise));
  }
}

/** Whether a parent may request the sub-task again after a replay, and must not get its earlier failure then. */
function mayRunAgain({ history, isPublished }: TreeTask, { mustStay }: TreeLedger): boolean {
  return history.fields.keepResult && (mustStay || !isPublished);
}

/** What a sub-task may cost in the final ledger. Unacknowledged reports and unlogged deliveries may count or not. */
function possibleCosts(task: TreeTask, node: TreeNode): number[] {
  const { estimate, reports, history } = task;
  if (node.outcome === 0) return [estimate];
  let own: number[];
  if (node.costReported || reports.some(({ isAccepted }) => isAccepted)) {
    own = reports.length > 0 ? [0] : [];
    for (const { cost, isAccepted } of reports)
      own = [...new Set(own.flatMap((sum) => (isAccepted ? [sum + cost] : [sum, sum + cost])))];
  } else if (task.outcome === Outcome.succeeded) own = [estimate];
  else own = history.deliveries > 0 ? [0, estimate] : [0];
  // A task that was cut off counts at least its estimate.
  if (task.mayReportLate && !node.costReported) own.push(estimate);
  return own.map((cost) => cost + task.descendantCostAtEnd);
}
