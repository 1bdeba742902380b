import { create } from '@bufbuild/protobuf';
import { z } from 'zod';
import type { Card } from '../gen/agenthub/v1/registry_pb.ts';
import { CardSchema } from '../gen/agenthub/v1/registry_pb.ts';

/** A card in the registry. */
export interface StoredCard {
  /** The qualified name. */
  readonly mailbox: string;
  readonly card: Card;
  readonly updatedAtMs: number;
}

/** Format 1. A later release may add fields, which this one ignores. */
const DOCUMENT = z.object({
  mailbox: z.string(),
  updatedAtMs: z.number(),
  description: z.string(),
  examples: z.array(z.string()),
  tags: z.array(z.string()),
  inputSchema: z.string(),
  outputSchema: z.string(),
  a2aCard: z.string().default(''),
});

/** Serializes a card as JSON. */
export function writeCard({ mailbox, card, updatedAtMs }: StoredCard): string {
  const { description, examples, tags, inputSchema, outputSchema, a2aCard } = card;
  const fields = { description, examples, tags, inputSchema, outputSchema, a2aCard };
  return JSON.stringify({ mailbox, updatedAtMs, ...fields } satisfies z.infer<typeof DOCUMENT>);
}

/** Parses what {@link writeCard} wrote; `undefined` for any other text. */
export function readCard(text: string): StoredCard | undefined {
  try {
    const { mailbox, updatedAtMs, ...fields } = DOCUMENT.parse(JSON.parse(text));
    return { mailbox, updatedAtMs, card: create(CardSchema, fields) };
  } catch {
    return undefined;
  }
}
