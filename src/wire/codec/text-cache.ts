import { fnv1a, fnv1aText } from '../../std/hash/fnv1a.ts';
import { textOf } from './bytes.ts';

/** The initial number of slots. */
const INITIAL_SLOTS = 1024;
/** The associativity: the number of slots that a string may occupy. With only two, evictions would be frequent. */
const WAYS = 8;

/**
 * A set-associative cache that interns short strings by their UTF-8 bytes. All users get the same string instance for a
 * name, so the engine has already hashed it and can compare it by address, and the name need not be decoded or
 * validated again.
 *
 * If all slots for a string are occupied, one is evicted, so no choice of names makes a lookup slow. The cache grows as
 * needed.
 */
export class TextCache {
  private texts: (string | undefined)[];
  /** The hashes of the strings, so that a lookup compares only likely matches. */
  private hashes: Uint32Array;
  /** The bits that {@link mark} has set, by slot. */
  private marks: Uint8Array;
  private mask: number;
  private readonly maxSlots: number;
  /** The number of occupied slots. */
  private occupied = 0;
  private usedMarks = 0;
  /** The slot of the string that was last found or added. */
  private slot = 0;
  /** FNV-1a-32 of the bytes that were last looked up. */
  hash = 0;

  /** @param maxSlots a power of two, at least 2. Each slot takes 13 bytes, plus its string. */
  constructor(maxSlots = 1_048_576) {
    const first = Math.min(maxSlots, INITIAL_SLOTS);
    this.maxSlots = maxSlots;
    this.texts = new Array<string | undefined>(first);
    this.hashes = new Uint32Array(first);
    this.marks = new Uint8Array(first);
    this.mask = first - 1;
  }

  /** The text in `bytes[start, end)`, or `undefined` if it is not in the cache. */
  find(bytes: Uint8Array, start: number, end: number): string | undefined {
    const { hashes } = this;
    const hash = (this.hash = fnv1a(bytes, start, end));
    for (let way = 0; way < WAYS; way++) {
      const slot = (hash ^ way) & this.mask;
      if (hashes[slot] !== hash) continue;
      const text = this.texts[slot];
      this.slot = slot;
      if (text !== undefined && isAscii(text, bytes, start, end)) return text;
    }
    return undefined;
  }

  /** Adds the string that the last {@link find} has missed. */
  private add(text: string): void {
    if (2 * this.occupied > this.mask) this.grow();
    const { texts, hash } = this;
    // `find` never matches a non-ASCII string, so it may already be in the cache.
    const isUsable = (slot: number): boolean => texts[slot] === undefined || texts[slot] === text;
    let way = 0;
    while (way < WAYS && !isUsable((hash ^ way) & this.mask)) way++;
    const slot = (this.slot = (hash ^ (way % WAYS)) & this.mask);
    if (texts[slot] === text) return;
    if (way < WAYS) this.occupied++;
    texts[slot] = text;
    this.hashes[slot] = hash;
    this.marks[slot] = 0;
  }

  /** The text in `bytes[start, end)`, which is added if it is not in the cache. */
  get(bytes: Uint8Array, start: number, end: number): string {
    const cached = this.find(bytes, start, end);
    if (cached !== undefined) return cached;
    const text = textOf(bytes, start, end);
    this.add(text);
    return this.texts[this.slot]!;
  }

  /** The interned instance of a string. */
  intern(text: string): string {
    const bytes = Buffer.from(text);
    return this.get(bytes, 0, bytes.length);
  }

  /** Allocates a bit for {@link mark}. There are eight. */
  newMark(): number {
    return 1 << this.usedMarks++;
  }

  /** Marks the text that was last found or added. */
  mark(mark: number): void {
    this.marks[this.slot]! |= mark;
  }

  /** Whether the text that was last found has this mark. */
  isMarked(mark: number): boolean {
    return (this.marks[this.slot]! & mark) !== 0;
  }

  /** Doubles the number of slots, up to the maximum. */
  private grow(): void {
    const { texts, marks, hash } = this;
    const size = Math.min(this.maxSlots, 2 * texts.length);
    if (size === texts.length) return;
    this.texts = new Array<string | undefined>(size);
    this.hashes = new Uint32Array(size);
    this.marks = new Uint8Array(size);
    this.mask = size - 1;
    this.occupied = 0;
    for (const [slot, text] of texts.entries()) {
      if (text === undefined) continue;
      this.hash = fnv1aText(text);
      this.add(text);
      this.marks[this.slot] = marks[slot]!;
    }
    this.hash = hash;
  }
}

/** Whether `bytes[start, end)` are this text, and ASCII. */
export function isAscii(text: string, bytes: Uint8Array, start: number, end: number): boolean {
  if (text.length !== end - start) return false;
  for (let at = start, index = 0; at < end; at++, index++) {
    // Other bytes could match the Latin-1 codes of a different text.
    if (bytes[at]! > 127 || text.charCodeAt(index) !== bytes[at]) return false;
  }
  return true;
}
