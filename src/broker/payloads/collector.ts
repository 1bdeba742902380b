import { z } from 'zod';
import type { ScrubStatus } from '../../core/erasure/scrub.ts';
import type { Log } from '../../log/log.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { promised, whenSettled } from '../../std/done.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { Phase } from '../base/phase.ts';
import { json } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';
import type { ShardManager } from '../shards/shard-manager.ts';
import { keptByHistory } from './history-markers.ts';
import { MIN_SCANS, SCOPES, UploadLedger } from './ledger.ts';
import { PayloadReferences } from './references.ts';
import { UploadEraser } from './upload-eraser.ts';
import { familyOf, parseMarker } from './upload-format.ts';
import { UploadScrub } from './upload-scrub.ts';
import type { UploadStore } from './upload-store.ts';

/** The owner of this shard has the ledger. */
const LEDGER_SHARD = 0;
const MAX_SCAN_INTERVAL_MS = 60_000;
/** The share of the log's store that the blobs of the history may take. */
const HISTORY_SHARE = 0.25;

const REQUEST = z.discriminatedUnion('op', [
  z.object({
    op: z.literal('reserve'),
    id: z.string(),
    bytes: z.number(),
    room: z.record(z.enum(SCOPES), z.number()),
    isShared: z.boolean().optional(),
  }),
  z.object({ op: z.literal('touch'), id: z.string() }),
  z.object({ op: z.literal('abandon'), id: z.string() }),
]);
const RESPONSE = z.object({ full: z.enum(SCOPES).optional(), isDeleted: z.boolean().optional() });
const UPDATE_LEDGER = {
  name: 'UpdateUploadLedger',
  request: json('ledger request', REQUEST),
  response: json('ledger response', RESPONSE),
};

type LedgerRequest = z.infer<typeof REQUEST>;
type LedgerResponse = z.infer<typeof RESPONSE>;

/** The state of the collector during one ownership of its shard. */
interface Term {
  readonly ledger: UploadLedger;
  /** The first listing, unless it has failed. */
  loaded?: Promise<void> | undefined;
  /** Whether there may be blobs that the ledger lacks. */
  needsListing: boolean;
  scrub?: UploadScrub;
}

/** What one listing and one scan of the shards have found. */
interface Survey {
  readonly isInShard: (name: string) => boolean;
  /** The blobs and markers that the history keeps. */
  readonly kept: ReadonlySet<string>;
  /** The stored uploads and sealed events that nothing refers to. */
  readonly unused: ReadonlySet<string>;
}

interface CollectorBroker {
  readonly router: Router;
  readonly log: Log;
  readonly shards: ShardManager;
  readonly phase: Phase;
  watch(watcher: (phase: Phase) => void): void;
}

/** The dependencies and settings of a {@link Collector}. */
export interface CollectorOptions {
  readonly broker: CollectorBroker;
  readonly clock: Clock;
  readonly logger: Logger;
  /** How long an upload stays after its last use or reference, in milliseconds. */
  readonly graceMs: number;
  /** The size of all large results and sealed events that the history keeps. */
  readonly historyBytes: number;
  /** The part of that which sealed events may take. Default: all. */
  readonly historySealedBytes?: number | undefined;
}

/**
 * Deletes the uploads and the sealed events that nothing refers to, by mark and sweep. It does no I/O while there are none.
 *
 * One broker of a cluster collects, and all brokers report each use of an upload to it. So a new reference can't race
 * with a deletion, and quotas are exact. Its state is in memory: after a takeover, all grace times start again.
 */
export class Collector {
  readonly #options: CollectorOptions;
  readonly #store: UploadStore;
  readonly #references: PayloadReferences;
  readonly #rpc: ShardRpc<LedgerRequest, LedgerResponse>;
  readonly #terms = new WeakMap<object, Term>();
  #timer: Timer | undefined;

