import { invalid } from '../std/errors.ts';
import { hash128 } from '../std/hash/murmur3.ts';

/** How much of a line is read, and how much of it counts after masking. Masking first keeps the cut at the same word. */
const MAX_LINE_CHARS = 1000;
const MAX_PATTERN_CHARS = 200;

const UUID = String.raw`[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}`;
/** A short id needs a digit, because words such as "facade" consist of hex digits. */
const HEX_ID = String.raw`0x[\da-f]+|[\da-f]{8,}|(?=[a-f]*\d)[\da-f]{6,7}`;
const NUMBER = String.raw`\d+(?:[.,]\d+)*`;
const VARIABLE = new RegExp(String.raw`(?<![\da-z])(?:${UUID}|${HEX_ID})(?![\da-z])|${NUMBER}`, 'gi');

const KEY = /^[\da-f]{16}$/;
const FAIRNESS_KEY = 'fairness-key:';

/** The key of the group of a dead letter: a hash of its mailbox, its reason and its {@link errorPattern}. */
export function groupKey(mailbox: string, reason: string, pattern: string): string {
  const bytes = Buffer.from(`${mailbox}\n${reason}\n${pattern}`);
  const words = new Uint32Array(4);
  hash128(bytes, 0, bytes.length, 0, words);
  return words[0]!.toString(16).padStart(8, '0') + words[1]!.toString(16).padStart(8, '0');
}

/** A small integer that sorts like the key, except for rare ties. Comparing it saves reading the key from memory. */
export function rankOf(key: string): number {
  return Number.parseInt(key.slice(0, 7), 16);
}

/** What errors of one kind have in common: the first line, with `#` for each number, UUID and hex id. */
export function errorPattern(error: string): string {
  const end = error.indexOf('\n');
  const line = error.slice(0, end < 0 ? MAX_LINE_CHARS : Math.min(end, MAX_LINE_CHARS));
  return line.trim().replace(VARIABLE, '#').slice(0, MAX_PATTERN_CHARS);
}

/** @throws HubError `invalid` unless the text has the form of a {@link groupKey}. */
export function checkGroupKey(text: string): void {
  if (!KEY.test(text)) throw invalid('group', 'must be the key of a dead letter group: 16 hex digits');
}

/**
 * The group of the dead letters with this fairness key. It is no field of its own, because a broker that does not know the field
 * would ignore it, and select all dead letters.
 */
export function groupOfFairnessKey(fairnessKey: string): string {
  return FAIRNESS_KEY + fairnessKey;
}

/** The inverse of {@link groupOfFairnessKey}; `undefined` for any other group. */
export function fairnessKeyOfGroup(group: string): string | undefined {
  return group.startsWith(FAIRNESS_KEY) ? group.slice(FAIRNESS_KEY.length) : undefined;
}
