import { grown } from '../../std/collections/typed-array.ts';
import { HubError } from '../../std/errors.ts';
import { ChosenIds } from './chosen-ids.ts';
import type { IdHome } from './id-homes.ts';

/** The slot of an id that is known but not live. */
export const NOT_LIVE = 0xffffffff;

const MIN_ENTRIES = 64;
const ENTRY_GROWTH = 1.25;
const ID_BYTES = 16;
/** Added to the outcome of an erased task. No task ends with an outcome that is as high. */
const ERASED = 0x40;
/** This many ended chosen ids stay after their time. Each checkpoint has them, so more would crowd a small log. */
const LASTING_CHOSEN_IDS = 8192;
/** The size of an id with its outcome in an exported ring. */
export const RING_RECORD_BYTES = ID_BYTES + 1;
/** The size of an ended chosen id in an export, and of the head of that export. */
export const CHOSEN_RECORD_BYTES = RING_RECORD_BYTES + 12;
export const CHOSEN_HEAD_BYTES = 8;

/** A chosen id without its task. `word` selects its partition. */
export interface KnownId {
  readonly hash: Uint32Array;
  readonly outcome: number;
  readonly fingerprint: number;
  readonly word: number;
}

/**
 * The deduplication window of a shard: the ids of its live tasks, the last `capacity` accepted ids, and the ended ids that
 * callers have chosen. One of those leaves only when its time is up and {@link LASTING_CHOSEN_IDS} others follow it.
 *
 * An id is a 128-bit hash, given as four unsigned 32-bit words. It is referred to by its *entry*, a small integer that
 * is stable while the id is known. A live id has a slot (the row of its task in the caller's tables). A finished id has
 * an outcome, a byte that the caller defines, except that 64 to 127 are for {@link markErased}. Any other id is evicted, and its entry is reused.
 *
 * Everything is in typed arrays, which grow with use and never shrink. Each id takes 22 bytes for its entry (28 right
 * after growing), 11 to 21 in the hash table and 4 to 8 in the ring: at most 60 bytes per id, at the peak number of
 * known ids. Chosen ids add 29 to 36.
 */
export class Dedup {
  /** How many accepted ids are remembered, whether they are live or not. */
  readonly capacity: number;

  /** By entry: the four words of the id. */
  private ids = new Uint32Array(4 * MIN_ENTRIES);
  /** By entry: its slot or {@link NOT_LIVE}. In a free entry, the next free one. */
  private slots = new Uint32Array(MIN_ENTRIES);
  /** By entry: the last outcome, or 0. */
  private outcomes = new Uint8Array(MIN_ENTRIES);
  /** By entry: whether it is in the ring. */
  private inRing = new Uint8Array(MIN_ENTRIES);
  /** The number of entries ever used. `free` is the first free one among them, or {@link NOT_LIVE}. */
  private used = 0;
  private free = NOT_LIVE;
  private count = 0;

  /**
   * A hash table with open addressing. Each cell has entry + 1, or 0, and the folded id, so that probing reads nothing
   * else.
   */
  private table = new Uint32Array(4 * MIN_ENTRIES);
  private mask = 2 * MIN_ENTRIES - 1;

  /** Entries in the order of acceptance, beginning at `oldest`. The ring wraps only once it has its full size. */
  private ring: Uint32Array;
  private oldest = 0;
  private ringSize = 0;

  private readonly chosen = new ChosenIds();
  readonly homes = this.chosen.homes;

  constructor(capacity = 65_536) {
    if (!Number.isInteger(capacity) || capacity < 1) {
      throw new HubError('invalid', 'capacity: must be a positive integer', { field: 'capacity' });
    }
    this.capacity = capacity;
    this.ring = new Uint32Array(Math.min(capacity, MIN_ENTRIES));
  }

  /** The number of known ids. */
  get size(): number {
    return this.count;
  }

  /** The number of ended chosen ids that only their time keeps here. */
  get surplus(): number {
    return Math.max(0, this.chosen.size - Math.min(this.capacity, LASTING_CHOSEN_IDS));
  }

  /** The entry of an id, or -1 if it is not known. */
  find(a: number, b: number, c: number, d: number): number {
    return this.table[2 * this.cell(a, b, c, d)]! - 1;
  }

  /** Like {@link find}, for the four words in an array. */
  findHash(hash: Uint32Array): number {
    return this.find(hash[0]!, hash[1]!, hash[2]!, hash[3]!);
  }

