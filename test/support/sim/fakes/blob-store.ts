import { damagedBlob } from '../../../../src/log/blob-errors.ts';
import type { BlobGroup, BlobId, BlobInfo, BlobStore, BlobWriter } from '../../../../src/log/blob-store.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import type { Done } from '../../../../src/std/done.ts';
import { HubError } from '../../../../src/std/errors.ts';
import type { SeededRandom } from '../../random.ts';

interface SimBlob extends BlobId {
  /** As they were written, without the damage. */
  bytes: Buffer;
  isCommitted: boolean;
  isDeleted: boolean;
  /** The offsets of the bytes that are permanently wrong. */
  readonly damage: Set<number>;
  /** A blob has one wrong read at most, because a reader can't tell two from permanent damage. */
  wasMisread: boolean;
}

/** The probabilities that a call is slow, that it fails, and that a read returns a wrong byte. */
interface BlobFaults {
  readonly slow: number;
  readonly failure: number;
  readonly misread: number;
}

export const NO_BLOB_FAULTS: BlobFaults = { slow: 0, failure: 0, misread: 0 };

/** How many times longer a slow call takes. */
const SLOW_FACTOR = 100;

/** Options of {@link SimBlobStore}. */
export interface SimBlobStoreOptions {
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly latencyMs: number;
  /** Called after a blob was deleted. */
  readonly deleted: (blob: BlobId) => void;
}

/**
 * The blob store of a simulation. It outlives the brokers, and keeps what their uncommitted writers have left. Calls
 * overtake each other, and half of the failed ones have their effect nevertheless.
 */
export class SimBlobStore {
  faults = NO_BLOB_FAULTS;
  private readonly options: SimBlobStoreOptions;
  private readonly blobs = new Map<string, SimBlob>();

  constructor(options: SimBlobStoreOptions) {
    this.options = options;
  }

  /** The store of one broker process. A call that is on its way when the process dies still arrives. */
  open(processClock: Clock): BlobStore {
    return {
      create: (id) => this.writer(processClock, id),
      read: (id, offset, length, done) => this.call(processClock, () => this.read(id, offset, length), done),
      list: (group, done) => this.call(processClock, () => this.list(group), done),
      delete: (id, done) =>
        this.call(
          processClock,
          () => this.delete(id),
          (...[error]) => done(error),
        ),
    };
  }

  /** Any blob that was ever written, also a deleted one. */
  get({ group, name }: BlobId): SimBlob | undefined {
    return this.blobs.get(`${group}/${name}`);
  }

  isReadable(id: BlobId): boolean {
    const blob = this.get(id);
    return blob !== undefined && blob.isCommitted && !blob.isDeleted;
  }

  list(group: BlobGroup): readonly BlobInfo[] {
    return [...this.blobs.values()]
      .filter((blob) => blob.group === group && !blob.isDeleted)
      .map(({ name, bytes, isCommitted }) => ({ name, size: bytes.length, isCommitted }));
  }

  /** Adds the blobs of another store's group, as the restore of a backup does. */
  copyFrom(source: SimBlobStore, group: BlobGroup): void {
    for (const [key, blob] of source.blobs) if (blob.group === group) this.blobs.set(key, { ...blob });
  }

  private writer(processClock: Clock, id: BlobId): BlobWriter {
    const flags = { isCommitted: false, isDeleted: false, wasMisread: false };
    const blob: SimBlob = { ...id, ...flags, bytes: Buffer.alloc(0), damage: new Set() };
    const change = (changes: Partial<SimBlob>): HubError | undefined => {
      if (blob.isDeleted) return new HubError('unavailable', 'the blob was deleted');
      this.blobs.set(`${id.group}/${id.name}`, Object.assign(blob, changes));
      return undefined;
    };
    return {
      write: (chunks, done) =>
        this.call(
          processClock,
          () => change({ bytes: Buffer.concat([blob.bytes, ...chunks]) }),
          (...[error]) => done(error),
        ),
      commit: (done) =>
        this.call(
          processClock,
          () => change({ isCommitted: true }),
          (...[error]) => done(error),
        ),
    };
  }

  private read(id: BlobId, offset: number, length: number): Uint8Array | HubError {
    const { random } = this.options;
    if (!this.isReadable(id)) return damagedBlob(id, 'is missing');
    const blob = this.get(id)!;
    if (offset + length > blob.bytes.length) return damagedBlob(id, 'is truncated');
    const bytes = Buffer.from(blob.bytes.subarray(offset, offset + length));
    const wrong = [...blob.damage].map((at) => at - offset).filter((at) => at >= 0 && at < length);
    if (!blob.wasMisread && random.chance(this.faults.misread)) {
      blob.wasMisread = true;
      wrong.push(random.below(length));
    }
    for (const at of new Set(wrong)) bytes[at]! ^= 1;
    return bytes;
  }

  private delete(id: BlobId): void {
    const blob = this.get(id);
    if (blob) blob.isDeleted = true;
    this.options.deleted(id);
  }

  private call<T>(processClock: Clock, operation: () => T | HubError, done: Done<T>): void {
    const { clock, random } = this.options;
    clock.after(this.delayMs(), () => {
      const fails = random.chance(this.faults.failure);
      if (fails && random.chance(0.5)) operation();
      const outcome = fails ? new HubError('unavailable', 'the blob store does not respond') : operation();
      processClock.after(this.delayMs(), () =>
        outcome instanceof HubError ? done(outcome, undefined) : done(undefined, outcome),
      );
    });
  }

  private delayMs(): number {
    const { random, latencyMs } = this.options;
    return random.float() * latencyMs * (random.chance(this.faults.slow) ? SLOW_FACTOR : 1);
  }
}
