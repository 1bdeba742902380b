import { create } from '@bufbuild/protobuf';
import { HubError, truncateMessage } from '../../../std/errors.ts';
import { CancelTaskRequestSchema as NativeCancelSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { CancelOutcome } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { Task, TaskStatus } from '../../../wire/gen/compat/a2a_pb.ts';
import { TaskState } from '../../../wire/gen/compat/a2a_pb.ts';
import type { CancelTaskRequest } from '../../../wire/gen/compat/agenthub_pb.ts';
import { Priority } from '../../../wire/gen/compat/agenthub_pb.ts';
import { isUnfinished } from '../../../wire/native/tasks/task-state.ts';
import type { CallContext } from '../context.ts';
import { originOf } from '../context.ts';
import type { Origin } from '../events.ts';
import { encodeEvent, eventIdOf } from '../events.ts';
import type { Labels } from '../labels.ts';
import { findTask } from './task-reader.ts';
import { cancelledStatus, isTerminal } from '../mapping/updates.ts';

const EVENT_TYPE = 'task_cancelled';

/** Handles `CancelTask`: cancels all runs of the task, and tells the subscribers. */
export async function cancelTask(context: CallContext, request: CancelTaskRequest): Promise<Task> {
  const { client } = context;
  const reason = truncateMessage(request.reason).toWellFormed();
  const { task, mailbox, runs } = await findTask(client, request.taskId);
  const open = isTerminal(task.status?.state) ? [] : runs.filter(isUnfinished);
  const responses = await Promise.all(
    open.map(({ id }) => client.cancelTask(create(NativeCancelSchema, { mailbox, taskId: id, reason }))),
  );
  const cancelled = open.find((_, index) => responses[index]?.outcome === CancelOutcome.CANCELLED);
  if (!cancelled) throw new HubError('precondition', 'task cannot be cancelled in current state');
  const origin = originOf(context);
  task.status = cancelledStatus(task, reason, origin.atMs);
  const labels: Labels = {
    streams: 'tasks',
    eventType: EVENT_TYPE,
    taskId: task.id,
    ...(runs[0]!.id !== task.id && { agentId: runs[0]!.id }),
    taskType: cancelled.type,
    state: String(TaskState.CANCELLED),
  };
  await client.notices.send({
    to: '',
    subject: { kind: 'task', mailbox, requester: cancelled.requester },
    labels,
    body: cancellationEvent(task, task.status, origin),
  });
  return task;
}

/** The serialized event that announces a cancellation. */
export function cancellationEvent({ id, contextId }: Task, status: TaskStatus, origin: Origin): Buffer {
  return encodeEvent(
    {
      eventId: eventIdOf('statusUpdate', id, origin.atMs),
      payload: { case: 'statusUpdate', value: { taskId: id, contextId, status, final: true } },
      routing: { eventType: EVENT_TYPE, priority: Priority.HIGH },
    },
    origin,
  );
}
