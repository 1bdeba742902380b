import { z } from 'zod';
import { asBuffer } from '../../../wire/codec/bytes.ts';
import { mediaKind } from '../../../wire/native/tasks/payload-text.ts';
import { isDeeperThan } from '../../../std/json-text.ts';
import { parseExactly } from '../../../std/exact-json.ts';

/** A result, a question, or a run of output. */
export interface Part {
  readonly payload: Uint8Array;
  readonly contentType: string;
}

const PARTS_START = '{"parts":[';
const MAX_DEPTH = 128;
const PARTS = z.strictObject({ parts: z.array(z.unknown()) });
const TEXT = z.strictObject({ text: z.string(), mediaType: z.string().optional() });
/** Strict, because any other JSON may have a member named `raw`. */
const FILE = z.strictObject({
  raw: z.base64(),
  mediaType: z.string().default(''),
  filename: z.string().optional(),
  metadata: z.unknown().optional(),
});

/**
 * Splits `{"parts": […]}`, the result of an A2A server that has answered with a file and more. A model can't read the
 * file in base64. Any other payload is its own only part.
 */
export function partsIn(whole: Part): Part[] {
  const parts = listIn(whole);
  return parts.some((part) => FILE.safeParse(part).success) ? parts.flatMap(decode) : [whole];
}

function listIn({ payload, contentType }: Part): unknown[] {
  const bytes = asBuffer(payload);
  if (mediaKind(contentType) !== 'json' || bytes.toString('latin1', 0, PARTS_START.length) !== PARTS_START)
    return [];
  const json = bytes.toString();
  try {
    return isDeeperThan(MAX_DEPTH, json) ? [] : PARTS.parse(parseExactly(json)).parts;
  } catch {
    return [];
  }
}

function decode(part: unknown): Part[] {
  const { data: file } = FILE.safeParse(part);
  if (!file) return [textPart(TEXT.safeParse(part).data?.text ?? JSON.stringify(part))];
  const content = { payload: Buffer.from(file.raw, 'base64'), contentType: file.mediaType };
  return file.filename ? [textPart(`[File ${file.filename}]`), content] : [content];
}

/** A text as a part. */
export function textPart(text: string): Part {
  return { payload: Buffer.from(text), contentType: 'text/plain' };
}