  /**
   * Appends an unknown id to the ring, evicting the oldest id if the ring is full, and returns its entry, which
   * {@link move} then makes live. If the id is known, returns -1 and changes nothing.
   */
  admit(a: number, b: number, c: number, d: number, fingerprint = 0): number {
    const before = this.count;
    const entry = this.intern(a, b, c, d);
    if (this.count === before) return -1;
    this.chosen.set(entry, fingerprint);
    this.pushRing(entry);
    return entry;
  }

  /** Makes an id live with `slot`, without adding it to the ring. */
  adopt(a: number, b: number, c: number, d: number, slot: number, fingerprint = 0): number {
    const entry = this.intern(a, b, c, d);
    this.chosen.set(entry, fingerprint);
    this.slots[entry] = slot;
    return entry;
  }

  /** The slot of a known id, or {@link NOT_LIVE}. */
  slot(entry: number): number {
    return this.slots[entry]!;
  }

  /** Changes the slot of a known id. */
  move(entry: number, slot: number): void {
    this.slots[entry] = slot;
  }

  /**
   * Marks an id as finished with an outcome. A generated id that is no longer in the ring is evicted, and its entry
   * becomes invalid.
   */
  finish(entry: number, outcome: number): void {
    this.outcomes[entry] = outcome;
    this.detach(entry);
  }

  /** Like {@link finish}, but keeps the previous outcome. */
  detach(entry: number): void {
    this.slots[entry] = NOT_LIVE;
    this.chosen.end(entry);
    this.evictIfUnused(entry);
  }

  /** The fingerprint of a known id; 0 if it is not a chosen one. */
  fingerprint(entry: number): number {
    return this.chosen.fingerprint(entry);
  }

  /** A copy of the four words of a known id. */
  hash(entry: number): Uint32Array {
    return this.ids.slice(4 * entry, 4 * entry + 4);
  }

  /** One of those words. */
  hashWord(entry: number, word: number): number {
    return this.ids[4 * entry + word]!;
  }

  /** Adds a chosen id that is not live as one that has just ended, and returns its entry. */
  remember({ hash, outcome, fingerprint, word }: KnownId, home: IdHome): number {
    const entry = this.intern(hash[0]!, hash[1]!, hash[2]!, hash[3]!);
    this.chosen.set(entry, fingerprint);
    this.homes.set(entry, home, word);
    this.finish(entry, outcome);
    return entry;
  }

  /** Call before {@link remember}, with the time of its record, because an idle shard has no recent owner record. */
  catchUp(now: number): void {
    this.chosen.catchUp(now);
  }

  /** The entries of the ended chosen ids whose time is not up at `now`, oldest first. Default: of all. */
  recentChosen(now?: number): number[] {
    const entries: number[] = [];
    this.chosen.forEach((entry) => {
      if (now === undefined || !this.chosen.isDue(entry, now)) entries.push(entry);
    });
    return entries;
  }

  /** Whether {@link advance} would release ids. */
  hasDueIds(now: number): boolean {
    return this.surplus > 0 && this.chosen.due(now) !== NOT_LIVE;
  }

  /** Takes the time of an owner record, in Unix milliseconds, and releases the chosen ids whose time is up. */
  advance(now: number): void {
    const { chosen } = this;
    chosen.advance(now);
    while (this.hasDueIds(now)) {
      const entry = chosen.due(now);
      chosen.set(entry, 0);
      this.evictIfUnused(entry);
    }
  }

  /** The last outcome of a known id, as set by {@link finish}, or 0. */
  outcome(entry: number): number {
    return this.outcomes[entry]! - (this.isErased(entry) ? ERASED : 0);
  }

  /** Marks an id whose task has ended, until the id gets another outcome. */
  markErased(entry: number): void {
    if (this.slots[entry] === NOT_LIVE && this.outcomes[entry]! < ERASED) this.outcomes[entry]! += ERASED;
  }

  /** Whether the last outcome of a known id has the mark of {@link markErased}. */
  isErased(entry: number): boolean {
    const outcome = this.outcomes[entry]!;
    return outcome >= ERASED && outcome < 2 * ERASED;
  }

  /** The entries of the ids that are not live, and whose second word is one of these. */
  endedWith(words: Pick<ReadonlySet<number>, 'has'>): number[] {
    const entries: number[] = [];
    for (let cell = 0; cell < this.table.length; cell += 2) {
      const entry = this.table[cell]! - 1;
      if (entry >= 0 && this.slots[entry] === NOT_LIVE && words.has(this.hashWord(entry, 1)))
        entries.push(entry);
    }
    return entries;
  }

