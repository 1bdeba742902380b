import { fnv1aText } from '../../std/hash/fnv1a.ts';
import type { IdKey } from '../../std/hash/id-hash.ts';
import { hashId } from '../../std/hash/id-hash.ts';
import { PARTITION_SUFFIXES } from '../placement/rules.ts';
import type { Dedup } from '../shard/dedup.ts';
import type { TaskName } from '../task-name.ts';

/** The four words of the hash of a task's id, and the hash of its mailbox. They are enough to find the id in any shard. */
export function hashedName(key: IdKey, { mailbox, id }: TaskName): string {
  const words = new Uint32Array(5);
  const bytes = Buffer.from(id);
  hashId(bytes, 0, bytes.length, key, words);
  words[4] = fnv1aText(mailbox);
  return Buffer.from(words.buffer).toString('base64url');
}

/** Finds the ended ids with some {@link hashedName}s, in whichever partitions their tasks were. */
export class HashedNames {
  readonly #bySecondWord: ReadonlyMap<number, readonly Uint32Array[]>;

  constructor(names: readonly string[]) {
    const all = names.map((name) => new Uint32Array(Uint8Array.from(Buffer.from(name, 'base64url')).buffer));
    this.#bySecondWord = Map.groupBy(all, (words) => words[1]!);
  }

  /** Their entries in a shard's deduplication window. */
  entriesIn(dedup: Dedup): number[] {
    return dedup.endedWith(this.#bySecondWord).filter((entry) => {
      const hash = dedup.hash(entry);
      return this.#bySecondWord.get(hash[1]!)!.some((words) => isHashOf(words, hash));
    });
  }
}

/** In a shard, the first word of an id also has the hash of its mailbox or partition. */
function isHashOf(words: Uint32Array, hash: Uint32Array): boolean {
  if (words[2] !== hash[2] || words[3] !== hash[3]) return false;
  const mailbox = (words[0]! ^ hash[0]!) >>> 0;
  return PARTITION_SUFFIXES.some((suffix) => fnv1aText(suffix, 0, suffix.length, words[4]) >>> 0 === mailbox);
}
