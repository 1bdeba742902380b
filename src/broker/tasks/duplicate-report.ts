import type { StoredEntries } from '../../core/shard/recent-duplicates.ts';
import { DuplicateStatus } from '../../core/shard/recent-duplicates.ts';
import { orderOf } from '../../core/shard/task-table.ts';
import { peerReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import type { Codec } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';

/** How long an acknowledgement waits for the owner's response, in milliseconds. */
const TIMEOUT_MS = 1000;

/** Asks the local or remote owner of a shard which entries of a record it dropped as duplicates. */
export class DuplicateReporter {
  private readonly router: Router;
  private readonly rpc: ShardRpc<StoredEntries, readonly DuplicateStatus[]>;

  constructor(router: Router) {
    this.router = router;
    this.rpc = router.defineShardRpc(
      { name: 'DuplicateChecks', request: storedEntries, response: statuses },
      true,
      ({ sequence, tag, indexes }, [owner], done) => {
        owner.log.readBarrier.waitFor(sequence, () => {
          const statusOf = (index: number): DuplicateStatus =>
            owner.log.duplicates.statusOf(orderOf(sequence, index), tag);
          done(undefined, indexes.map(statusOf));
        });
      },
    );
  }

  /**
   * Calls `done` once, with the status of each entry. The list is empty if the shard has no owner, or if the owner is
   * too slow to respond.
   */
  check(shard: number, entries: StoredEntries, done: (statuses: readonly DuplicateStatus[]) => void): void {
    if (!this.hasOwner(shard)) return done([]);
    let isPending = true;
    const finish = (statuses: readonly DuplicateStatus[]): void => {
      if (!isPending) return;
      isPending = false;
      timeout.cancel();
      done(statuses);
    };
    const timeout = this.router.options.clock.after(TIMEOUT_MS, () => finish([]));
    this.rpc.call(shard, entries, (_error, statuses) => finish(statuses ?? []));
  }

  private hasOwner(shard: number): boolean {
    const { shards, cluster } = this.router.options;
    if (shards.owner(shard)) return true;
    const claim = cluster.claim(shard);
    return claim !== undefined && cluster.isLive(claim.broker);
  }
}

/** `f64 sequence | u32 tag | u16 index …` */
const storedEntries: Codec<StoredEntries> = {
  write({ sequence, tag, indexes }) {
    const writer = new ByteWriter(12 + 2 * indexes.length);
    writer.f64(sequence);
    writer.u32(tag);
    for (const index of indexes) writer.u16(index);
    return writer.take();
  },
  read(bytes) {
    const reader = peerReader('a duplicate check', bytes);
    const sequence = reader.f64();
    const tag = reader.u32();
    const indexes: number[] = [];
    while (!reader.done) indexes.push(reader.u16());
    return { sequence, tag, indexes };
  },
};

/** One byte for each status. */
const statuses: Codec<readonly DuplicateStatus[]> = {
  write: (values) => Uint8Array.from(values),
  read: (bytes) =>
    Array.from(bytes, (byte) =>
      byte === DuplicateStatus.created || byte === DuplicateStatus.duplicate ? byte : DuplicateStatus.unknown,
    ),
};
