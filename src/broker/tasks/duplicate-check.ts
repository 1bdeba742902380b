import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import type { Owner } from '../owner/owner.ts';
import type { Codec } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';

/** Number of words in the hash of a task's id. */
const WORDS = 4;

interface Query {
  readonly hashes: Uint32Array;
  readonly callback: Done<readonly boolean[]>;
}

/**
 * Asks local or remote owners whether task ids are in their deduplication windows. Queries from the same tick are
 * batched. Use it only for tasks that are about to be refused, because an owner must read to the end of its log before
 * it can report an id as unknown.
 */
export class DuplicateCheck {
  private readonly clock: Clock;
  private readonly rpc: ShardRpc<Uint32Array, readonly boolean[]>;
  private readonly queries = new Map<number, Query[]>();

  constructor(router: Router) {
    this.clock = router.options.clock;
    this.rpc = router.defineShardRpc(
      { name: 'KnownTasks', request: words, response: flags },
      true,
      (hashes, [owner], done) => {
        const results = lookUp(owner, hashes);
        if (results.every((known) => known === true)) return done(undefined, results);
        owner.log.readBarrier.waitForEnd((error) => {
          if (error) return done(error, undefined);
          const final = lookUp(owner, hashes);
          if (final.every((known) => known !== undefined)) done(undefined, final);
          else done(undecided(), undefined);
        });
      },
    );
  }

  /** The results are in the order of the hashes. */
  check(shard: number, hashes: Uint32Array, callback: Done<readonly boolean[]>): void {
    const waiting = this.queries.get(shard);
    if (waiting) {
      waiting.push({ hashes, callback });
      return;
    }
    const queries: Query[] = [{ hashes, callback }];
    this.queries.set(shard, queries);
    this.clock.soon(() => {
      this.queries.delete(shard);
      this.send(shard, queries);
    });
  }

  private send(shard: number, queries: readonly Query[]): void {
    const all = new Uint32Array(queries.reduce((sum, { hashes }) => sum + hashes.length, 0));
    let at = 0;
    for (const { hashes } of queries) {
      all.set(hashes, at);
      at += hashes.length;
    }
    this.rpc.call(shard, all, (error, results) => {
      let from = 0;
      for (const { hashes, callback } of queries) {
        const to = from + hashes.length / WORDS;
        if (error) callback(error, undefined);
        else callback(undefined, results.slice(from, to));
        from = to;
      }
    });
  }
}

function lookUp(owner: Owner, hashes: Uint32Array): (boolean | undefined)[] {
  const results: (boolean | undefined)[] = [];
  for (let at = 0; at < hashes.length; at += WORDS)
    results.push(owner.isKnown(hashes.subarray(at, at + WORDS)));
  return results;
}

function undecided(): HubError {
  const message = 'it is not known yet whether an earlier publish was accepted; publish the same id again';
  return new HubError('unavailable', message, { retryAfterMs: 200 });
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
