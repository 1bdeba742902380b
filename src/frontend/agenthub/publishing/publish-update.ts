import { create, toBinary } from '@bufbuild/protobuf';
import type { Client } from '../../../api/client.ts';
import type { Subject } from '../../../api/notices/audience.ts';
import { asBuffer } from '../../../wire/codec/bytes.ts';
import { readResult } from '../../../wire/eventbus/reports.ts';
import type { TaskStatus } from '../../../wire/gen/compat/a2a_pb.ts';
import { TaskSchema, TaskState } from '../../../wire/gen/compat/a2a_pb.ts';
import type { AgentEventMetadata } from '../../../wire/gen/compat/agenthub_pb.ts';
import {
  PublishTaskResultRequestSchema,
  TaskStatus as BusStatus,
} from '../../../wire/gen/eventbus/eventbus_pb.ts';
import { isUnfinished } from '../../../wire/native/tasks/task-state.ts';
import { agentIdOf, updateWithId } from '../tasks/agent-ids.ts';
import type { CallContext } from '../context.ts';
import { originOf } from '../context.ts';
import { encodeEvent, eventIdOf, notPublished, published, ROUTING_REQUIRED } from '../events.ts';
import type { HeldTaskInfo } from '../streams/held-task.ts';
import { failureText } from '../streams/held-task.ts';
import type { Labels } from '../labels.ts';
import { checkAddress, checkLabels, isCapability, taskIdOf } from '../names.ts';
import { viewRun } from '../tasks/task-reader.ts';
import { typedJson } from '../mapping/typed-json.ts';
import type { Update } from '../mapping/updates.ts';
import { isTerminal } from '../mapping/updates.ts';

const NOT_STORED = notPublished(
  'the task has lost its stream and will be delivered again; this status was not kept',
);

/** A status or an artifact. */
export type TaskUpdate = Exclude<Update, { case: 'message' }>;

/**
 * Handles `PublishTaskUpdate` and `PublishTaskArtifact`: stores the update if the sender executes the task, and then
 * tells the subscribers. Returns the serialized response.
 */
export async function publishUpdate(
  context: CallContext,
  payload: TaskUpdate,
  routing: AgentEventMetadata | undefined,
): Promise<Buffer> {
  if (!routing) return ROUTING_REQUIRED;
  const { client } = context;
  const { fromAgentId: from, toAgentId: to, eventType } = routing;
  const { taskId: namedId, contextId } = payload.value;
  const taskId = taskIdOf(namedId);
  if (from !== '') checkAddress(from, 'routing.from_agent_id');
  if (to !== '') checkAddress(to, 'routing.to_agent_id');
  checkLabels({ taskId: namedId, contextId, eventType, taskType: '' });
  const origin = originOf(context);
  const eventId = eventIdOf(payload.case, taskId, origin.atMs);
  const eventFor = (id: string): Buffer =>
    encodeEvent({ eventId, payload: updateWithId(payload, id), routing }, origin);
  const body = eventFor(taskId);
  const status = payload.case === 'statusUpdate' ? payload.value.status : undefined;
  const agentId = from === '' ? taskId : await agentIdOf(client, { from, to, taskId: namedId, contextId });
  const report = { from, taskId: agentId, status, body: agentId === taskId ? body : eventFor(agentId) };
  const task = from === '' ? undefined : await store(client, report);
  if (task === 'lost') return NOT_STORED;
  const taskType = task?.type ?? '';
  const subject: Subject =
    task && (to === '' || to === task.requester)
      ? { kind: 'task', mailbox: from, requester: task.requester }
      : { kind: 'message', from, type: taskType };
  const labels: Labels = {
    streams: 'tasks',
    eventType,
    taskId,
    ...(agentId !== taskId && { agentId }),
    taskType,
    ...(payload.case === 'statusUpdate' && { state: String(status?.state ?? TaskState.UNSPECIFIED) }),
  };
  await client.notices.send({ to, subject, labels, body });
  return published(eventId);
}

interface Report {
  readonly from: string;
  /** The agent id. */
  readonly taskId: string;
  readonly status: TaskStatus | undefined;
  /** The serialized `AgentEvent`. */
  readonly body: Buffer;
}

/** Stores an update, as far as that is possible. Resolves with `undefined` if the sender has no such task. */
async function store(client: Client, report: Report): Promise<HeldTaskInfo | 'lost' | undefined> {
  const { from, taskId, status, body } = report;
  const response = await client.notices.report(from, body);
  if (response) return JSON.parse(response.toString()) as HeldTaskInfo;
  const view = await viewRun(client, from, taskId, true);
  if (!view) return undefined;
  const endsTask = status && isTerminal(status.state) && isUnfinished(view) && !isCapability(from);
  return endsTask && !(await endWithoutLease(client, report, status)) ? 'lost' : view;
}

/** Ends a task that no stream holds, as a result on the event bus does. */
function endWithoutLease(client: Client, { from, taskId }: Report, status: TaskStatus): Promise<boolean> {
  const isSuccess = status.state === TaskState.COMPLETED;
  const failure = status.state === TaskState.CANCELLED ? BusStatus.CANCELLED : BusStatus.FAILED;
  const request = create(PublishTaskResultRequestSchema, {
    result: {
      taskId,
      executorAgentId: from,
      status: isSuccess ? BusStatus.COMPLETED : failure,
      errorMessage: isSuccess ? '' : failureText(status),
      result: typedJson(TaskSchema, create(TaskSchema, { status })),
    },
  });
  return client.settleById(readResult(asBuffer(toBinary(PublishTaskResultRequestSchema, request))));
}
