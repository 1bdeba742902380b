import { DIGEST_LENGTH } from '../../core/erasure/digest.ts';
import { SCAN_DIGESTS } from '../../core/erasure/recorded.ts';
import type { Findings, Sweep, SweepPage } from '../../core/erasure/sweep.ts';
import { BLOB_LISTING } from '../../core/erasure/sweep.ts';
import { HubError } from '../../std/errors.ts';
import type { SweepPacer } from './sweep-pacer.ts';

/** The other fields of a sweep take as much of a message as this many digests. */
const SWEEP_OVERHEAD = 20;

/** A store that can be swept. */
export interface SweptStore {
  sweep(sweeps: readonly Sweep[], cursor: string): Promise<SweepPage>;
}

/** The dependencies of a {@link Scanner}. */
export interface ScannerOptions {
  readonly shards: SweptStore;
  readonly history: SweptStore;
  /** Resolves when no broker has records or summaries that are on their way to the history. */
  readonly flushHistory: () => Promise<void>;
}

/** Sweeps the shards and then the history, and calls `found` for each page. */
export type SweepStores = (sweep: Sweep, found: (findings: Findings) => void) => Promise<void>;

interface Request {
  readonly sweep: Sweep;
  readonly found: (findings: Findings) => void;
  readonly done: PromiseWithResolvers<void>;
}

/** Reads the stores once for the sweeps of all erasures, so that a hundred erasures take about as long as one. */
export class Scanner {
  readonly #options: ScannerOptions;
  readonly #pacer: SweepPacer;
  readonly #waiting: Request[] = [];
  #jobs = 0;
  #isScanning = false;

  constructor(options: ScannerOptions, pacer: SweepPacer) {
    this.#options = options;
    this.#pacer = pacer;
  }

  /** Runs a job that asks for one sweep at a time. A scan starts when every job has asked, so the jobs stay in step. */
  async share<T>(job: (sweepStores: SweepStores) => Promise<T>): Promise<T> {
    this.#jobs++;
    try {
      return await job((sweep, found) => {
        const done = Promise.withResolvers<void>();
        this.#waiting.push({ sweep, found, done });
        this.#startScan();
        return done.promise;
      });
    } finally {
      this.#jobs--;
      this.#startScan();
    }
  }

  /** The blobs that the history refers to, in all namespaces. */
  async listHistoryBlobs(): Promise<Set<string>> {
    const { history, flushHistory } = this.#options;
    const blobs = new Set<string>();
    await flushHistory();
    for await (const { findings } of this.#pages(history, [BLOB_LISTING]))
      for (const blob of findings[0]?.blobs ?? []) blobs.add(blob);
    return blobs;
  }

  #startScan(): void {
    if (this.#isScanning || this.#jobs === 0 || this.#waiting.length < this.#jobs) return;
    const requests = this.#waiting.splice(0, countThatFit(this.#waiting));
    this.#isScanning = true;
    void this.#scan(requests)
      .then(
        () => requests.forEach(({ done }) => done.resolve()),
        (error: unknown) => requests.forEach(({ done }) => done.reject(error)),
      )
      .then(() => {
        this.#isScanning = false;
        this.#startScan();
      });
  }

  /** Reads the stores in the direction in which data moves. */
  async #scan(requests: readonly Request[]): Promise<void> {
    const { shards, history, flushHistory } = this.#options;
    const unblocked = await this.#read(shards, requests);
    if (unblocked.length === 0) return;
    await flushHistory();
    await this.#read(history, unblocked);
  }

  /** Rejects the requests whose deletions are blocked, and returns the others. */
  async #read(store: SweptStore, requests: readonly Request[]): Promise<Request[]> {
    const sweeps = requests.map(({ sweep }) => sweep);
    const blocked = new Map<Request, string>();
    for await (const page of this.#pages(store, sweeps)) {
      for (const [index, findings] of page.findings.entries()) {
        const request = requests[index]!;
        request.found(findings);
        if (findings.blocked !== undefined) blocked.set(request, findings.blocked);
      }
    }
    for (const [{ done }, reason] of blocked) done.reject(new HubError('unavailable', reason));
    return requests.filter((request) => !blocked.has(request));
  }

  async *#pages(store: SweptStore, sweeps: readonly Sweep[]): AsyncGenerator<SweepPage> {
    for (let cursor: string | undefined = ''; cursor !== undefined;) {
      const from: string = cursor;
      const page = await this.#pacer.run(() => store.sweep(sweeps, from));
      yield page;
      cursor = page.next;
    }
  }
}

/** How many of the first requests fit into one message; at least one. */
function countThatFit(requests: readonly Request[]): number {
  let digests = 0;
  const excess = requests.findIndex(({ sweep }) => {
    digests += sweep.recorded.length / DIGEST_LENGTH + SWEEP_OVERHEAD;
    return digests > SCAN_DIGESTS;
  });
  return excess < 0 ? requests.length : Math.max(1, excess);
}
