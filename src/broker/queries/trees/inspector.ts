import { create } from '@bufbuild/protobuf';
import { qualified } from '../../../core/namespace.ts';
import { ROOT } from '../../../core/shard/tree-ledger.ts';
import type { TaskName } from '../../../core/task-name.ts';
import { taskKey } from '../../../core/task-name.ts';
import { promised } from '../../../std/done.ts';
import type { GetTaskRequest, GetTaskResponse } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema, TaskState, WaitCause } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TreeLedger, TreeNode } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { TaskParent } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { NamespaceMapper } from '../../../wire/native/namespace-mapper.ts';
import { isUnfinished } from '../../../wire/native/tasks/task-state.ts';
import type { TaskFinder } from '../../tasks/finder.ts';
import type { LedgerReader } from '../../trees/ledger-reader.ts';
import { latestNodes } from './tree.ts';

interface InspectorBroker {
  readonly finder: TaskFinder;
  readonly trees: LedgerReader;
}

/** Where the descendants of a task are listed. */
export interface TreePosition {
  /** The ledger of the task's root. */
  readonly ledger: TreeLedger | undefined;
  /** The task's entry in that ledger; `undefined` for a root. */
  readonly node: TreeNode | undefined;
  /** The task's number in that ledger; `undefined` if the ledger does not list the task. */
  readonly number: number | undefined;
}

/** Looks up the tasks and ledgers of one namespace, for one request. */
export class TreeInspector {
  private readonly broker: InspectorBroker;
  private readonly names: NamespaceMapper;
  private readonly ledgers = new Map<string, TreeLedger | undefined>();

  constructor(broker: InspectorBroker, names: NamespaceMapper) {
    this.broker = broker;
    this.names = names;
  }

  /**
   * Looks a task up. The response has `wait` only where it adds an edge or a cause to the view, because explaining a
   * queued task counts all tasks ahead of it.
   */
  async inspect(name: TaskName): Promise<GetTaskResponse> {
    const response = await this.get(name, {});
    const { state, waitsFor } = response.task ?? {};
    const needsWait =
      state === TaskState.RUNNING || waitsFor === WaitCause.SERIAL_KEY || waitsFor === WaitCause.SLEEP;
    return needsWait ? this.get(name, { explain: true }) : response;
  }

  /** The parent of an unfinished task. */
  async parentOf(name: TaskName): Promise<TaskParent | undefined> {
    return (await this.get(name, { includeTask: true })).task?.task?.parent;
  }

  /** Finds the ledger that lists the descendants of a task with this parent. */
  async positionOf(name: TaskName, parent: TaskParent | undefined): Promise<TreePosition> {
    if (!parent || parent.detached) return { ledger: await this.ledger(name), node: undefined, number: ROOT };
    const ledger = await this.ledger(this.rootOf(parent));
    const mailbox = this.names.unqualify(name.mailbox);
    const node = ledger?.nodes.findLast((one) => one.id === name.id && one.mailbox === mailbox);
    return { ledger, node, number: node?.number };
  }

  /** The root of the tree that a parent belongs to. */
  rootOf({ rootMailbox, rootId }: TaskParent): TaskName {
    return this.qualify({ mailbox: rootMailbox, id: rootId });
  }

  /** Adds the namespace to a name from a ledger. */
  qualify({ mailbox, id }: TaskName): TaskName {
    return { mailbox: qualified(this.names.namespace, mailbox), id };
  }

  /** The ledger of a task, with one node for each descendant. */
  async ledger(root: TaskName): Promise<TreeLedger | undefined> {
    const key = taskKey(root);
    if (!this.ledgers.has(key)) {
      const ledger = await promised<TreeLedger | undefined>((done) => this.broker.trees.ledger(root, done));
      this.ledgers.set(key, ledger && { ...ledger, nodes: latestNodes(ledger.nodes) });
    }
    return this.ledgers.get(key);
  }

  /** Whether the root of a tree has ended, or is a dead letter. */
  async hasEnded(root: TaskName): Promise<boolean> {
    return !isUnfinished((await this.get(root, {})).task);
  }

  private get(
    { mailbox, id: taskId }: TaskName,
    parts: Partial<Pick<GetTaskRequest, 'explain' | 'includeTask'>>,
  ): Promise<GetTaskResponse> {
    const request = create(GetTaskRequestSchema, { mailbox, taskId, ...parts });
    return promised((done) => this.broker.finder.find(this.names.namespace, request, undefined, done));
  }
}
