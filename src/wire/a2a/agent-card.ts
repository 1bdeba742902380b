import type { AgentInterface, AgentSkill } from '@a2a-js/sdk';
import { AgentCard } from '@a2a-js/sdk';
import { capabilityOf } from '../../core/mailbox-name.ts';
import type { Card } from '../gen/agenthub/v1/registry_pb.ts';
import { documentIn } from './documents.ts';

/** How clients reach the agents of a broker. */
export interface AgentInterfaces {
  /** In the order of preference. */
  readonly urls: readonly AgentInterface[];
  readonly requiresToken: boolean;
}

const BEARER = {
  securitySchemes: { bearer: { httpAuthSecurityScheme: { scheme: 'Bearer' } } },
  securityRequirements: [{ schemes: { bearer: { list: [] } } }],
};

/**
 * The agent card of a mailbox. The card in the registry says what the agent does; the broker says how to reach it, and
 * which operations it has.
 */
export function agentCardOf(
  mailbox: string,
  card: Card,
  { urls, requiresToken }: AgentInterfaces,
  pushNotifications: boolean,
): AgentCard {
  const declared = declaredIn(card);
  const name = capabilityOf(mailbox) || mailbox;
  const description = card.description || declared.description || `The workers of the mailbox ${mailbox}.`;
  const { securitySchemes, securityRequirements } = AgentCard.fromJSON(requiresToken ? BEARER : {});
  const skill: AgentSkill = {
    id: name,
    name,
    description,
    tags: card.tags,
    examples: card.examples,
    inputModes: [],
    outputModes: [],
    securityRequirements: [],
  };
  return {
    ...declared,
    name: declared.name || name,
    description,
    version: declared.version || '1.0.0',
    supportedInterfaces: [...urls],
    capabilities: { streaming: true, pushNotifications, extensions: declared.capabilities?.extensions ?? [] },
    securitySchemes,
    securityRequirements,
    defaultInputModes: orElse(declared.defaultInputModes, modesFor(card.inputSchema)),
    defaultOutputModes: orElse(declared.defaultOutputModes, modesFor(card.outputSchema)),
    // Some clients refuse a skill without tags.
    skills: orElse(declared.skills, [skill]).map((one) => ({
      ...one,
      tags: orElse(one.tags, [name]),
      securityRequirements: [],
    })),
    signatures: [],
  };
}

/** The agent card that the workers of a mailbox have declared. The registry checks only that it is a JSON object. */
export function declaredIn({ a2aCard }: Card): AgentCard {
  return documentIn(a2aCard || '{}', (value) => AgentCard.fromJSON(value)) ?? AgentCard.fromJSON({});
}

/** The URIs of the extensions that a client must declare. */
export function requiredExtensionsOf({ capabilities }: AgentCard): string[] {
  return (capabilities?.extensions ?? []).filter(({ required }) => required).map(({ uri }) => uri);
}

function modesFor(schema: string): string[] {
  return schema === '' ? ['text/plain', 'application/json'] : ['application/json'];
}

function orElse<T>(list: T[], fallback: T[]): T[] {
  return list.length > 0 ? list : fallback;
}
