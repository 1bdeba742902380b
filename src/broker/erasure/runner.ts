import type { ScrubStatus } from '../../core/erasure/scrub.ts';
import type { Random } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { messageOf } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { ErasureDocument } from '../../wire/documents/erasure-document.ts';
import type { Collector } from '../payloads/collector.ts';
import type { DeletionOptions } from './deletion.ts';
import { Deletion } from './deletion.ts';
import type { FindingBlobs } from './finding-blobs.ts';
import { expired } from './limits.ts';
import type { ScannerOptions } from './scanner.ts';
import { Scanner } from './scanner.ts';
import { SweepPacer } from './sweep-pacer.ts';

/** The pauses before a failed step is repeated, and between two questions to a scrub, in milliseconds. */
const RETRY_MS = 1000;
const POLL_MS = 250;

/** The dependencies of an {@link ErasureRunner}. */
export interface RunnerOptions extends Omit<DeletionOptions, 'scanner'>, ScannerOptions {
  /** The stores that hold bytes of deleted data. Each is scrubbed after the one before it. */
  readonly scrubbed: readonly { scrub(id: string): Promise<ScrubStatus> }[];
  readonly blobs: Pick<FindingBlobs, 'read' | 'write' | 'delete'>;
  readonly uploads: Pick<Collector, 'erase' | 'releaseEvicted'>;
  /** Of the busiest broker, from 0 to 1. */
  readonly utilization: () => number;
  /** Called when an erasure or a dry run is done. Two runners may both call it. */
  readonly ended?: (erasure: ErasureDocument) => void;
  readonly random: Random;
  readonly logger: Logger;
}

/**
 * Takes the erasures of a cluster through their states. It deletes for one batch of erasures of each namespace at a time,
 * and scrubs once for all erasures that wait for it. Every step can be repeated, so two runners at once do no harm.
 */
export class ErasureRunner {
  readonly #options: RunnerOptions;
  readonly #scanner: Scanner;
  readonly #stopped = new AbortController();
  readonly #deletions = new Map<string, Deletion>();
  /** The ids of the erasures in each work in progress, by the key of the work. */
  readonly #running = new Map<string, readonly string[]>();
  readonly #reportedOverdue = new Set<string>();

  constructor(options: RunnerOptions) {
    this.#options = options;
    this.#scanner = new Scanner(
      options,
      new SweepPacer(options.clock, options.utilization, this.#stopped.signal),
    );
  }

