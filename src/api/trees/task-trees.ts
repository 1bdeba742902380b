import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import { TreeInspector } from '../../broker/queries/trees/inspector.ts';
import { statusOf } from '../../broker/queries/trees/status.ts';
import type { TaskStatus } from '../../broker/queries/trees/tree.ts';
import {
  buildTree,
  descendantsOf,
  isOpen,
  mayBeReplayed,
  recordedStatus,
  withDetached,
} from '../../broker/queries/trees/tree.ts';
import { findWaitChain } from '../../broker/queries/trees/wait-chain.ts';
import { taskNotFound } from '../../broker/tasks/views.ts';
import { sourceMailbox } from '../../core/mailbox-name.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import { taskKey } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import { retryable } from '../../std/errors.ts';
import type * as pb from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  GetTaskRequestSchema,
  GetTaskTreeResponseSchema,
  TaskState,
  WaitCause,
  WaitStepSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TreeLedger, TreeNode } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { isUnfinished } from '../../wire/native/tasks/task-state.ts';
import type { TaskHistory } from '../tasks/history.ts';
import { maySeeDetails } from '../tasks/lookup.ts';
import { mayReadOutput } from '../tasks/output-access.ts';
import { readerOf } from '../tasks/redaction.ts';
import { VisibleWaitGraph } from './wait-graph.ts';

/** How many tasks of a tree are looked up at a time. */
const CONCURRENT_LOOKUPS = 64;

/** Shows the sub-tasks of a task, and which of them it waits for, within the caller's permissions. */
export class TaskTrees {
  private readonly deps: TaskTreesDependencies;

  constructor(deps: TaskTreesDependencies) {
    this.deps = deps;
  }

  /** Returns a task and its descendants. Rejects like `GetTask` unless the caller may see the task. */
  async get(request: pb.GetTaskTreeRequest, caller: Caller): Promise<pb.GetTaskTreeResponse> {
    const { broker, history } = this.deps;
    const { taskId: id } = request;
    const parts = { includeTask: true, includeHistory: true, explain: true };
    const found = await history.get(
      create(GetTaskRequestSchema, { mailbox: request.mailbox, taskId: id, ...parts }),
      caller,
    );
    const { task: view, wait } = found;
    if (!view) throw taskNotFound(request);
    // The view may name a partition or a dead-letter mailbox.
    const mailbox =
      wait?.mailbox || sourceMailbox(request.mailbox) || withoutPartition(sourceMailbox(view.mailbox));
    if (!maySeeDetails(caller.currentPermissions(), view))
      return create(GetTaskTreeResponseSchema, { tasks: [{ mailbox, id, state: view.state }] });
    const isLive = isUnfinished(view);
    // The response lacks the record if the caller may not read the task's output.
    const record = found.record ?? (view.task ? undefined : await history.find(mailbox, id));
    const task = view.task ?? record?.task;
    const inspector = new TreeInspector(broker, caller.names);
    const { ledger, node, number } = await inspector.positionOf({ mailbox, id }, task?.parent);
    const reportedCost = node ? (node.costReported ? node.cost : undefined) : ledger?.reportedCost;
    const top = {
      mailbox,
      id,
      type: task?.type ?? view.type,
      detached: task?.parent?.detached ?? false,
      hasKey: node?.hasKey ?? false,
      key: task?.parent?.key ?? '',
      acceptedAtMs: node?.acceptedAtMs ?? (view.task ? view.acceptedAtMs : (record?.acceptedAtMs ?? 0n)),
      cost: reportedCost ?? node?.cost ?? BigInt(task?.cost ?? 0),
      costReported: reportedCost !== undefined,
      ...(node && !isLive && !isOpen(node) ? recordedStatus(node) : statusOf(found, record)!),
    };
    const listed = ledger && number !== undefined ? descendantsOf(ledger.nodes, number) : [];
    const isOver = !isLive && (!node || (await inspector.hasEnded(inspector.rootOf(task!.parent!))));
    const { statuses, detached } = await this.lookUp(
      listed.map((one) => one.node).filter((one) => isOpen(one) || (isOver && mayBeReplayed(one))),
      inspector,
      isOver,
    );
    // A sub-task that no shard knows is on its way to its shard, or has ended long ago.
    const unknown = {
      state: isLive ? TaskState.QUEUED : TaskState.FINISHED,
      waitsFor: WaitCause.UNSPECIFIED,
      startedAtMs: 0n,
      finishedAtMs: 0n,
    };
    const tasks = buildTree(top, withDetached(listed, detached), (one) =>
      isOpen(one) ? (statuses.get(taskKey(one)) ?? unknown) : recordedStatus(one),
    );
    for (const one of tasks.slice(1)) one.mailbox = inspector.qualify(one).mailbox;
    // A handler chooses the keys, and has not written them for end users.
    const [permissions, requester] = [caller.currentPermissions(), task?.requester ?? view.requester];
    if (
      !mayReadOutput(permissions, mailbox, requester) ||
      readerOf(permissions, mailbox, requester) === 'end user'
    )
      for (const one of tasks) one.key = '';
    return create(GetTaskTreeResponseSchema, { tasks, budget: task?.budget ?? 0n });
  }