  /** The length of the exported ring in bytes. */
  get ringBytes(): number {
    return this.ringSize * RING_RECORD_BYTES;
  }

  /**
   * Writes the ring to `target`, which it returns, oldest id first: all ids (four little-endian 32-bit words each), then
   * the outcome of each (one byte).
   */
  exportRing(target: Uint8Array = new Uint8Array(this.ringBytes)): Uint8Array {
    const { ids, outcomes, ring, ringSize } = this;
    const view = new DataView(target.buffer, target.byteOffset, target.length);
    let next = this.oldest;
    for (let index = 0; index < ringSize; index++) {
      const entry = ring[next]!;
      if (++next === ring.length) next = 0;
      const from = 4 * entry;
      const to = ID_BYTES * index;
      view.setUint32(to, ids[from]!, true);
      view.setUint32(to + 4, ids[from + 1]!, true);
      view.setUint32(to + 8, ids[from + 2]!, true);
      view.setUint32(to + 12, ids[from + 3]!, true);
      target[ringSize * ID_BYTES + index] = outcomes[entry]!;
    }
    return target;
  }

  /**
   * Replaces the ring with an exported one. Live ids stay live and keep their entries. If there are more than {@link
   * capacity} ids, only the last ones are kept.
   *
   * @throws HubError `corrupt` if `bytes` is not an exported ring; nothing has changed then.
   */
  importRing(bytes: Uint8Array): void {
    if (bytes.length % RING_RECORD_BYTES !== 0) {
      throw new HubError('corrupt', `a ring of recent task ids can't have ${bytes.length} bytes`);
    }
    while (this.ringSize > 0) this.shiftRing();
    // The ring may still have to grow, and must not wrap before that.
    this.oldest = 0;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    const count = bytes.length / RING_RECORD_BYTES;
    for (let index = 0; index < count; index++) {
      const at = index * ID_BYTES;
      const a = view.getUint32(at, true);
      const b = view.getUint32(at + 4, true);
      const c = view.getUint32(at + 8, true);
      const d = view.getUint32(at + 12, true);
      const entry = this.intern(a, b, c, d);
      this.outcomes[entry] = bytes[count * ID_BYTES + index]!;
      if (this.inRing[entry] === 0) this.pushRing(entry);
    }
  }

  /** The length of the exported chosen ids in bytes; 0 if none has ended. */
  get chosenBytes(): number {
    const { size } = this.chosen;
    return size === 0 ? 0 : CHOSEN_HEAD_BYTES + size * CHOSEN_RECORD_BYTES;
  }

  /**
   * Writes the ended chosen ids to `target`, which it returns: `f64 time`, then oldest first `4 × u32 id | u8 outcome |
   * f64 fingerprint | u32 age`. Times are in seconds.
   */
  exportChosen(target: Uint8Array = new Uint8Array(this.chosenBytes)): Uint8Array {
    const { chosen, ids, outcomes } = this;
    if (chosen.size === 0) return target;
    const view = new DataView(target.buffer, target.byteOffset, target.length);
    view.setFloat64(0, chosen.time, true);
    let at = CHOSEN_HEAD_BYTES;
    chosen.forEach((entry) => {
      for (let word = 0; word < 4; word++) view.setUint32(at + 4 * word, ids[4 * entry + word]!, true);
      view.setUint8(at + 16, outcomes[entry]!);
      view.setFloat64(at + 17, chosen.fingerprint(entry), true);
      view.setUint32(at + 25, chosen.age(entry), true);
      at += CHOSEN_RECORD_BYTES;
    });
    return target;
  }

  /** Adds what {@link exportChosen} has written. */
  importChosen(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    const { chosen } = this;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const word = (at: number): number => view.getUint32(at, true);
    chosen.time = view.getFloat64(0, true);
    for (let at = CHOSEN_HEAD_BYTES; at < bytes.length; at += CHOSEN_RECORD_BYTES) {
      const entry = this.intern(word(at), word(at + 4), word(at + 8), word(at + 12));
      this.outcomes[entry] = view.getUint8(at + 16);
      chosen.set(entry, view.getFloat64(at + 17, true));
      chosen.end(entry, word(at + 25));
    }
  }

  private pushRing(entry: number): void {
    if (this.ringSize === this.capacity) this.shiftRing();
    else if (this.ringSize === this.ring.length) {
      this.ring = grown(this.ring, Math.min(this.capacity, 2 * this.ringSize));
    }
    let at = this.oldest + this.ringSize;
    if (at >= this.ring.length) at -= this.ring.length;
    this.ring[at] = entry;
    this.ringSize++;
    this.inRing[entry] = 1;
  }

