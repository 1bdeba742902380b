import { isDeeperThan, quoteInexactNumbers } from '../../std/json-text.ts';

/** An A2A document from a worker or a native publisher that is nested deeper counts as plain content. */
const MAX_DEPTH = 100;

/**
 * Reads an A2A document that a worker or a native publisher has written. A2A's numbers are doubles, so an integer that
 * a double would round becomes a string. Undefined if the text is not JSON, is too deep, or makes `decode` throw.
 */
export function documentIn<T>(json: string, decode: (value: object) => T): T | undefined {
  if (isDeeperThan(MAX_DEPTH, json)) return undefined;
  try {
    return decode(JSON.parse(quoteInexactNumbers(json)) as object);
  } catch {
    return undefined;
  }
}
