import type { Log } from '../../../log/log.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';

/** How many shards write a pack at a time. */
const MAX_WRITERS = 4;
const MAX_PACK_BYTES = 8 * 1024 * 1024;
const MAX_READ_AHEAD_BYTES = 4 * 1024 * 1024;

/** The part of a shard's owner that frees memory. */
export interface CacheUser {
  /** The size of the contents that could be offloaded. */
  readonly bytes: number;
  /** `backingOff` follows a failed write. */
  readonly phase: 'idle' | 'writing' | 'backingOff';
  /** Offloads about that many of the oldest bytes, and then calls {@link ContentCache.enforce}. */
  offload(bytes: number): void;
}

/** Options of {@link ContentCache}. */
export interface ContentCacheOptions {
  readonly log: Log;
  /** `data.cacheBytes`. With `Infinity`, nothing is offloaded. */
  readonly limit: number;
}

/**
 * The memory that all shards of a broker share for payloads and events. Half of it holds contents that are not offloaded,
 * a quarter those that were read back, and the rest is for reads and writes in flight.
 */
export class ContentCache {
  readonly limit: number;
  /** The offloaders of the owners that serve. */
  readonly users = new Set<CacheUser>();
  /** The ranges that were read last, by `rangeKey`. */
  readonly ranges: BoundedCache<Uint8Array>;
  readonly packBytes: number;
  /** The number of mailboxes that read ahead. */
  prefetchingMailboxes = 0;
  private readonly options: ContentCacheOptions;
  private readonly queuedReads: (() => void)[] = [];
  private readingBytes = 0;

  constructor(options: ContentCacheOptions) {
    const eighth = options.limit === Infinity ? MAX_PACK_BYTES : options.limit / 8;
    this.options = options;
    this.limit = options.limit;
    this.ranges = new BoundedCache(eighth, ({ length }) => length);
    this.packBytes = Math.min(eighth, MAX_PACK_BYTES);
  }

  /** How far one mailbox reads ahead at most. All of them together must not evict each other's ranges. */
  get readAheadBytes(): number {
    return Math.min(this.limit / 16 / Math.max(1, this.prefetchingMailboxes), MAX_READ_AHEAD_BYTES);
  }

  /** Whether contents can be offloaded. */
  get isEnabled(): boolean {
    return this.limit < Infinity && this.options.log.blobs !== undefined;
  }

  /** The size of the contents that are not offloaded. */
  get bytes(): number {
    let bytes = 0;
    for (const user of this.users) bytes += user.bytes;
    return bytes;
  }

  /** By how many bytes offloading is behind. Publishers must slow down if this grows. 0 while no pack is being written. */
  get excessBytes(): number {
    for (const { phase } of this.users)
      if (phase === 'writing') return Math.max(0, this.bytes - this.limit / 2);
    return 0;
  }

  /** Calls `start` when few enough bytes are being read. The read must call its argument when it has ended. */
  admitRead(bytes: number, start: (release: () => void) => void): void {
    if (this.readingBytes >= this.packBytes)
      return void this.queuedReads.push(() => this.admitRead(bytes, start));
    this.readingBytes += bytes;
    start(() => {
      this.readingBytes -= bytes;
      while (this.readingBytes < this.packBytes && this.queuedReads.length > 0) this.queuedReads.shift()!();
    });
  }

  /** Has the shards with the most contents offload some, if there are too many. */
  enforce(): void {
    const excess = this.bytes - this.limit / 2;
    if (excess <= 0 || !this.isEnabled) return;
    const largest = [...this.users]
      .filter(({ phase }) => phase !== 'backingOff')
      .sort((a, b) => b.bytes - a.bytes);
    const wanted = Math.min(MAX_WRITERS, Math.ceil(excess / this.packBytes));
    let writers = largest.filter(({ phase }) => phase === 'writing').length;
    for (const user of largest) {
      // Shards that keep up with their workers must not pay for the backlog of another one.
      if (writers >= wanted || user.bytes * this.users.size < this.limit / 2) return;
      if (user.phase !== 'idle') continue;
      writers++;
      user.offload(this.packBytes);
    }
  }
}
