import { AgentCard } from '@a2a-js/sdk';
import { toBinary } from '@bufbuild/protobuf';
import type { CardOptions } from '../client/queries/card.ts';
import { cardOf } from '../client/queries/card.ts';
import { MAX_NAME_BYTES } from '../core/mailbox-name.ts';
import { CardSchema } from '../wire/gen/agenthub/v1/registry_pb.ts';

/** The options that describe a worker, without schemas. */
export type Description = Pick<CardOptions, 'description' | 'examples' | 'tags' | 'a2aCard'>;

/** The registry's limit. */
const MAX_CARD_BYTES = 32 * 1024;

/**
 * The registry's card for a server. It says what the server does, and leaves out how to reach the server. A card that
 * is too large is shortened: texts are clipped and lists are cut, until the card fits.
 */
export function describeServer(card: AgentCard, description = card.description || card.name): Description {
  for (let chars = MAX_CARD_BYTES; ; chars = Math.floor(chars * 0.75)) {
    const options = shortened(card, description, chars);
    if (toBinary(CardSchema, cardOf(options)!).length <= MAX_CARD_BYTES) return options;
  }
}

/** With `chars` of 0, nothing is left. Skills are dropped last, because they say the most. */
function shortened(card: AgentCard, description: string, chars: number): Description {
  const clip = (text: string): string => text.slice(0, chars).toWellFormed();
  const cut = <T>(list: readonly T[], charsPerItem: number): T[] =>
    list.slice(0, Math.floor(chars / charsPerItem));
  const skills = cut(card.skills, 1).map((skill) => ({
    ...skill,
    description: clip(skill.description),
    examples: cut(skill.examples, 128).map(clip),
    tags: cut(skill.tags, 16),
    securityRequirements: [],
  }));
  const extensions = cut(card.capabilities?.extensions ?? [], 16);
  const a2aCard = AgentCard.toJSON({
    ...AgentCard.fromJSON({}),
    name: clip(card.name),
    description: clip(card.description),
    version: clip(card.version),
    provider: card.provider && {
      url: clip(card.provider.url),
      organization: clip(card.provider.organization),
    },
    capabilities: extensions.length === 0 ? undefined : { extensions },
    defaultInputModes: cut(card.defaultInputModes, 1),
    defaultOutputModes: cut(card.defaultOutputModes, 1),
    skills,
  }) as Description['a2aCard'];
  return {
    description: clip(description),
    examples: cut([...new Set(skills.flatMap(({ examples }) => examples))], 128),
    tags: cut([...new Set(skills.flatMap(({ tags }) => tags))].filter(isValidTag), 16),
    a2aCard,
  };
}

function isValidTag(tag: string): boolean {
  return /^[^\p{Cc}\p{Cs}]+$/u.test(tag) && Buffer.byteLength(tag) <= MAX_NAME_BYTES;
}