  /** Removes the oldest id from the ring. */
  private shiftRing(): void {
    const entry = this.ring[this.oldest]!;
    this.oldest = this.oldest + 1 === this.ring.length ? 0 : this.oldest + 1;
    this.ringSize--;
    this.inRing[entry] = 0;
    this.evictIfUnused(entry);
  }

  private evictIfUnused(entry: number): void {
    if (this.inRing[entry] === 1 || this.slots[entry] !== NOT_LIVE || this.chosen.holds(entry)) return;
    this.evict(entry);
  }

  /** The entry of an id, created if the id is not known. */
  private intern(a: number, b: number, c: number, d: number): number {
    const cell = this.cell(a, b, c, d);
    const known = this.table[2 * cell]!;
    if (known !== 0) return known - 1;

    const entry = this.allocateEntry();
    const ids = this.ids;
    ids[4 * entry] = a;
    ids[4 * entry + 1] = b;
    ids[4 * entry + 2] = c;
    ids[4 * entry + 3] = d;
    this.slots[entry] = NOT_LIVE;
    this.outcomes[entry] = 0;
    this.inRing[entry] = 0;
    this.table[2 * cell] = entry + 1;
    this.table[2 * cell + 1] = fold(a, b, c, d);
    this.count++;
    if (this.count * 4 > this.mask * 3) this.growTable();
    return entry;
  }

  private allocateEntry(): number {
    if (this.free !== NOT_LIVE) {
      const entry = this.free;
      this.free = this.slots[entry]!;
      return entry;
    }
    if (this.used === this.slots.length) {
      const length = Math.ceil(this.used * ENTRY_GROWTH);
      this.ids = grown(this.ids, 4 * length);
      this.slots = grown(this.slots, length);
      this.outcomes = grown(this.outcomes, length);
      this.inRing = grown(this.inRing, length);
    }
    return this.used++;
  }

  /** Removes an id from the table, shifting entries back, and frees its entry. */
  private evict(entry: number): void {
    const table = this.table;
    const mask = this.mask;
    const ids = this.ids;
    const at = 4 * entry;
    let hole = fold(ids[at]!, ids[at + 1]!, ids[at + 2]!, ids[at + 3]!) & mask;
    while (table[2 * hole] !== entry + 1) hole = (hole + 1) & mask;
    for (let cell = (hole + 1) & mask; table[2 * cell] !== 0; cell = (cell + 1) & mask) {
      // An entry may move back into the hole, unless its probe sequence starts after the hole.
      if (((cell - table[2 * cell + 1]!) & mask) < ((cell - hole) & mask)) continue;
      table[2 * hole] = table[2 * cell]!;
      table[2 * hole + 1] = table[2 * cell + 1]!;
      hole = cell;
    }
    table[2 * hole] = 0;
    this.chosen.set(entry, 0);
    this.slots[entry] = this.free;
    this.free = entry;
    this.count--;
  }

  private growTable(): void {
    const former = this.table;
    const table = new Uint32Array(2 * former.length);
    this.table = table;
    this.mask = table.length / 2 - 1;
    for (let from = 0; from < former.length; from += 2) {
      if (former[from] === 0) continue;
      let cell = former[from + 1]! & this.mask;
      while (table[2 * cell] !== 0) cell = (cell + 1) & this.mask;
      table[2 * cell] = former[from]!;
      table[2 * cell + 1] = former[from + 1]!;
    }
  }

  /** The cell of an id, or the empty cell where it would go. The words may be signed or unsigned. */
  private cell(a: number, b: number, c: number, d: number): number {
    const table = this.table;
    const ids = this.ids;
    const mask = this.mask;
    const wanted = fold(a, b, c, d);
    let cell = wanted & mask;
    for (; ; cell = (cell + 1) & mask) {
      const stored = table[2 * cell]!;
      if (stored === 0) return cell;
      if (table[2 * cell + 1] !== wanted) continue;
      const at = 4 * (stored - 1);
      if (((ids[at]! ^ a) | (ids[at + 1]! ^ b) | (ids[at + 2]! ^ c) | (ids[at + 3]! ^ d)) === 0) {
        return cell;
      }
    }
  }
}

/** Ids are already hashes, so mixing the words with XOR is enough. */
function fold(a: number, b: number, c: number, d: number): number {
  return (a ^ b ^ c ^ d) >>> 0;
}