  /** Starts the work that the erasures wait for. Call after each change, and about once a second. */
  poll(): void {
    const { documents, clock, logger } = this.#options;
    const erasures = documents.all();
    for (const { id, state, dueAtMs, waitingFor } of erasures) {
      if (state === 'done') this.#deletions.delete(id);
      else if (clock.now() > dueAtMs && !this.#reportedOverdue.has(id)) {
        this.#reportedOverdue.add(id);
        logger.error({ erasure: id, waitingFor }, 'an erasure is overdue');
      }
    }
    const deleting = erasures.filter(({ state }) => state === 'deleting');
    for (const [namespace, waiting] of Map.groupBy(deleting, (erasure) => erasure.namespace)) {
      const batch = batchOf(waiting);
      this.#start(
        `delete ${namespace}`,
        batch.map(({ id }) => id),
        () => this.#delete(batch),
      );
    }
    // A scrub waits until the whole batch has left the state `deleting`, or the rest of the batch would need another scrub.
    const busy = new Set([...this.#running.values()].flat());
    const scrubbing = erasures
      .filter(({ id, state }) => state === 'scrubbing' && !busy.has(id))
      .map(({ id }) => id);
    if (scrubbing.length > 0) this.#start('scrub', scrubbing, () => this.#scrub(scrubbing));
    const old = expired(erasures, clock.now());
    if (old.length > 0) this.#start('remove', [], () => this.#remove(old));
  }

  stop(): void {
    this.#stopped.abort();
  }

  /** Repeats the work until it succeeds. Meanwhile the status of these erasures has the error. */
  #start(key: string, ids: readonly string[], work: () => Promise<void>): void {
    if (this.#running.has(key) || this.#stopped.signal.aborted) return;
    this.#running.set(key, ids);
    void work()
      .catch((error: unknown) => this.#pauseAfterFailure(ids, error))
      .then(() => {
        this.#running.delete(key);
        this.poll();
      });
  }

  /** Reports the error in the status of these erasures. Never rejects. */
  async #pauseAfterFailure(ids: readonly string[], cause: unknown): Promise<void> {
    const { documents, clock, logger } = this.#options;
    const { signal } = this.#stopped;
    if (signal.aborted) return;
    const error = messageOf(cause);
    if (documents.all().some(({ id, waitingFor }) => ids.includes(id) && waitingFor !== error))
      logger.warn({ erasures: ids, error }, 'a step of an erasure has failed; will try again');
    await this.#setWaitingFor(ids, error).catch(() => {});
    await sleep(clock, RETRY_MS, signal);
  }

  /**
   * The erasures of a batch leave the state `deleting` together. If erasure A deletes a task before erasure B has recorded it,
   * only A finds the descendants of that task, so B must wait for A.
   */
  async #delete(batch: readonly ErasureDocument[]): Promise<void> {
    await allFinished(batch.map(({ id }) => this.#deletionOf(id).run()));
    const deleting = batch.filter(({ isDryRun }) => !isDryRun).map(({ id }) => this.#deletionOf(id));
    await allFinished(
      batch.map(({ id }) =>
        this.#advance(id, this.#deletionOf(id).warnings(deleting), ({ state, isDryRun }, now) => {
          if (state !== 'deleting') return {};
          return isDryRun ? done(now) : { state: 'scrubbing', deletedAtMs: now };
        }),
      ),
    );
  }

  async #scrub(ids: readonly string[]): Promise<void> {
    const { scrubbed, uploads, blobs, random } = this.#options;
    const scrub = random.token(8);
    const warnings: string[] = [];
    await uploads.releaseEvicted(() => this.#scanner.listHistoryBlobs());
    for (const store of scrubbed) warnings.push(...(await this.#awaitScrub(ids, () => store.scrub(scrub))));
    await this.#setWaitingFor(ids, 'a last search for its tasks');
    const isDone = await Promise.all(ids.map((id) => this.#confirm(id, warnings)));
    this.#stopped.signal.throwIfAborted();
    await blobs.delete(new Set(ids.filter((_, index) => isDone[index])));
  }

  /** Ends a scrubbed erasure unless a last search finds something. Resolves with whether it has ended, and never rejects. */
  async #confirm(id: string, warnings: readonly string[]): Promise<boolean> {
    const deletion = this.#deletionOf(id);
    try {
      const isClean = await deletion.run();
      // What has arrived late is deleted now, and its bytes need the next scrub.
      if (isClean) await this.#advance(id, warnings, (_erasure, now) => done(now));
      else await this.#advance(id, deletion.warnings(), () => ({}));
      return isClean;
    } catch (error) {
      // The cause may concern only this erasure, such as a full shard that its results wait for.
      await this.#pauseAfterFailure([id], error);
      return false;
    }
  }

  /** Returns the warnings of the scrub. An error does not end the wait, because a new scrub would repeat all work. */
  async #awaitScrub(ids: readonly string[], ask: () => Promise<ScrubStatus>): Promise<readonly string[]> {
    const { signal } = this.#stopped;
    for (let reported: string | undefined; ; await sleep(this.#options.clock, POLL_MS, signal)) {
      signal.throwIfAborted();
      const { waitingFor, warnings = [] } = await ask().catch((error: unknown): ScrubStatus => ({
        waitingFor: messageOf(error),
      }));
      if (waitingFor === undefined) return warnings;
      // On a full disk, the status can't be written until the scrub has freed some space.
      if (waitingFor !== reported) await this.#setWaitingFor(ids, waitingFor).catch(() => {});
      reported = waitingFor;
    }
  }

  async #remove(erasures: readonly ErasureDocument[]): Promise<void> {
    const { documents, blobs } = this.#options;
    await blobs.delete(new Set(erasures.map(({ id }) => id)));
    for (const { id } of erasures) await documents.remove(id);
  }

  async #advance(
    id: string,
    warnings: readonly string[],
    change: (erasure: ErasureDocument, now: number) => Partial<ErasureDocument>,
  ): Promise<void> {
    const { documents, clock, logger } = this.#options;
    const advanced = await documents.change(id, (erasure) => ({
      ...change(erasure, Math.floor(clock.now())),
      waitingFor: undefined,
      warnings: [...new Set([...erasure.warnings, ...warnings])],
    }));
    const { state, tasks, isDryRun } = advanced;
    if (state === 'done') this.#options.ended?.(advanced);
    if (!isDryRun) logger.info({ erasure: id, state, tasks }, 'an erasure has reached its next state');
  }

  async #setWaitingFor(ids: readonly string[], waitingFor: string): Promise<void> {
    for (const id of ids) await this.#options.documents.change(id, () => ({ waitingFor }));
  }

  #deletionOf(id: string): Deletion {
    if (!this.#deletions.has(id))
      this.#deletions.set(id, new Deletion(id, { ...this.#options, scanner: this.#scanner }));
    return this.#deletions.get(id)!;
  }
}

function done(now: number): Partial<ErasureDocument> {
  return { state: 'done', doneAtMs: now, progress: undefined };
}

/**
 * The erasures that a namespace runs together. Of those with the same selector, it takes the oldest, because each would hold
 * the list of the same tasks in memory.
 */
function batchOf(deleting: readonly ErasureDocument[]): ErasureDocument[] {
  const bySelector = Map.groupBy(deleting, ({ progress }) => progress?.selector.digest);
  return Array.from(bySelector.values(), ([oldest]) => oldest!);
}

/** Like `Promise.all`, but rejects only when all work has ended, so that a retry never runs beside it. */
async function allFinished(work: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(work);
  await Promise.all(work);
}
