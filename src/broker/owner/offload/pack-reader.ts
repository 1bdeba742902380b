import { crc32 } from 'node:zlib';
import type { PackRange } from '../../../core/shard/packs.ts';
import { lengthOf, PackUsage, rangeKey } from '../../../core/shard/packs.ts';
import { damagedBlob } from '../../../log/blob-errors.ts';
import type { Log } from '../../../log/log.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { Clock } from '../../../std/clock.ts';
import { ChurnMap } from '../../../std/collections/churn-map.ts';
import type { Done } from '../../../std/done.ts';
import { HubError } from '../../../std/errors.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { ContentCache } from './content-cache.ts';
import { blobOf } from './pack-name.ts';

/** Adjacent ranges are read together up to this size. */
const MAX_READ_BYTES = 1024 * 1024;

/** Returns the bytes of a range that has been read. */
export type RangeBytes = (range: PackRange) => Uint8Array;

/** Options of {@link PackReader}. */
export interface PackReaderOptions {
  readonly shard: number;
  readonly log: Log;
  readonly cache: ContentCache;
  readonly clock: Clock;
  readonly metrics: Metrics;
}

/** Reads ranges of a shard's packs through the cache, and verifies their checksums. */
export class PackReader {
  /** The ranges that are being read. Their packs must not be deleted. */
  readonly inFlight = new PackUsage();
  private readonly options: PackReaderOptions;
  private readonly waiters = new ChurnMap<string, Done<Uint8Array>[]>();
  /** The ranges whose damage waits for the confirmation of the ownership. */
  private readonly unconfirmed = new Set<PackRange>();
  /** Set while the owner serves. */
  private logWriter: LogWriter | undefined;

  constructor(options: PackReaderOptions) {
    this.options = options;
  }

  /** Call when the owner begins to serve. */
  open(logWriter: LogWriter): void {
    this.logWriter = logWriter;
  }

  /** Call when the owner stops serving. From then on, damage is reported as a temporary error. */
  close(): void {
    this.logWriter = undefined;
    for (const range of this.unconfirmed) this.options.clock.soon(() => this.finish(range, notOwner()));
    this.unconfirmed.clear();
  }

  /** Calls `done` with the bytes of all ranges, synchronously if they are cached. The error is `corrupt` for damage. */
  read(ranges: readonly PackRange[], done: Done<RangeBytes>): void {
    this.readEach(ranges, (found, error) => {
      if (error) done(error, undefined);
      else done(undefined, (range) => found.get(rangeKey(range))!);
    });
  }

  /**
   * Like {@link read}, but `done` also gets the ranges that could be read, by `rangeKey`. The error is `corrupt` only if
   * all others are damaged.
   */
  readEach(
    ranges: readonly PackRange[],
    done: (found: ReadonlyMap<string, Uint8Array>, error: HubError | undefined) => void,
  ): void {
    const found = new Map<string, Uint8Array>();
    let failure: HubError | undefined;
    let left = 1;
    const countDown = (): void => {
      if (--left === 0) done(found, failure);
    };
    this.prefetch(ranges);
    for (const key of ranges.map(rangeKey)) {
      const cached = this.options.cache.ranges.get(key);
      if (cached) found.set(key, cached);
      else {
        left++;
        this.waiters.get(key)!.push((error, bytes) => {
          if (!error) found.set(key, bytes);
          else if (!failure || failure.code === 'corrupt') failure = error;
          countDown();
        });
      }
    }
    countDown();
  }

  /** Starts reading the ranges that are neither cached nor being read. */
  prefetch(ranges: readonly PackRange[]): void {
    const missing: PackRange[] = [];
    for (const range of ranges) {
      const key = rangeKey(range);
      if (this.waiters.has(key) || this.options.cache.ranges.get(key)) continue;
      this.waiters.set(key, []);
      missing.push(range);
    }
    this.inFlight.retain(missing);
    for (const run of adjacentRuns(missing)) this.readRun(run, false);
  }

  /** Damage is final only if a second read, of the range alone, finds it too. */
  private readRun(run: readonly PackRange[], isRepeated: boolean): void {
    const { pack, offset } = run[0]!;
    this.readBlob(pack, offset, lengthOf(run), (error, bytes) => {
      for (const range of run) {
        const outcome = error ?? this.verified(range, bytes.subarray(range.offset - offset));
        if (!(outcome instanceof HubError) || outcome.code !== 'corrupt') this.finish(range, outcome);
        else if (isRepeated) this.confirmDamage(range, outcome);
        else this.readRun([range], true);
      }
    });
  }

  /** If this owner has been replaced, the pack may be missing only because its successor no longer needs it. */
  private confirmDamage(range: PackRange, damage: HubError): void {
    if (!this.logWriter) return this.finish(range, notOwner());
    this.unconfirmed.add(range);
    this.logWriter.confirm(() => {
      if (this.unconfirmed.delete(range)) this.finish(range, damage);
    });
  }

  private readBlob(pack: number, offset: number, length: number, done: Done<Uint8Array>): void {
    const {
      shard,
      log: { blobs },
      cache,
      clock,
      metrics,
    } = this.options;
    if (!blobs) {
      const error = new HubError('unavailable', 'this broker has no access to the blob store; see its log');
      return clock.soon(() => done(error, undefined));
    }
    cache.admitRead(length, (release) =>
      blobs.read(blobOf(shard, pack), offset, length, (...outcome) => {
        if (!outcome[0]) metrics.packBytes.of('read').add(length);
        release();
        done(...outcome);
      }),
    );
  }

  private verified({ pack, offset, length, crc }: PackRange, from: Uint8Array): Uint8Array | HubError {
    const bytes = from.subarray(0, length);
    if (crc32(bytes) === crc) return bytes;
    const damage = `has a checksum mismatch in the ${length} bytes at offset ${offset}`;
    return damagedBlob(blobOf(this.options.shard, pack), damage);
  }

  private finish(range: PackRange, outcome: Uint8Array | HubError): void {
    const { cache, metrics } = this.options;
    const key = rangeKey(range);
    const waiters = this.waiters.get(key)!;
    this.waiters.delete(key);
    this.inFlight.release([range]);
    if (outcome instanceof HubError) {
      metrics.packErrors.of(outcome.code === 'corrupt' ? 'damaged' : 'read').add();
      for (const waiter of waiters) waiter(outcome, undefined);
    } else {
      cache.ranges.set(key, outcome);
      for (const waiter of waiters) waiter(undefined, outcome);
    }
  }
}

function notOwner(): HubError {
  return new HubError('unavailable', 'the shard has moved to another broker; try again');
}

/** Groups consecutive ranges that follow each other in one pack. */
function adjacentRuns(ranges: readonly PackRange[]): PackRange[][] {
  const runs: PackRange[][] = [];
  for (const range of ranges) {
    const run = runs.at(-1) ?? [];
    const last = run.at(-1);
    const follows = last?.pack === range.pack && last.offset + last.length === range.offset;
    if (follows && range.offset + range.length - run[0]!.offset <= MAX_READ_BYTES) run.push(range);
    else runs.push([range]);
  }
  return runs;
}
