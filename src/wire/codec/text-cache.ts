import { fnv1a, fnv1aText } from '../../std/hash/fnv1a.ts';
import { textOf } from './bytes.ts';

/** The initial number of slots. */
const FIRST = 1024;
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
  private readonly places: number;
  /** The number of occupied slots. */
  private taken = 0;
  private usedMarks = 0;
  /** The slot of the string that was last found or added. */
  private place = 0;
  /** FNV-1a-32 of the bytes that were last looked up. */
  hash = 0;

  /** @param maxSlots a power of two, at least 2. Each slot takes 13 bytes, plus its string. */
  constructor(places = 1_048_576) {
    const first = Math.min(places, FIRST);
    this.places = places;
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
      const place = (hash ^ way) & this.mask;
      if (hashes[place] !== hash) continue;
      const text = this.texts[place];
      this.place = place;
      if (text !== undefined && isAscii(text, bytes, start, end)) return text;
    }
    return undefined;
  }

  /** Adds the string that the last {@link find} has missed. */
  private add(text: string): void {
    if (2 * this.taken > this.mask) this.grow();
    const { texts, hash } = this;
    // `find` never matches a non-ASCII string, so it may already be in the cache.
    const isFor = (place: number): boolean => texts[place] === undefined || texts[place] === text;
    let way = 0;
    while (way < WAYS && !isFor((hash ^ way) & this.mask)) way++;
    const place = (this.place = (hash ^ (way % WAYS)) & this.mask);
    if (texts[place] === text) return;
    if (way < WAYS) this.taken++;
    texts[place] = text;
    this.hashes[place] = hash;
    this.marks[place] = 0;
  }

  /** The text in `bytes[start, end)`, which is added if it is not in the cache. */
  get(bytes: Uint8Array, start: number, end: number): string {
    const known = this.find(bytes, start, end);
    if (known !== undefined) return known;
    const text = textOf(bytes, start, end);
    this.add(text);
    return this.texts[this.place]!;
  }

  /** The interned instance of a string. */
  same(text: string): string {
    const bytes = Buffer.from(text);
    return this.get(bytes, 0, bytes.length);
  }

  /** Allocates a bit for {@link mark}. There are eight. */
  newMark(): number {
    return 1 << this.usedMarks++;
  }

  /** Marks the text that was last found or added. */
  mark(mark: number): void {
    this.marks[this.place]! |= mark;
  }

  /** Whether the text that was last found has this mark. */
  isMarked(mark: number): boolean {
    return (this.marks[this.place]! & mark) !== 0;
  }

  /** Doubles the number of slots, up to the maximum. */
  private grow(): void {
    const { texts, marks, hash } = this;
    const places = Math.min(this.places, 2 * texts.length);
    if (places === texts.length) return;
    this.texts = new Array<string | undefined>(places);
    this.hashes = new Uint32Array(places);
    this.marks = new Uint8Array(places);
    this.mask = places - 1;
    this.taken = 0;
    for (const [place, text] of texts.entries()) {
      if (text === undefined) continue;
      this.hash = fnv1aText(text);
      this.add(text);
      this.marks[this.place] = marks[place]!;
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
