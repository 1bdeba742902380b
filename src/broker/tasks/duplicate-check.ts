import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import type { Done } from '../../std/done.ts';
import type { Codec } from '../rpc/method.ts';
import type { Router, ShardRpc } from '../rpc/router.ts';

/** Number of words in the hash of a task's id. */
const WORDS = 4;

/** The part of an owner that answers whether ids are known. */
export interface Knowing {
  knows(hash: Uint32Array): boolean;
  readonly catchUp: { toEnd(callback: (error: HubError | undefined) => void): void };
}

interface Asked {
  readonly hashes: Uint32Array;
  readonly answer: Done<readonly boolean[]>;
}

/**
 * Asks local or remote owners whether task ids are in their deduplication windows. Queries from the same tick are
 * batched. Use it only for tasks that are about to be refused, because an owner must read to the end of its log before
 * it can report an id as unknown.
 */
export class DuplicateCheck {
  private readonly clock: Clock;
  private readonly question: ShardRpc<Uint32Array, readonly boolean[]>;
  private readonly asked = new Map<number, Asked[]>();

  constructor(router: Router, owner: (shard: number) => Knowing | undefined) {
    this.clock = router.options.clock;
    this.question = router.defineShardRpc(
      { name: 'KnownTasks', request: words, response: flags },
      true,
      (hashes, [shard], done) => {
        const one = owner(shard!)!;
        const answers = known(one, hashes);
        if (!answers.includes(false)) return done(undefined, answers);
        one.catchUp.toEnd((error) => {
          if (error) done(error, undefined);
          else done(undefined, known(one, hashes));
        });
      },
    );
  }

  /** The results are in the order of the hashes. */
  ask(shard: number, hashes: Uint32Array, answer: Done<readonly boolean[]>): void {
    const waiting = this.asked.get(shard);
    if (waiting) {
      waiting.push({ hashes, answer });
      return;
    }
    const asked: Asked[] = [{ hashes, answer }];
    this.asked.set(shard, asked);
    this.clock.soon(() => {
      this.asked.delete(shard);
      this.askOwner(shard, asked);
    });
  }

  private askOwner(shard: number, asked: readonly Asked[]): void {
    const all = new Uint32Array(asked.reduce((sum, { hashes }) => sum + hashes.length, 0));
    let at = 0;
    for (const { hashes } of asked) {
      all.set(hashes, at);
      at += hashes.length;
    }
    this.question.ofShard(shard, all, (error, answers) => {
      let from = 0;
      for (const { hashes, answer } of asked) {
        const to = from + hashes.length / WORDS;
        if (error) answer(error, undefined);
        else answer(undefined, answers.slice(from, to));
        from = to;
      }
    });
  }
}

function known(owner: Knowing, hashes: Uint32Array): boolean[] {
  const answers: boolean[] = [];
  for (let at = 0; at < hashes.length; at += WORDS)
    answers.push(owner.knows(hashes.subarray(at, at + WORDS)));
  return answers;
}

/** Little-endian. */
const words: Codec<Uint32Array> = {
  write(hashes) {
    const bytes = Buffer.alloc(hashes.length * 4);
    for (const [index, word] of hashes.entries()) bytes.writeUInt32LE(word, index * 4);
    return bytes;
  },
  read: (bytes) =>
    Uint32Array.from({ length: bytes.length / 4 }, (_, index) => bytes.readUInt32LE(index * 4)),
};
const flags: Codec<readonly boolean[]> = {
  write: (values) => Buffer.from(values.map((value) => (value ? 1 : 0))),
  read: (bytes) => [...bytes].map((byte) => byte === 1),
};
