import { create } from '@bufbuild/protobuf';
import type { TaskOutcome, TaskResult } from '../../../client/tasks/messages.ts';
import { Outcome } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { Task } from '../../../wire/gen/compat/a2a_pb.ts';
import { TaskSchema } from '../../../wire/gen/compat/a2a_pb.ts';
import { Priority } from '../../../wire/gen/compat/agenthub_pb.ts';
import { traceContextOf, TRACEPARENT } from '../../../wire/native/tasks/trace-context.ts';
import { cancellationEvent } from '../tasks/cancel-task.ts';
import { encodeEvent, eventIdOf } from '../events.ts';
import { taskIdOf } from '../names.ts';
import { applyEnd } from '../mapping/task-fold.ts';

const OUTCOMES: Readonly<Record<TaskOutcome, Outcome>> = {
  succeeded: Outcome.SUCCEEDED,
  delivered: Outcome.DELIVERED,
  cancelled: Outcome.CANCELLED,
  expired: Outcome.EXPIRED,
  failed: Outcome.FAILED,
  unknown: Outcome.FAILED,
};

/** The final status and the artifacts of a result. */
export function endedTask(result: TaskResult): Task {
  const task = create(TaskSchema, { id: taskIdOf(result.taskId), contextId: result.contextId });
  const { payload, contentType, error, finishedAtMs } = result;
  applyEnd(task, { payload, contentType, error, finishedAtMs, outcome: OUTCOMES[result.outcome] });
  return task;
}

/** The serialized events for a result, as an agent of this service would send them: the status, then the artifacts. */
export function resultEvents(task: Task, result: TaskResult): { status: Buffer; artifacts: Buffer[] } {
  const { id: taskId, contextId } = task;
  const status = task.status!;
  const origin = { atMs: result.finishedAtMs, trace: traceContextOf(result.headers[TRACEPARENT] ?? '') };
  const routing = {
    fromAgentId: result.executor || result.mailbox,
    toAgentId: result.requester,
    priority: Priority.MEDIUM,
  };
  const artifacts = task.artifacts.map((artifact) =>
    encodeEvent(
      {
        eventId: eventIdOf('artifactUpdate', taskId, origin.atMs),
        payload: { case: 'artifactUpdate', value: { taskId, contextId, artifact, lastChunk: true } },
        routing: { ...routing, eventType: 'task_artifact' },
      },
      origin,
    ),
  );
  if (result.outcome === 'cancelled') return { status: cancellationEvent(task, status, origin), artifacts };
  const completion = encodeEvent(
    {
      eventId: eventIdOf('statusUpdate', taskId, origin.atMs),
      payload: { case: 'statusUpdate', value: { taskId, contextId, status, final: true } },
      routing: { ...routing, eventType: 'task_completion' },
    },
    origin,
  );
  return { status: completion, artifacts };
}
