import type {
  SubscribeToAgentEventsRequest,
  SubscribeToMessagesRequest,
} from '../../../wire/gen/compat/agenthub_pb.ts';
import type { ReadTaskFields } from '../../../wire/native/tasks/task.ts';
import { TaskReader } from '../../../wire/native/tasks/task.ts';
import type { CallContext } from '../context.ts';
import type { EventStream } from './event-stream.ts';
import { encodeEvent, eventIdOf, storedMessageEvent } from '../events.ts';
import { filterOf, matches } from '../filters.ts';
import type { Labels } from '../labels.ts';
import { messageMailbox } from '../names.ts';
import { EVENT_TYPE } from '../publishing/publish-message.ts';
import { eventTypeOf, messageOf, priorityOf } from '../mapping/stored-message.ts';

const DROPPED = Buffer.alloc(0);
const reader = new TaskReader();

/** Handles `SubscribeToMessages`: the agent's stored messages, broadcasts, and the messages of its tasks. */
export function subscribeToMessages(
  { client }: CallContext,
  stream: EventStream,
  { agentId: agent, ...filters }: SubscribeToMessagesRequest,
): Promise<void> {
  const types = filterOf('message_types', filters.messageTypes);
  const contexts = filterOf('contexts', filters.contexts);
  return client.notices.listen(
    {
      name: 'agenthub messages',
      agent,
      accepts({ labels }) {
        const { streams, taskType = '', contextId = '' } = labels as Labels;
        return streams === 'messages' && matches(types, taskType) && matches(contexts, contextId);
      },
      copies: {
        mailbox: messageMailbox(agent),
        types,
        translate(bytes, start, end, acceptedMs) {
          const task = reader.read(bytes, start, end);
          return matches(contexts, task.contextId) ? eventFor(agent, task, acceptedMs) : DROPPED;
        },
      },
    },
    stream,
  );
}

/** Handles `SubscribeToAgentEvents`. The stream only observes, so an agent with a task stream executes nothing twice. */
export function subscribeToAgentEvents(
  { client }: CallContext,
  stream: EventStream,
  { agentId: agent, eventTypes }: SubscribeToAgentEventsRequest,
): Promise<void> {
  const types = filterOf('event_types', eventTypes);
  return client.notices.listen(
    { name: 'agenthub events', agent, accepts: ({ labels }) => matches(types, (labels as Labels).eventType) },
    stream,
  );
}

/** The event for a task in a message mailbox: a stored message, the copy of a broadcast task, or a native message. */
function eventFor(agent: string, task: ReadTaskFields, atMs: number): Buffer {
  const stored = task.contentType === EVENT_TYPE && storedMessageEvent(task.payload, task.requester);
  if (stored) return stored;
  const isBroadcast = task.to === '*';
  const message = { ...messageOf(task), ...(!isBroadcast && { taskId: '' }) };
  const routing = {
    fromAgentId: task.requester,
    toAgentId: isBroadcast ? '' : agent,
    eventType: eventTypeOf(task, 'message'),
    priority: priorityOf(task.priority),
  };
  const eventId = eventIdOf('message', message.messageId, atMs);
  return encodeEvent({ eventId, payload: { case: 'message', value: message }, routing }, { atMs });
}
