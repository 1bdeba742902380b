import { hash } from 'node:crypto';

/** The start of the name of each tool for a card, and of no other tool. */
export const TOOL_PREFIX = 'type';

/** Models accept 64 characters, including the prefix that a client adds, such as `mcp__agenthub__`. */
const MAX_LENGTH = 40;
const HASH_LENGTH = 16;
const READABLE_LENGTH = MAX_LENGTH - `${TOOL_PREFIX}--`.length - HASH_LENGTH;
const EXACT_NAME = new RegExp(String.raw`^${TOOL_PREFIX}_[\w-]+$`);

/** Exact and shortened names have different prefixes, so no capability can take the name of another. */
export function toolNameOf(capability: string): string {
  const exact = `${TOOL_PREFIX}_${capability}`;
  if (exact.length <= MAX_LENGTH && EXACT_NAME.test(exact)) return exact;
  const readable = capability.replaceAll(/[^\w-]+/g, '_').slice(0, READABLE_LENGTH);
  return `${TOOL_PREFIX}-${readable}-${hash('sha256', capability).slice(0, HASH_LENGTH)}`;
}
