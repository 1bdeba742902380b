import type { TaskCause } from '../../client/index.ts';
import type { TaskWait, WaitStep } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { WaitCause } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { causeName } from '../../wire/native/tasks/task-state.ts';
import { taskCommand } from '../../client/tasks/task-commands.ts';

/** What the last task of a chain does. */
const PREDICATES: Readonly<Record<TaskCause, string>> = {
  turn: 'is queued',
  delay: 'is delayed',
  backoff: 'waits for its next attempt',
  'no-worker': 'has no worker',
  type: 'has no worker that accepts its type',
  credit: 'waits for a free worker',
  work: 'is running',
  log: 'waits for space in the log',
  owner: 'waits for the broker of its shard',
  ending: 'has just ended',
  throttle: 'is throttled',
  paused: 'is in a paused mailbox',
  suspect: 'may be a poison message, and waits for a worker',
  input: 'waits for the answer to a question',
  'serial-key': 'waits for its serial key',
  subtasks: 'waits for sub-tasks',
  sleep: 'sleeps',
  'old-workers': 'has no worker whose SDK supports its journal',
  'step-cost': 'has a step that waits for a cost limit',
  outage: 'waits for an unavailable service',
  held: 'is held, because its handler has changed or decides outside a step',
  unknown: 'has not ended',
};

/** Follows the chain of a wait, which must not be empty, to the task that really waits, or around its cycle. */
export function explainChain(id: string, { mailbox, cause, chain, cycle }: TaskWait): string {
  const path: Pick<WaitStep, 'mailbox' | 'taskId' | 'cause'>[] = [{ mailbox, taskId: id, cause }, ...chain];
  const links = chain.map((step, at) =>
    path[at]!.cause === WaitCause.SUBTASKS
      ? `waits for its sub-task ${step.taskId} in ${step.mailbox}`
      : `needs the serial key that task ${step.taskId} has`,
  );
  const sentence = `it ${links.join(', which ')}`;
  const blocked = cycle && path.slice(0, -1).findLast((step) => step.cause === WaitCause.SERIAL_KEY);
  if (blocked) {
    const cancel = taskCommand('cancel', { mailbox: blocked.mailbox, id: blocked.taskId });
    return `${sentence}. That is a cycle, so none of these tasks can end. Give sub-tasks another serial key than their ancestors, or none. To break the cycle now: ${cancel}`;
  }
  const last = chain.at(-1)!;
  const why = taskCommand('why', { mailbox: last.mailbox, id: last.taskId });
  return `${sentence}, which ${PREDICATES[causeName(last.cause)]}. For details: ${why}`;
}

/** The chain of a wait as JSON. */
export function chainView({ chain, cycle }: TaskWait): object {
  if (chain.length === 0) return {};
  const steps = chain.map(({ mailbox, taskId, cause }) => ({ mailbox, id: taskId, cause: causeName(cause) }));
  return { chain: steps, cycle };
}
