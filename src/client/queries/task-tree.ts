import type { GetTaskTreeResponse, TreeTask as WireTask } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { WaitCause } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { causeName } from '../../wire/native/tasks/task-state.ts';
import type { TaskCause, TaskState } from './task-query.ts';
import { stateOf } from './task-query.ts';

/** A task and its descendants. */
export interface TaskTree {
  /** In depth-first order, starting with the requested task. Siblings are in order of creation. */
  readonly tasks: readonly TreeTask[];
  /** The budget of the requested task; undefined if it has none. */
  readonly budget: number | undefined;
}

/** A task in a tree. Times are in Unix milliseconds, and undefined if there is none. */
export interface TreeTask {
  /** 0 for the requested task, 1 for its children, and so on. */
  readonly depth: number;
  readonly mailbox: string;
  readonly id: string;
  /** The first 256 bytes of the option `key` of a sub-task, if it has one. */
  readonly key: string | undefined;
  readonly type: string;
  readonly state: TaskState;
  /** Why it has not ended. */
  readonly waitsFor: TaskCause | undefined;
  /** It is the root of its own sub-tasks, which are not listed unless it is the requested task. */
  readonly detached: boolean;
  readonly acceptedAtMs: number | undefined;
  /** The start of its last delivery. */
  readonly startedAtMs: number | undefined;
  readonly finishedAtMs: number | undefined;
  /** Its own cost: what its workers have reported if `costReported`, and otherwise the estimate. */
  readonly cost: number;
  readonly costReported: boolean;
  /** The cost of the task and its descendants. */
  readonly totalCost: number;
}

/** Converts the response of `GetTaskTree`. */
export function taskTreeOf({ tasks, budget }: GetTaskTreeResponse): TaskTree {
  return { tasks: tasks.map(treeTaskOf), budget: Number(budget) || undefined };
}

function treeTaskOf(task: WireTask): TreeTask {
  return {
    depth: task.depth,
    mailbox: task.mailbox,
    id: task.id,
    key: task.key || undefined,
    type: task.type,
    state: stateOf(task.state),
    waitsFor: task.waitsFor === WaitCause.UNSPECIFIED ? undefined : causeName(task.waitsFor),
    detached: task.detached,
    acceptedAtMs: Number(task.acceptedAtMs) || undefined,
    startedAtMs: Number(task.startedAtMs) || undefined,
    finishedAtMs: Number(task.finishedAtMs) || undefined,
    cost: Number(task.cost),
    costReported: task.costReported,
    totalCost: Number(task.totalCost),
  };
}