  /** Adds `chain` and `cycle` to the wait of a visible task, and hides the tasks and workers that are not visible. */
  async explain(id: string, wait: pb.TaskWait, caller: Caller): Promise<void> {
    const { broker } = this.deps;
    const { mailbox, cause, blockedBy, handlerWaits } = wait;
    const permissions = caller.currentPermissions();
    const graph = new VisibleWaitGraph(new TreeInspector(broker, caller.names), permissions);
    const task = { mailbox, id, cause, blockedBy, handlerWaits };
    const mayRead = permissions.may({ verb: 'read', resource: mailbox });
    const mayHideHolder = blockedBy !== '' && !mayRead;
    if (!mayRead) wait.setAside = [];
    if (mayHideHolder) wait.blockedBy = '';
    try {
      if (mayHideHolder && (await graph.find({ mailbox, id: blockedBy }, task))) wait.blockedBy = blockedBy;
      const { chain, cycle } = await findWaitChain(task, graph);
      wait.chain = chain.map((step) =>
        create(WaitStepSchema, { mailbox: step.mailbox, taskId: step.id, cause: step.cause }),
      );
      wait.cycle = cycle;
      const firstWaiter = [task, ...chain].find((one) => one.cause !== WaitCause.SUBTASKS);
      wait.handlerWaits = firstWaiter?.handlerWaits ?? false;
    } catch (error) {
      // The task's own wait is still useful while another shard is unavailable.
      if (!retryable(error)) throw error;
    }
  }

  /** The statuses by the keys of the tasks, and the ledgers of those that a replay has detached. */
  private async lookUp(
    nodes: readonly TreeNode[],
    inspector: TreeInspector,
    isOver: boolean,
  ): Promise<{ statuses: Map<string, TaskStatus | undefined>; detached: Map<TreeNode, TreeLedger> }> {
    const { broker, clock } = this.deps;
    const statuses = new Map<string, TaskStatus | undefined>();
    const detached = new Map<TreeNode, TreeLedger>();
    const lookUpOne = async (node: TreeNode): Promise<void> => {
      const name = inspector.qualify(node);
      const found = await inspector.inspect(name);
      // Only the index: a whole record may have megabytes.
      const summary = isUnfinished(found.task)
        ? undefined
        : await broker.history.index?.get(name.mailbox, name.id).catch(() => undefined);
      statuses.set(taskKey(node), statusOf(found, summary));
      // The ledger of an ended task is in its record.
      const mayBeDetached =
        found.task?.state === TaskState.DEAD || summary?.task?.parent?.detached !== false || !isOpen(node);
      const ledger = isOver && !node.detached && mayBeDetached ? await inspector.ledger(name) : undefined;
      if (ledger?.formerRoots.length) detached.set(node, ledger);
    };
    for (let at = 0; at < nodes.length; at += CONCURRENT_LOOKUPS) {
      await Promise.all(nodes.slice(at, at + CONCURRENT_LOOKUPS).map(lookUpOne));
      // Lookups in this broker's shards need no I/O, and would block the event loop.
      await new Promise<void>((resolve) => clock.soon(resolve));
    }
    return { statuses, detached };
  }
}

/** The dependencies of {@link TaskTrees}. */
export interface TaskTreesDependencies {
  readonly broker: Pick<Broker, 'finder' | 'trees' | 'history'>;
  readonly history: TaskHistory;
  readonly clock: Clock;
}
