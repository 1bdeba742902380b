/** Handlers that run before and after an upgrade. */
import type { Hub, ReceivedTask, TaskContext, TaskRef } from '../../src/client/index.ts';
import { end } from './task-views.ts';

/** `when` tells the results of recorded steps from those of steps that run after the upgrade. */
export type Handler = (
  context: TaskContext,
  when: 'before' | 'after',
  task: ReceivedTask,
) => Promise<unknown>;

/** Starts a worker. */
export function work(hub: Hub, mailbox: string, handler: Handler, when: 'before' | 'after') {
  return hub.work(mailbox, (task, context) => handler(context, when, task));
}

/** Starts a worker, and resolves with the task's result or its error. */
export async function finish(hub: Hub, task: TaskRef, handler: Handler): Promise<unknown> {
  await work(hub, task.mailbox, handler, 'after');
  const result = await end(hub, task);
  return result.error || result.json();
}
