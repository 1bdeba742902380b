import { z } from 'zod';
import type { PlacementRules } from '../../core/placement/rules.ts';
import { readPlacement } from './cluster-documents.ts';
import { readDocument } from './json.ts';

const count = z.int().nonnegative();

const PoolSchema = z.object({ name: z.string().min(1), firstShard: count, shards: count, brokers: count });

const DocumentSchema = z.object({
  version: count,
  defaultPool: z.string(),
  rules: z.array(z.unknown()),
  pools: z.array(PoolSchema).readonly(),
});

/** The pools and the placement rules, as served at `/placement`. */
export interface PlacementDocument extends PlacementRules {
  readonly pools: readonly Readonly<z.output<typeof PoolSchema>>[];
}

/** Writes the document as JSON. */
export function writePlacementDocument({ version, defaultPool, rules, pools }: PlacementDocument): string {
  return JSON.stringify({ version, defaultPool, rules, pools });
}

/**
 * Reads what {@link writePlacementDocument} wrote, in this version or another.
 *
 * @throws HubError `invalid` if the text is not such a document, or has rules that this version does not know.
 */
export function readPlacementDocument(text: string): PlacementDocument {
  const { version, defaultPool, rules, ...rest } = readDocument('placement document', DocumentSchema, text);
  return { ...readPlacement(JSON.stringify({ version, defaultPool, rules })), ...rest };
}
