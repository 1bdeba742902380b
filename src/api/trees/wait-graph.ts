import type { Permissions } from '../../auth/policy/permissions.ts';
import type { TreeInspector } from '../../broker/queries/trees/inspector.ts';
import { awaitedChildren } from '../../broker/queries/trees/tree.ts';
import type { WaitGraph, WaitingTask } from '../../broker/queries/trees/wait-chain.ts';
import type { TaskName } from '../../core/task-name.ts';
import { taskKey } from '../../core/task-name.ts';
import { WaitCause } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { isUnfinished } from '../../wire/native/tasks/task-state.ts';
import { maySeeDetails } from '../tasks/lookup.ts';

/** The waiting tasks of the cluster. A serial key leads into another tree only if the caller may see its holder. */
export class VisibleWaitGraph implements WaitGraph {
  private readonly inspector: TreeInspector;
  private readonly permissions: Permissions;

  constructor(inspector: TreeInspector, permissions: Permissions) {
    this.inspector = inspector;
    this.permissions = permissions;
  }

  async children({ mailbox, id }: WaitingTask): Promise<TaskName[]> {
    const { inspector } = this;
    const name = { mailbox, id };
    const { ledger, number } = await inspector.positionOf(name, await inspector.parentOf(name));
    if (!ledger || number === undefined) return [];
    return awaitedChildren(ledger.nodes, number).map((node) => inspector.qualify(node));
  }

  async find(name: TaskName, waiter: WaitingTask): Promise<WaitingTask | undefined> {
    const { task: view, wait } = await this.inspector.inspect(name);
    if (!view || !isUnfinished(view)) return undefined;
    const isVisible =
      waiter.cause === WaitCause.SUBTASKS ||
      maySeeDetails(this.permissions, view) ||
      (await this.shareTree(name, waiter));
    if (!isVisible) return undefined;
    const cause = wait?.cause ?? view.waitsFor;
    const handlerWaits = wait?.handlerWaits ?? cause === WaitCause.INPUT;
    return { ...name, cause, blockedBy: wait?.blockedBy ?? '', handlerWaits };
  }

  private async shareTree(one: TaskName, other: TaskName): Promise<boolean> {
    const [ours, theirs] = await Promise.all([this.rootsOf(one), this.rootsOf(other)]);
    return ours.some((root) => theirs.includes(root));
  }

  /** The roots of the trees that list the task. A detached task is in two. */
  private async rootsOf(name: TaskName): Promise<string[]> {
    const parent = await this.inspector.parentOf(name);
    const roots = parent ? [this.inspector.rootOf(parent), ...(parent.detached ? [name] : [])] : [name];
    return roots.map(taskKey);
  }
}
