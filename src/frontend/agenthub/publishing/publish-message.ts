import type { Notice } from '../../../api/notices/audience.ts';
import { BROADCAST } from '../../../core/mailbox-name.ts';
import { HubError, invalid } from '../../../std/errors.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { decode } from '../../../wire/codec/decode.ts';
import { MessageSchema, Role } from '../../../wire/gen/compat/a2a_pb.ts';
import { Ranges } from '../../../wire/native/frames/client-frame.ts';
import { writeTask } from '../../../wire/native/tasks/task.ts';
import { agentIdOf } from '../tasks/agent-ids.ts';
import type { CallContext } from '../context.ts';
import { originOf } from '../context.ts';
import type { Origin } from '../events.ts';
import { eventIdOf, messageEvent, published, ROUTING_REQUIRED, withTaskId } from '../events.ts';
import type { Labels } from '../labels.ts';
import type { IncomingMessage } from '../mapping/message-reader.ts';
import { readMessage } from '../mapping/message-reader.ts';
import { checkAddress, checkLabels, messageMailbox, taskIdOf } from '../names.ts';
import { nativePriority, nativeTaskOf } from '../mapping/stored-message.ts';
import { submitTask } from './submit-task.ts';
import { viewRun } from '../tasks/task-reader.ts';

/** The content type of a message in a message mailbox. */
export const EVENT_TYPE = 'application/protobuf; proto=agenthub.AgentEvent';

/** The names that this service has for native fields. */
const FIELDS: Readonly<Record<string, string>> = {
  'task.id': 'message.task_id',
  'task.to': 'routing.to_agent_id',
  'task.type': 'message.metadata.task_type',
  'task.requester': 'routing.from_agent_id',
  'task.context_id': 'message.context_id',
};

const writer = new ByteWriter();

/** Handles `PublishMessage`, whose request and response stay serialized. */
export async function publishMessage(context: CallContext, request: Buffer): Promise<Buffer> {
  const incoming = readMessage(request);
  const { message, routing, messageId, taskId, from, to } = incoming;
  if (!routing) return ROUTING_REQUIRED;
  if (from !== '') checkAddress(from, 'routing.from_agent_id');
  if (to !== '') checkAddress(to, 'routing.to_agent_id');
  checkLabels(incoming);
  const origin = originOf(context);
  const eventId = eventIdOf('message', messageId, origin.atMs);
  const event = messageEvent(eventId, message, routing, origin);
  try {
    await (taskId === ''
      ? sendMessage(context, incoming, event)
      : sendTask(context, incoming, event, origin));
  } catch (error) {
    throw withOwnFieldNames(error);
  }
  return published(eventId);
}

/** Stores a message for its recipient, or broadcasts it. */
async function sendMessage(context: CallContext, incoming: IncomingMessage, event: Buffer): Promise<void> {
  const { notices } = context.client;
  if (incoming.to === '') return notices.send(noticeOf(incoming, event, 'messages'));
  await storeMessage(context, incoming, event);
  notices.sendCopy(noticeOf(incoming, event, 'none'));
}

async function sendTask(
  context: CallContext,
  incoming: IncomingMessage,
  event: Buffer,
  { trace }: Origin,
): Promise<void> {
  const { client } = context;
  const { taskId, from, to } = incoming;
  const message = decode(MessageSchema, incoming.message);
  const eventFor = (id: string): Buffer => (id === taskId ? event : withTaskId(event, id));
  const repliedId = message.role === Role.AGENT ? await repliedTaskId(context, incoming) : undefined;
  if (repliedId !== undefined) {
    await client.notices.report(from, eventFor(repliedId));
    return sendMessage(context, incoming, eventFor(taskIdOf(taskId)));
  }
  if (taskIdOf(taskId) !== taskId)
    throw invalid('message.task_id', 'the suffix "~run" with a number is reserved');
  const task = nativeTaskOf(message, incoming, trace);
  const agentId = await submitTask(
    context,
    { ...task, to: to || BROADCAST, requester: from || client.defaultRequester },
    message,
  );
  // A native broadcast reaches the message mailboxes too.
  client.notices.sendCopy(noticeOf(incoming, eventFor(agentId), to === '' ? 'none' : 'messages'));
}

/** The agent id of the task, if its executor writes to its requester. Such a message is no new work. */
async function repliedTaskId(
  { client }: CallContext,
  incoming: IncomingMessage,
): Promise<string | undefined> {
  const { from, to } = incoming;
  if (from === '' || from === to) return undefined;
  const id = await agentIdOf(client, incoming);
  const own = await viewRun(client, from, id);
  if (!own) return undefined;
  const { requester } = own.acceptedAtMs > 0n ? own : ((await viewRun(client, from, id, true)) ?? own);
  return to === '' || to === requester ? id : undefined;
}

function storeMessage(
  { client, metadata }: CallContext,
  { to, from, taskType, contextId, priority }: IncomingMessage,
  event: Buffer,
): Promise<void> {
  writeTask(writer, {
    id: '',
    to: messageMailbox(to),
    type: taskType,
    requester: from,
    priority: nativePriority(priority),
    deadlineMs: 0,
    notBeforeMs: 0,
    maxAttempts: 0,
    backoffMs: 0,
    maxRunMs: 0,
    contentType: EVENT_TYPE,
    headers: undefined,
    contextId,
    payload: event,
    delayMs: 0,
    ttlMs: 0,
    keepResult: false,
    noReply: true,
  });
  const bytes = writer.take();
  const tasks = new Ranges();
  tasks.add(0, bytes.length);
  return new Promise((resolve, reject) => {
    client.publish({ bytes, tasks, durability: 0, metadata }, ({ refused: [refused] }) =>
      refused ? reject(refused.error) : resolve(),
    );
  });
}

function noticeOf(
  { from, to, taskType, contextId, eventType }: IncomingMessage,
  body: Buffer,
  streams: Labels['streams'],
): Notice {
  const labels: Labels = { streams, eventType, taskType, contextId };
  return { to, subject: { kind: 'message', from, type: taskType }, labels, body };
}

function withOwnFieldNames(error: unknown): unknown {
  if (!(error instanceof HubError) || error.field === undefined) return error;
  const field = FIELDS[error.field];
  if (field === undefined) return error;
  const { code, message, limit, retryAfterMs } = error;
  return new HubError(code, message.replaceAll(error.field, field), { field, limit, retryAfterMs });
}