  constructor(store: UploadStore, options: CollectorOptions) {
    const { broker, clock } = options;
    this.#options = options;
    this.#store = store;
    this.#references = new PayloadReferences(broker.router, clock);
    this.#rpc = broker.router.defineShardRpc(UPDATE_LEDGER, true, (request, _owners, done) =>
      whenSettled(this.#handle(this.#term()!, request), done),
    );
    broker.watch((phase) => {
      if (phase === 'stopped') this.#timer?.cancel();
      else if (!this.#timer) this.#schedule();
    });
  }

  /** Calls the method `op` of the cluster's {@link UploadLedger}. Rejects with `unavailable`. */
  update(request: LedgerRequest): Promise<LedgerResponse> {
    return promised((done) => this.#rpc.call(LEDGER_SHARD, request, done));
  }

  /** Keeps an upload from being deleted during a transfer, as long as the ledger can be reached. */
  pin(id: string): Disposable {
    const { clock, graceMs, broker } = this.#options;
    let timer: Timer | undefined;
    const touch = (): void => {
      if (broker.phase === 'stopped') return;
      this.update({ op: 'touch', id }).catch(() => {});
      timer = clock.after(Math.min(graceMs / 3, MAX_SCAN_INTERVAL_MS), touch);
    };
    touch();
    return { [Symbol.dispose]: () => timer?.cancel() };
  }

  /**
   * Deletes these uploads, and the whole journals of these sealed blobs, with their markers and without a grace time.
   * Skips those to which a shard refers, so call it after the erased tasks have left the shards. Rejects with
   * `unavailable`, also unless this broker owns shard 0.
   */
  async erase(ids: readonly string[]): Promise<void> {
    if (ids.length > 0) await this.#eraser()?.erase(ids);
  }

  /**
   * Deletes the markers of the blobs that the history has lost all references to, because it has evicted their tasks. No
   * erasure can find such blobs, and without markers they are unused. Call it before {@link scrub}. Rejects like
   * {@link erase}.
   *
   * @param listHistory returns the blobs of all records and summaries. It is not called if there are no markers.
   */
  async releaseEvicted(listHistory: () => Promise<Iterable<string>>): Promise<void> {
    await this.#eraser()?.releaseEvicted(listHistory);
  }

  /**
   * Reports whether every blob that was unused at the first call with this id is deleted or in use again. Rejects like
   * {@link erase}.
   */
  async scrub(id: string): Promise<ScrubStatus> {
    const { broker, clock } = this.#options;
    if (!broker.log.blobs) return {};
    const term = this.#requireTerm();
    if (term.scrub?.id !== id) {
      const { unused } = await this.#survey(term);
      this.#requireTerm(term);
      term.scrub = new UploadScrub(id, unused, clock.elapsed());
      term.needsListing = true;
    }
    return term.scrub.status(clock.elapsed());
  }

  /** `undefined` if the log has no blobs. */
  #eraser(): UploadEraser | undefined {
    const { broker, clock } = this.#options;
    if (!broker.log.blobs) return undefined;
    const term = this.#requireTerm();
    return new UploadEraser({
      store: this.#store,
      ledger: term.ledger,
      clock,
      findReferences: () => this.#findReferences(),
      requireTerm: () => this.#requireTerm(term),
    });
  }

  /** Returns the term, unless it has ended. */
  #requireTerm(term = this.#term()): Term {
    if (term && term === this.#term()) return term;
    throw new HubError('unavailable', 'another broker collects the large payloads');
  }

  /** `undefined` unless this broker collects. */
  #term(): Term | undefined {
    const owner = this.#options.broker.shards.owner(LEDGER_SHARD);
    if (owner && !this.#terms.has(owner))
      this.#terms.set(owner, { ledger: new UploadLedger(), needsListing: true });
    return owner && this.#terms.get(owner);
  }

  async #handle(term: Term, request: LedgerRequest): Promise<LedgerResponse> {
    const { ledger } = term;
    term.needsListing = true;
    switch (request.op) {
      case 'reserve':
        await this.#load(term);
        return { full: ledger.reserve(request.id, request.bytes, request.room, request.isShared) };
      case 'touch':
        return { isDeleted: !ledger.touch(request.id) };
      case 'abandon':
        ledger.abandon(request.id);
        return {};
    }
  }

  #load(term: Term): Promise<void> {
    return (term.loaded ??= this.#store.list().then(
      (blobs) => term.ledger.listed(blobs),
      (error: unknown) => {
        term.loaded = undefined;
        throw error;
      },
    ));
  }

  #schedule(): void {
    const { broker, clock, graceMs } = this.#options;
    if (broker.phase === 'stopped') return;
    this.#timer = clock.after(Math.min(graceMs / MIN_SCANS, MAX_SCAN_INTERVAL_MS), () => {
      void this.#run().then(() => this.#schedule());
    });
  }

  async #run(): Promise<void> {
    const { broker, logger } = this.#options;
    const term = this.#term();
    if (!term || !broker.log.blobs || (term.ledger.isEmpty && !term.needsListing)) return;
    term.needsListing = false;
    try {
      await this.#collect(term);
    } catch (error) {
      term.needsListing = true;
      // The same outage may be delaying a task with a reference on its way into the log.
      term.ledger.touchAll();
      logger.warn({ error: messageOf(error) }, 'could not delete unused large payloads; will try again');
    }
  }

  async #collect(term: Term): Promise<void> {
    const { clock, graceMs } = this.#options;
    const { ledger, scrub } = term;
    const { isInShard, kept, unused } = await this.#survey(term);
    scrub?.scanned(unused);
    for (const name of ledger.scanned(isInShard, clock.elapsed(), graceMs, kept)) {
      if (this.#term() !== term) return;
      await this.#store.delete(name);
      scrub?.deleted(name);
    }
  }

  async #survey({ ledger }: Term): Promise<Survey> {
    const { broker, clock, historyBytes, historySealedBytes } = this.#options;
    const blobs = await this.#store.list();
    ledger.listed(blobs);
    if (ledger.isEmpty || this.#term()?.ledger !== ledger)
      return { isInShard: () => true, kept: new Set(), unused: new Set() };
    const { limit } = broker.log.usage(LEDGER_SHARD);
    const kept = keptByHistory(
      blobs,
      clock.now(),
      Math.min(historyBytes, limit * HISTORY_SHARE),
      historySealedBytes,
    );
    const isInShard = await this.#findReferences();
    const unused = blobs
      .map(({ name }) => name)
      .filter((name) => familyOf(name) && !parseMarker(name) && !kept.has(name) && !isInShard(name));
    return { isInShard, kept, unused: new Set(unused) };
  }

  #findReferences(): Promise<(name: string) => boolean> {
    return promised((done) => this.#references.find(done));
  }
}
