/** Reads a bounded part of a value that may be very large, such as an index in a context. */
import { types } from 'node:util';
import { dataPartsOf } from './clients.ts';
import { MAX_DEPTH, partsOf } from './state-values.ts';
import { isObject } from './stored-values.ts';

/** Journals contain hashes of samples, so these limits must not change. */
const MAX_VALUES = 5_000;
const MAX_ITEMS = 1_000;
const BYTES_PER_VALUE = 100;
const EXCERPT_ITEMS = 8;
/** As text, these are 16 MB. */
const MAX_HASHED_VALUES = 160_000;

/** JavaScript can't count the keys of an object without listing them all, so that happens only once. */
const wideSizes = new WeakMap<object, number>();

/** The beginning of a value, in breadth-first order. */
export interface Sample {
  /** Its scalars, and the sizes of its other values. */
  readonly parts: unknown[];
  /** The values that count only with their sizes and an excerpt. */
  readonly skipped: unknown[];
}

/** Example: of `{ index, user }`, the sample has the whole user, and only the size of a large index. */
export function sampleOf(root: unknown, { isWhole = false, onlyData = false } = {}): Sample {
  const [maxValues, maxItems] = isWhole ? [MAX_HASHED_VALUES, MAX_HASHED_VALUES] : [MAX_VALUES, MAX_ITEMS];
  const sample: Sample = { parts: [], skipped: [] };
  const seen = new Set<unknown>();
  let room = maxValues;
  const visit = (value: unknown): unknown[] => {
    const size = seen.has(value) ? 0 : sizeOf(value, maxItems);
    const fits = size <= Math.min(room, maxItems);
    const opens = fits && hasParts(value) && !seen.has(value);
    const inner = opens ? (onlyData ? dataPartsOf : partsOf)(value) : [];
    sample.parts.push(fits && !hasParts(value) ? value : opens && onlyData ? inner.length : size);
    if (fits) room -= size;
    else {
      sample.skipped.push(value);
      sample.parts.push(excerptOf(value));
    }
    if (opens) seen.add(value);
    return inner;
  };
  for (let depth = 0, level = [root]; depth <= MAX_DEPTH; depth++) level = level.flatMap(visit);
  return sample;
}

/** Whether the value is small enough to be hashed completely at the start of each run of an agent. */
export function isHashable(value: unknown): boolean {
  return sampleOf(value, { isWhole: true }).skipped.length === 0;
}

/** Whether no sample has the items of this value. */
export function isLarge(value: unknown): boolean {
  return sizeOf(value, MAX_ITEMS) > MAX_ITEMS;
}

/** Evenly spaced scalars of a list or a text, which tell two embeddings apart. */
function excerptOf(value: unknown): string {
  if (typeof value !== 'string' && !Array.isArray(value) && !types.isTypedArray(value)) return '';
  const gap = (value.length - 1) / (EXCERPT_ITEMS - 1);
  return Array.from({ length: EXCERPT_ITEMS }, (_, index) => {
    const item: unknown = value[Math.round(index * gap)];
    return typeof item === 'number' || typeof item === 'string' ? `${item}`.slice(0, BYTES_PER_VALUE) : '';
  }).join();
}

function sizeOf(value: unknown, maxItems: number): number {
  if (typeof value === 'string') return Math.floor(value.length / BYTES_PER_VALUE);
  if (!isObject(value)) return 0;
  if (isBinary(value)) return Math.floor(value.byteLength / BYTES_PER_VALUE);
  if (Array.isArray(value)) return value.length;
  if (types.isMap(value) || types.isSet(value)) return value.size;
  const size = wideSizes.get(value) ?? Object.keys(value).length;
  if (size > MAX_ITEMS) wideSizes.set(value, size);
  return size <= maxItems ? size : Infinity;
}

function hasParts(value: unknown): value is Record<string, unknown> {
  return isObject(value) && !isBinary(value) && !types.isDate(value) && !(value instanceof URL);
}

function isBinary(value: object): value is ArrayBufferView | ArrayBufferLike {
  return ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value);
}
