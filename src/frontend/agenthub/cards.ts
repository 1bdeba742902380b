import { create } from '@bufbuild/protobuf';
import type { Card } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import { CardSchema, PutCardRequestSchema } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import type { AgentCard } from '../../wire/gen/compat/a2a_pb.ts';
import { AgentCardSchema } from '../../wire/gen/compat/a2a_pb.ts';
import type { RegisterAgentRequest, RegisterAgentResponse } from '../../wire/gen/compat/agenthub_pb.ts';
import { Priority, RegisterAgentResponseSchema } from '../../wire/gen/compat/agenthub_pb.ts';
import type { CallContext } from './context.ts';
import { originOf } from './context.ts';
import { encodeEvent } from './events.ts';
import type { Labels } from './labels.ts';
import { checkAddress } from './names.ts';

const REGISTERED: Labels = { streams: 'none', eventType: 'agent.registered' };

/** Handles `RegisterAgent`: stores the card, and announces it. */
export async function registerAgent(
  context: CallContext,
  { agentCard }: RegisterAgentRequest,
): Promise<RegisterAgentResponse> {
  if (!agentCard) return create(RegisterAgentResponseSchema, { error: 'agent_card is required' });
  const { name } = agentCard;
  if (name === '') return create(RegisterAgentResponseSchema, { error: 'agent name is required' });
  checkAddress(name, 'agent_card.name');
  const { client } = context;
  await client.registry.put(create(PutCardRequestSchema, { mailbox: name, card: cardOf(agentCard) }));
  const origin = originOf(context);
  const body = encodeEvent(
    {
      eventId: `agent_registered_${name}_${Math.floor(origin.atMs)}000000`,
      payload: { case: 'agentCard', value: { agentId: name, agentCard, eventType: 'registered' } },
      routing: { fromAgentId: name, eventType: REGISTERED.eventType, priority: Priority.HIGH },
    },
    origin,
  );
  await client.notices.send({ to: '', subject: { kind: 'card', mailbox: name }, labels: REGISTERED, body });
  return create(RegisterAgentResponseSchema, { success: true, agentId: name });
}

/** The card that describes the broker. */
export function brokerCard(version: string): AgentCard {
  return create(AgentCardSchema, {
    protocolVersion: '0.2.9',
    name: 'AgentHub',
    description: 'A broker that queues tasks and routes messages between agents',
    preferredTransport: 'GRPC',
    version,
    capabilities: { streaming: true, pushNotifications: false },
    skills: [
      { id: 'message-routing', name: 'Message routing', description: 'Delivers messages to agents' },
      {
        id: 'task-coordination',
        name: 'Task coordination',
        description: 'Keeps tasks until they have ended',
      },
    ],
  });
}

/** The description lists the skills, because an agent expects the name of one as the type of a task. */
function cardOf({ description, skills }: AgentCard): Card {
  const lines = skills.map(
    (skill) => `- ${[skill.name || skill.id, skill.description].filter(Boolean).join(': ')}`,
  );
  return create(CardSchema, {
    description: [description, ...(lines.length > 0 ? ['Skills:', ...lines] : [])].filter(Boolean).join('\n'),
    examples: skills.flatMap(({ examples }) => examples),
    tags: [...new Set(skills.flatMap(({ tags }) => tags))].filter(Boolean),
  });
}
