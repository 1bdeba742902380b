import { HubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import { RecordIndex } from './record-index.ts';
import type { LogTail } from './segment-writer.ts';
import {
  type Bounds,
  decodeEnd,
  decodeHeader,
  decodeMark,
  END_FILE,
  HEADER_BYTES,
  type StoreIdentity,
  KIND,
  nextCandidate,
  OVERHEAD,
  type Position,
  RecordCursor,
  segmentName,
  segmentNumber,
  segmentSalt,
} from './segment.ts';
import { SegmentUsage } from './segment-usage.ts';
import type { Storage, StorageError, StoredFile } from './storage.ts';

/** Bytes read at a time. */
const READ_BYTES = 1024 * 1024;

/** The contents of a store when it was opened. */
export interface Recovered {
  readonly identity: StoreIdentity;
  /** The retained records of each shard. */
  readonly indexes: readonly RecordIndex[];
  readonly space: SegmentUsage;
  /** Where to continue writing. Absent if the store has no segments yet. */
  readonly tail: LogTail | undefined;
}

/**
 * Scans a whole store once, and indexes its retained records.
 *
 * Every segment begins with a mark that holds the retained range of each shard at that time. The newest mark gives the
 * lower bounds of the indexes, so that truncated records in old segments take no memory. The records of a shard are in
 * order, except those that were copied from an old segment.
 *
 * Unreadable bytes at the end of a segment that were never durable are a torn write, or left over from the previous use
 * of the file, and are ignored. Anything else that is unreadable or missing is corruption. Recovery then fails, because
 * continuing would lose acknowledged records.
 */
export function recover(
  storage: Storage,
  logger: Logger,
  expected: StoreIdentity,
  done: (error: HubError | undefined, recovered: Recovered | undefined) => void,
): void {
  new Recovery(storage, logger, expected, done).run();
}

class Recovery {
  readonly #storage: Storage;
  readonly #logger: Logger;
  readonly #done: (error: HubError | undefined, recovered: Recovered | undefined) => void;
  readonly #space = new SegmentUsage();
  readonly #bounds: Bounds[];
  #identity: StoreIdentity;
  #segments: StoredFile[] = [];
  #indexes: RecordIndex[] = [];
  #tail: LogTail | undefined;
  /** A position that the log is known to have reached, from {@link END_FILE}. */
  #end: Position | undefined;

  constructor(
    storage: Storage,
    logger: Logger,
    expected: StoreIdentity,
    done: (error: HubError | undefined, recovered: Recovered | undefined) => void,
  ) {
    this.#storage = storage;
    this.#logger = logger;
    this.#identity = expected;
    this.#done = done;
    this.#bounds = Array.from({ length: expected.shards }, () => ({ first: 1, next: 1 }));
  }

  run(): void {
    this.#storage.list((error, files) => {
      if (error !== undefined) return this.#unreadable(this.#storage.folder, error);
      this.#segments = files
        .filter(({ name }) => segmentNumber(name) !== undefined)
        .sort((a, b) => (a.name < b.name ? -1 : 1));
      const end = files.find(({ name }) => name === END_FILE);
      if (end === undefined) return this.#readLastSegment();
      this.#read(end, 0, end.size, (bytes) => {
        this.#end = decodeEnd(bytes);
        this.#readLastSegment();
      });
    });
  }

  /** Reads the identity of the store and the retained ranges from the last segment. */
  #readLastSegment(): void {
    const last = this.#segments.at(-1);
    if (last === undefined) return this.#scan(0);
    this.#read(last, 0, READ_BYTES, (bytes) => {
      const identity = decodeHeader(bytes, numberOf(last), this.#path(last));
      if (identity instanceof HubError) return this.#fail(identity);
      if (identity === undefined) return this.#damaged(last, 0, 'its header is unreadable');
      const { shards } = this.#identity;
      if (identity.shards !== shards) {
        return this.#fail(
          new HubError(
            'precondition',
            `${this.#storage.folder} was created with ${identity.shards} shards, not ${shards}: set shards to ${identity.shards}, or use another folder and \`agenthub import\` this one`,
            { field: 'shards' },
          ),
        );
      }
      const record = new RecordCursor(segmentSalt(identity.generation, numberOf(last)));
      if (record.read(bytes, HEADER_BYTES, 0) !== 'whole' || record.kind !== KIND.mark) {
        return this.#damaged(last, HEADER_BYTES, 'it does not begin with a mark');
      }
      this.#identity = identity;
      this.#applyMark(bytes.subarray(HEADER_BYTES + OVERHEAD, HEADER_BYTES + record.size));
      this.#scan(0);
    });
  }

  #scan(index: number): void {
    if (index === 0) this.#indexes = this.#bounds.map(({ first }) => new RecordIndex(first));
    const segment = this.#segments[index];
    if (segment === undefined) return this.#finish();
    this.#read(segment, 0, HEADER_BYTES, (bytes) => {
      const identity = decodeHeader(bytes, numberOf(segment), this.#path(segment));
      if (identity instanceof HubError) return this.#fail(identity);
      if (identity === undefined) return this.#damaged(segment, 0, 'its header is unreadable');
      const { generation, shards } = this.#identity;
      if (identity.generation !== generation || identity.shards !== shards) {
        return this.#damaged(segment, 0, 'its store id differs from that of the last segment');
      }
      const cursor = new RecordCursor(segmentSalt(generation, numberOf(segment)));
      this.#scanRecords(index, segment, cursor, HEADER_BYTES, READ_BYTES);
    });
  }

  /** Indexes the records from `offset` on. */
  #scanRecords(
    index: number,
    segment: StoredFile,
    cursor: RecordCursor,
    offset: number,
    window: number,
  ): void {
    const number = numberOf(segment);
    this.#read(segment, offset, window, (bytes) => {
      let at = 0;
      let found = cursor.read(bytes, at, offset);
      for (; found === 'whole'; found = cursor.read(bytes, at, offset)) {
        const problem = this.#indexRecord(cursor, number, offset + at, bytes, at);
        if (problem !== undefined) return this.#damaged(segment, offset + at, problem);
        at += cursor.size;
      }
      const next = offset + at;
      if (found === 'short' && next + cursor.size <= segment.size) {
        return this.#scanRecords(index, segment, cursor, next, Math.max(READ_BYTES, cursor.size));
      }
      this.#space.extend(number, next);
      this.#tail = { segment: number, offset: next, synced: Math.max(HEADER_BYTES, cursor.synced) };
      this.#isDamaged(segment, next, cursor, (damaged) => {
        if (damaged) return this.#damaged(segment, next, 'a record in the middle of the log is unreadable');
        this.#scan(index + 1);
      });
    });
  }

  #indexRecord(
    record: RecordCursor,
    segment: number,
    offset: number,
    bytes: Buffer,
    at: number,
  ): string | undefined {
    const { kind, shard, sequence, size } = record;
    if (kind === KIND.mark) {
      this.#applyMark(bytes.subarray(at + OVERHEAD, at + size));
      return undefined;
    }
    const index = this.#indexes[shard];
    if (index === undefined) return `it has a record of shard ${shard}, of ${this.#identity.shards}`;
    if (sequence < index.first) return undefined;
    index.put(sequence, segment, offset, size - OVERHEAD);
    if (kind === KIND.owner) index.owner = Math.max(index.owner, sequence);
    return undefined;
  }

  #applyMark(body: Buffer): void {
    decodeMark(body).forEach(({ first, next }, shard) => {
      const known = this.#bounds[shard];
      if (known === undefined) return;
      this.#bounds[shard] = { first: Math.max(known.first, first), next: Math.max(known.next, next) };
    });
  }

  #finish(): void {
    const { segment, offset } = this.#tail ?? { segment: 0, offset: 0 };
    const end = this.#end ?? { segment: 0, offset: 0 };
    if (segment < end.segment || (segment === end.segment && offset < end.offset)) {
      return this.#fail(
        this.#corruptError(
          `${this.#storage.folder} is incomplete: its log once extended to offset ${end.offset} of ${segmentName(end.segment)}`,
        ),
      );
    }
    for (const [shard, index] of this.#indexes.entries()) {
      const { first, next } = this.#bounds[shard] as Bounds;
      index.drop(first);
      let absent: string | undefined = next > index.next ? missing(shard, index.next, next) : undefined;
      index.forEachRun(index.first, index.next, (segment, from, records, bytes) => {
        if (segment === 0) absent = missing(shard, from, from + records);
        else this.#space.retain(segment, OVERHEAD * records + bytes, records);
      });
      if (absent !== undefined) return this.#fail(this.#corruptError(absent));
    }
    const { length } = this.#segments;
    this.#logger.info(
      { folder: this.#storage.folder, segments: length, bytes: this.#space.retained },
      'log recovered',
    );
    this.#done(undefined, {
      identity: this.#identity,
      indexes: this.#indexes,
      space: this.#space,
      tail: this.#tail,
    });
  }

  /** Whether a record beyond `end`, the first unreadable offset, proves that the unreadable part was once durable. */
  #isDamaged(segment: StoredFile, end: number, cursor: RecordCursor, done: (damaged: boolean) => void): void {
    const search = (offset: number, window: number): void => {
      if (offset >= segment.size) return done(false);
      this.#read(segment, offset, window, (bytes) => {
        for (let at = nextCandidate(bytes, 0); at !== -1; at = nextCandidate(bytes, at + 1)) {
          const found = cursor.read(bytes, at, offset);
          if (found === 'whole' && cursor.synced > end) return done(true);
          if (found === 'short' && offset + at + cursor.size <= segment.size) {
            return search(offset + at, Math.max(READ_BYTES, cursor.size));
          }
        }
        // The last bytes may be the beginning of a candidate.
        const last = offset + bytes.length >= segment.size;
        search(offset + bytes.length - (last ? 0 : OVERHEAD), READ_BYTES);
      });
    };
    search(end, READ_BYTES);
  }

  #read(file: StoredFile, position: number, length: number, done: (bytes: Buffer) => void): void {
    this.#storage.read(file.name, position, length, (error, bytes) => {
      if (error !== undefined) this.#unreadable(file.name, error);
      else done(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
    });
  }

  #path(file: StoredFile): string {
    return `${this.#storage.folder}/${file.name}`;
  }

  #unreadable(what: string, cause: StorageError): void {
    const message = `the log can't be read: ${what} (${cause.message}); check the disk and its permissions`;
    this.#fail(new HubError('unavailable', message, { cause }));
  }

  #damaged(file: StoredFile, offset: number, problem: string): void {
    this.#fail(this.#corruptError(`${this.#path(file)} is damaged at offset ${offset}: ${problem}`));
  }

  #corruptError(problem: string): HubError {
    return new HubError(
      'corrupt',
      `${problem}. Restore ${this.#storage.folder} from a backup, or copy its readable records with \`agenthub repair\``,
    );
  }

  #fail(error: HubError): void {
    this.#done(error, undefined);
  }
}

function numberOf(file: StoredFile): number {
  return segmentNumber(file.name) as number;
}

function missing(shard: number, from: number, to: number): string {
  return `records of shard ${shard} are missing (${from} to ${to - 1}): a file of the log was deleted or damaged`;
}
