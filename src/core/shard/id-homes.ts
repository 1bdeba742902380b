import { StringInterner } from '../../std/collections/string-interner.ts';
import { grown } from '../../std/collections/typed-array.ts';

/** Where a chosen id belongs. Its hash does not tell, and other placement rules or a restore need to know. */
export interface IdHome {
  /** The mailbox or partition that is part of its hash. */
  readonly mailbox: string;
  /** The mailbox that its publisher has named. */
  readonly to: string;
  /** For a restored id, the generation of the log whose key has hashed it; otherwise ''. */
  readonly generation: string;
}

/** The homes of ended chosen ids, by their entries in `Dedup`. */
export class IdHomes {
  /** The generations of the restored ids. */
  readonly generations = new StringInterner();
  private readonly keys = new StringInterner();
  private readonly homes: (IdHome | undefined)[] = [];
  /** By entry: the index of its home plus 1, or 0. */
  private numbers = new Uint32Array(0);
  private words = new Uint32Array(0);

  /** The number of different homes. */
  get size(): number {
    return this.keys.size;
  }

  /** Ids with equal homes get the same object. */
  get(entry: number): IdHome | undefined {
    const number = entry < this.numbers.length ? this.numbers[entry]! : 0;
    return number === 0 ? undefined : this.homes[number - 1];
  }

  /** The number that selects the partition of an entry with a home. */
  word(entry: number): number {
    return this.words[entry]!;
  }

  /** Each home once. */
  all(): IdHome[] {
    return this.homes.filter((home) => home !== undefined);
  }

  set(entry: number, home: IdHome, word: number): void {
    this.delete(entry);
    if (entry >= this.numbers.length) {
      this.numbers = grown(this.numbers, Math.ceil(entry * 1.25) + 64);
      this.words = grown(this.words, this.numbers.length);
    }
    const index = this.keys.acquire(`${home.mailbox}\n${home.to}\n${home.generation}`);
    if (!this.homes[index]) {
      this.homes[index] = home;
      if (home.generation !== '') this.generations.acquire(home.generation);
    }
    this.numbers[entry] = index + 1;
    this.words[entry] = word;
  }

  delete(entry: number): void {
    const home = this.get(entry);
    if (!home) return;
    const { keys, generations } = this;
    const [index, size] = [this.numbers[entry]! - 1, keys.size];
    this.numbers[entry] = 0;
    keys.release(index);
    if (keys.size === size) return;
    this.homes[index] = undefined;
    if (home.generation !== '') generations.release(generations.find(home.generation));
  }
}
