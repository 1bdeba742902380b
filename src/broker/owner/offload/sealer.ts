import { blobsOf } from '../../../core/shard/sealed-parts.ts';
import type { SealedBlob, SealedPart } from '../../../core/shard/sealed-parts.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { TaskStream } from '../../../core/shard/task-streams.ts';
import type { Clock } from '../../../std/clock.ts';
import type { HubError } from '../../../std/errors.ts';
import { limitReached, retryable } from '../../../std/errors.ts';
import type { Logger } from '../../../std/logger.ts';
import { splitEvents } from '../../../wire/native/streams/sealed-events.ts';
import { inputIdsOf } from '../../../wire/native/streams/stream-events.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { ReadBarrier } from '../log/read-barrier.ts';
import { addresseeOf } from '../base/task-fields.ts';
import type { SealedStore } from './sealed-store.ts';
import { StorageWait } from './storage-wait.ts';
import type { TaskContents } from './task-contents.ts';

/** How many tasks of a shard are sealed at a time. */
const MAX_IN_FLIGHT = 4;
/** The pause after a failure, in milliseconds. */
const RETRY_MS = 1000;
/**
 * How long a write waits for room in the blob store, in milliseconds: longer than unused blobs stay by default. Without a
 * limit, tasks that fill the store could wait for each other forever.
 */
const MAX_FULL_MS = 600_000;
const LIMIT = 'limits.journalBytes';

/** Options of {@link Sealer}. */
export interface SealerOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly readBarrier: ReadBarrier;
  readonly contents: TaskContents;
  readonly sealedStore: SealedStore;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** A task that needs a part. Times are those of `Clock.elapsed`. */
interface Job {
  /** Since when a write waits for the part. */
  neededSince?: number;
  failure?: { readonly error: HubError; readonly at: number };
  /** Set from the start of an attempt until the state has its part. */
  blobs?: readonly SealedBlob[] | undefined;
}

/**
 * Moves the events of tasks into immutable blobs, so that a journal may be larger than a log record. A part takes all
 * events that may leave the memory. When its blobs are durable, an operation replaces the events with references.
 */
export class Sealer {
  private readonly options: SealerOptions;
  /** By slot. */
  private readonly jobs = new Map<number, Job>();
  private readonly queue = new Set<number>();
  private inFlight = 0;
  private isOpen = false;
  private isFailing = false;

  constructor(options: SealerOptions) {
    this.options = options;
  }

  /** Whether events can be sealed. */
  get isEnabled(): boolean {
    return this.options.sealedStore.isEnabled;
  }

  /** The blobs to which the state does not refer yet. They must not be deleted. */
  get pendingBlobs(): SealedBlob[] {
    return [...this.jobs.values()].flatMap(({ blobs }) => blobs ?? []);
  }

  /** Whether a part of the task is being written. Its events must not be offloaded meanwhile. */
  isSealing(slot: number): boolean {
    return this.jobs.get(slot)?.blobs !== undefined;
  }

  /** Call when the owner begins to serve. */
  open(): void {
    this.isOpen = true;
  }

  /** Starts nothing more, and ignores the parts in flight. */
  close(): void {
    this.isOpen = false;
  }

  /** Seals the events of a task, unless that is in progress or has just failed. */
  seal(slot: number): void {
    const { clock } = this.options;
    if (!this.isEnabled) return;
    const { blobs, failure } = this.jobOf(slot);
    if (blobs || this.queue.has(slot) || (failure && clock.elapsed() < failure.at + RETRY_MS)) return;
    this.queue.add(slot);
    // The caller may be applying a record.
    clock.soon(() => this.run());
  }

  /** Like {@link seal}, for a write that needs the room. Returns its refusal, with a retry delay unless that is final. */
  refusal(slot: number): HubError {
    const job = this.jobOf(slot);
    const neededSince = (job.neededSince ??= this.options.clock.elapsed());
    const { failure } = job;
    const problem = `the earlier events of the task can't be stored: ${failure?.error.message}`;
    if (failure && !job.blobs && failure.at >= neededSince + patienceMs(failure.error)) {
      this.clear(slot);
      return limitReached(failure.error.limit ?? LIMIT, problem);
    }
    this.seal(slot);
    if (failure) return limitReached(failure.error.limit ?? LIMIT, problem, RETRY_MS);
    return new StorageWait('the earlier events of the task are being stored');
  }

  /** Call when the slot is about to be freed. */
  clear(slot: number): void {
    if (this.jobs.size === 0) return;
    this.jobs.delete(slot);
    this.queue.delete(slot);
  }

  /** Whether anything is left that {@link clear} removes. */
  has(slot: number): boolean {
    return this.jobs.size > 0 && this.jobs.has(slot);
  }

  private jobOf(slot: number): Job {
    const job = this.jobs.get(slot) ?? {};
    this.jobs.set(slot, job);
    return job;
  }

  private run(): void {
    for (const slot of this.queue) {
      if (!this.isOpen || this.inFlight === MAX_IN_FLIGHT) return;
      this.queue.delete(slot);
      const stream = this.options.state.streams.get(slot);
      if (stream && stream.sealableBytes > 0) this.start(slot, stream);
      else this.jobs.delete(slot);
    }
  }

  private start(slot: number, stream: TaskStream): void {
    const { state, contents, sealedStore, clock } = this.options;
    const job = this.jobOf(slot);
    const { sealed: earlier, sealedTotals, offloadableCount: lastNumber, lastKind, journal } = stream;
    const after = sealedTotals.count;
    const isWanted = (): boolean => this.isOpen && this.jobs.get(slot) === job;
    const done = (error?: HubError): void => {
      this.inFlight--;
      if (isWanted()) this.finish(slot, job, error);
      clock.soon(() => this.run());
    };
    this.inFlight++;
    job.blobs = [];
    contents.loadEvents(slot, after, (loadError, loaded) => {
      if (loadError || !isWanted()) return done(loadError);
      const events = loaded!.slice(after, lastNumber);
      const inputIds = inputIdsOf(loaded!).filter(({ number }) => number <= lastNumber);
      const blobs = sealedStore.write(
        { mailbox: addresseeOf(state, slot), earlier, contents: splitEvents(events, !journal.hasSteps) },
        (error) => (error || !isWanted() ? done(error) : this.commit(slot, part, done)),
      );
      const part = { firstNumber: after + 1, lastNumber, bytes: events.length, lastKind, inputIds, ...blobs };
      job.blobs = blobsOf([part]);
    });
  }

  /** If this owner has been replaced, the log refuses the operation, and the collector deletes the blobs. */
  private commit(slot: number, part: SealedPart, applied: () => void): void {
    const { state, logWriter, readBarrier } = this.options;
    logWriter.record.events(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, { sealed: [part] });
    logWriter.after(() => readBarrier.waitFor(logWriter.written, applied));
  }

  private finish(slot: number, job: Job, error: HubError | undefined): void {
    const { clock, logger } = this.options;
    if (error && !this.isFailing)
      logger.warn({ error: error.message }, "the events of a long task can't be stored in blobs");
    this.isFailing = error !== undefined;
    if (!error) return this.clear(slot);
    job.blobs = undefined;
    job.failure = { error, at: clock.elapsed() };
  }
}

/** How long a write waits while sealing fails with this error. */
function patienceMs(error: HubError): number {
  if (error.code === 'exhausted') return error.retryAfterMs === undefined ? 0 : MAX_FULL_MS;
  return retryable(error) ? Infinity : 0;
}
