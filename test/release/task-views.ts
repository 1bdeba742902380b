/** Ways to read a task that work with the SDK of every release from level 3 on. */
import type { EndEvent, Hub, StreamEvent, TaskRef, TaskResult, TaskState } from '../../src/client/index.ts';
import { Broker } from '../../src/client/index.ts';
import { poll, whenAvailable } from './polling.ts';

/** Everything that `GetTask` reports. */
export function lookUp(hub: Hub, { mailbox, id }: TaskRef) {
  const everything = { includeTask: true, includeResult: true, includeHistory: true, includeFailures: true };
  return hub.call(Broker.method.getTask, { mailbox, taskId: id, ...everything });
}

/** The record of a task, once the task has ended. */
export async function record(hub: Hub, task: TaskRef) {
  await poll(async () => (await lookUp(hub, task)).record !== undefined);
  return (await whenAvailable(() => lookUp(hub, task))).record!;
}

/** Resolves when a task has this state. Rejects if the task becomes a dead letter. */
export function untilState(hub: Hub, task: TaskRef, state: TaskState): Promise<void> {
  return poll(async () => {
    const info = await hub.getTask(task);
    if (info?.state === 'dead')
      throw new Error(`${task.id} in ${task.mailbox} has failed: ${info.deadError}`);
    return info?.state === state;
  });
}

/** The events of a task up to the number `last`; by default, all until its end. */
export async function events(hub: Hub, task: TaskRef, last = Infinity): Promise<StreamEvent[]> {
  const read: StreamEvent[] = [];
  for await (const event of hub.events(task)) {
    read.push(event);
    if (event.number >= last) break;
  }
  return read;
}

/** The result of a task with events, once the task has ended. */
export async function end(hub: Hub, task: TaskRef): Promise<TaskResult> {
  return ((await events(hub, task)).at(-1) as EndEvent).result;
}
