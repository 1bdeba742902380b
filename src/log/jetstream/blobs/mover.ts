import { nuid } from 'nats';
import type { Pool } from '../../../core/placement/pools.ts';
import type { Clock } from '../../../std/clock.ts';
import { sleep } from '../../../std/clock.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import type { BlobGroup, BlobId, BlobInfo } from '../../blob-store.ts';
import type { BlobFinder } from './finder.ts';
import { rethrowUnlessCorrupt } from './finder.ts';
import { CHUNK_BYTES } from './layout.ts';
import type { Overwriter } from './overwriter.ts';
import type { BlobStream } from './stream.ts';
import type { BlobStreams } from './streams.ts';
import { ChunkWriter } from './writer.ts';

/** How much of a blob is copied at a time. */
const BATCH_BYTES = 4 * CHUNK_BYTES;
/** The originals are removed whenever this many bytes have been copied. */
const ROUND_BYTES = 64 * 2 ** 20;
/** How many damaged blobs are remembered. */
const MAX_DAMAGED = 10_000;

/** Options of {@link BlobMover}. */
export interface BlobMoverOptions {
  readonly streams: BlobStreams;
  readonly finder: BlobFinder;
  readonly clock: Clock;
  /** Milliseconds after which an acknowledged message is as durable as it gets. */
  readonly flushedMs: number;
  /** Throws unless the account has room for that many more bytes. */
  readonly checkRoom: (bytes: number) => void;
  readonly overwriter: Overwriter;
  readonly remove: (stream: BlobStream, blob: BlobId) => Promise<void>;
}

/**
 * Moves the blobs that a pool had before it got a residency from the shared stream to its own. A blob stays readable, and may
 * be deleted meanwhile. Two brokers may move it at once.
 */
export class BlobMover {
  readonly #options: BlobMoverOptions;
  /** These stay until they are deleted. Each attempt would leave a partial copy. */
  readonly #damaged = new BoundedCache<true>(MAX_DAMAGED);

  constructor(options: BlobMoverOptions) {
    this.#options = options;
  }

  /** Moves the pool's packs, and the uploads that belong to it. Resolves with the number of blobs that it has found. */
  async moveTo(pool: Pool, isOwnUpload: (upload: BlobInfo) => Promise<boolean>): Promise<number> {
    const { streams } = this.#options;
    const { shared } = streams;
    const groups: BlobGroup[] = Array.from({ length: pool.shards }, (_, index) => pool.first + index);
    const target = streams.of(pool);
    const copied: BlobId[] = [];
    let [found, bytes] = [0, 0];
    try {
      for (const group of [...groups, 'uploads'] as const) {
        for (const info of await shared.list(group)) {
          if (!info.isCommitted || this.#damaged.get(`${group}/${info.name}`)) continue;
          if (group === 'uploads' && !(await isOwnUpload(info))) continue;
          found++;
          const blob = { group, name: info.name };
          if (await this.#ensureCopy(blob, info.size, target)) copied.push(blob);
          if ((bytes += info.size) < ROUND_BYTES) continue;
          bytes = 0;
          await this.#destroyOriginals(copied.splice(0), target);
        }
      }
    } finally {
      // Also after an error, because the next copy may need the room of these originals.
      await this.#destroyOriginals(copied, target);
    }
    return found;
  }

  /** Resolves with whether the target has a committed copy. */
  async #ensureCopy(blob: BlobId, size: number, target: BlobStream): Promise<boolean> {
    const { streams, remove } = this.#options;
    if (await target.hasCommitted(blob)) return true;
    const writer = new ChunkWriter(target, blob, nuid.next());
    const isWhole = await this.#copy(blob, size, writer);
    // A deletion visits the shared stream first. If it begins after this check, it also removes the copied chunks.
    const exists = await streams.shared.hasCommitted(blob);
    if (exists && isWhole) {
      await writer.commit();
      return true;
    }
    // Another mover commits its copy before it destroys the original.
    if (await target.hasCommitted(blob)) return true;
    if (exists) this.#damaged.set(`${blob.group}/${blob.name}`, true);
    else await remove(target, blob);
    return false;
  }

  async #destroyOriginals(blobs: readonly BlobId[], target: BlobStream): Promise<void> {
    const { streams, overwriter, remove, clock, flushedMs } = this.#options;
    if (blobs.length === 0) return;
    // Until NATS has flushed a copy, a power failure of the pool's servers would take it.
    await sleep(clock, flushedMs);
    for (const blob of blobs) {
      if (!(await target.hasCommitted(blob))) continue;
      // After a mere purge, the bytes would stay on the servers of the shared stream, where no later erasure could find them.
      await overwriter.overwrite(streams.shared, blob, Infinity);
      await remove(streams.shared, blob);
    }
  }

  /** Resolves with false if the blob is damaged or gone. */
  async #copy(blob: BlobId, size: number, writer: ChunkWriter): Promise<boolean> {
    const { streams, finder, checkRoom } = this.#options;
    const reader = finder.readerOf(streams.shared);
    checkRoom(size);
    for (let offset = 0; offset < size; offset += BATCH_BYTES) {
      const bytes = await reader
        .read(blob, offset, Math.min(BATCH_BYTES, size - offset))
        .catch(rethrowUnlessCorrupt);
      if (!bytes) return false;
      await writer.write([bytes]);
    }
    return true;
  }
}
