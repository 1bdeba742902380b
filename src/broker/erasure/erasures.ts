import type { Cluster } from '../../cluster/cluster.ts';
import type { Store } from '../../cluster/store.ts';
import type { Selector } from '../../core/erasure/selector.ts';
import { hashSelector } from '../../core/erasure/selector.ts';
import { nameOfNamespace } from '../../core/namespace.ts';
import type { History } from '../../history/history.ts';
import type { Metrics } from '../../obs/metrics.ts';
import type { Clock, Random, Timer } from '../../std/clock.ts';
import { whenSettled } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { ErasureDocument } from '../../wire/documents/erasure-document.ts';
import type { Phase } from '../base/phase.ts';
import type { Collector } from '../payloads/collector.ts';
import { UploadStore } from '../payloads/upload-store.ts';
import { nothing } from '../rpc/method.ts';
import type { BrokerResponse } from '../rpc/broker-rpc.ts';
import type { ShardManager } from '../shards/shard-manager.ts';
import { withCaveats } from './caveats.ts';
import { ErasedIds } from './erased-ids.ts';
import { ErasureDocuments } from './erasure-documents.ts';
import { FindingBlobs } from './finding-blobs.ts';
import { DUE_MS } from './limits.ts';
import { mayUndo, readRestores, recordRestore } from './restores.ts';
import type { RunnerOptions } from './runner.ts';
import { ErasureRunner } from './runner.ts';
import { ShardErasure } from './shard-erasure.ts';
import type { ScrubBroker } from './shard-scrubs.ts';
import type { SweepBroker } from './shard-sweeps.ts';

/** The owner of this shard runs the erasures. */
const RUNNER_SHARD = 0;
/** How often a broker checks whether it owns that shard, while there are erasures. In milliseconds. */
const CHECK_MS = 1000;
const FLUSH_TIMEOUT_MS = 10_000;
const ID_BYTES = 8;
const ID = /^[0-9a-f]{16}$/;

const FLUSH_HISTORY = { name: 'FlushHistory', request: nothing, response: nothing };

interface ErasuresBroker extends ScrubBroker, SweepBroker {
  readonly cluster: Cluster;
  readonly history: History;
  readonly metrics: Metrics;
  readonly phase: Phase;
  readonly shards: ShardManager;
  watch(watcher: (phase: Phase) => void): void;
}

/** The dependencies of {@link Erasures}. */
export interface ErasuresOptions {
  readonly broker: ErasuresBroker;
  readonly store: Store;
  readonly collector: Pick<Collector, 'erase' | 'releaseEvicted' | 'scrub'>;
  /** Of this broker, from 0 to 1. */
  readonly status: { readonly utilization: number };
  readonly logKind: string;
  /** Gets the last status of each erasure and dry run that this broker ends. */
  readonly ended: (erasure: ErasureDocument) => void;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** What {@link Erasures.start} needs. */
export interface ErasureRequest extends Pick<ErasureDocument, 'namespace' | 'requestedBy' | 'isDryRun'> {
  readonly selector: Selector;
}

/** The numbers of unfinished erasures in each state, and how many of all those are overdue. */
export type ErasureCounts = Readonly<Record<'deleting' | 'scrubbing' | 'overdue', number>>;

/** Starts erasures and reports on them, without authorization. Any broker continues an erasure when it gets shard 0. */
export class Erasures {
  readonly #options: ErasuresOptions;
  readonly #documents: ErasureDocuments;
  readonly #runnerOptions: RunnerOptions;
  #term: { readonly owner: object; readonly runner: ErasureRunner } | undefined;
  #timer: Timer | undefined;

  constructor(options: ErasuresOptions) {
    const { broker, store, collector, status, clock, random, logger } = options;
    const { cluster } = broker;
    const shards = new ShardErasure(broker, clock);
    const history: RunnerOptions['history'] & RunnerOptions['scrubbed'][number] = {
      sweep: (sweeps, cursor) => broker.history.eraser.sweep(sweeps, cursor),
      scrub: (id) => broker.history.eraser.scrub(id),
    };
    this.#options = options;
    this.#documents = new ErasureDocuments(store, logger, (advanced) => {
      if (advanced && advanced.state !== 'deleting' && !advanced.isDryRun)
        broker.metrics.steps.forget(nameOfNamespace(advanced.namespace));
      this.#check();
    });
    this.#runnerOptions = {
      shards,
      history,
      flushHistory: defineFlush(broker),
      erasedIds: new ErasedIds(broker, clock),
      uploads: collector,
      // Deleted blobs leave bytes in the log's store, so the shards come last.
      scrubbed: [history, collector, shards],
      documents: this.#documents,
      blobs: new FindingBlobs(new UploadStore(broker.log), random),
      ended: (erasure) => options.ended(withCaveats(erasure, options.logKind)),
      utilization: () =>
        Math.max(
          status.utilization,
          ...cluster.members().map(({ id }) => cluster.loadReport(id)?.utilization ?? 0),
        ),
      clock,
      random,
      logger,
    };
    broker.watch((phase) => {
      if (phase === 'stopped') this.#documents.close();
      this.#check();
    });
  }

  /** Resolves when the erasure is durable. Rejects with `precondition`, `exhausted` or `unavailable`. */
  async start({ selector, ...request }: ErasureRequest): Promise<ErasureDocument> {
    const { broker, clock, random } = this.#options;
    if (!broker.log.blobs)
      throw new HubError(
        'precondition',
        "erasures need the store for large payloads; the broker's log says why it is off",
      );
    const now = Math.floor(clock.now());
    // A scan hashes each item once for each salt, so unfinished erasures share theirs.
    const unfinished = this.#documents.inNamespace(request.namespace).find(({ progress }) => progress);
    const salt = unfinished?.progress?.selector.salt ?? random.token(16);
    const erasure: ErasureDocument = {
      ...request,
      id: random.token(ID_BYTES),
      selects: selector.kind,
      state: 'deleting',
      tasks: 0,
      unfinished: 0,
      createdAtMs: now,
      dueAtMs: now + DUE_MS,
      warnings: [],
      progress: { selector: hashSelector(selector, salt), untilMs: 0, parts: [] },
    };
    await this.#documents.create(erasure);
    return withCaveats(erasure, this.#options.logKind);
  }

  /** The current state of an erasure of this namespace. Rejects with `unavailable`. */
  async get(namespace: string, id: string): Promise<ErasureDocument | undefined> {
    const erasure = ID.test(id) ? await this.#documents.get(id) : undefined;
    return erasure?.namespace === namespace ? (await this.#withCaveats([erasure]))[0] : undefined;
  }

  /** The erasures of a namespace without the dry runs, newest first. Rejects with `unavailable`. */
  list(namespace: string): Promise<ErasureDocument[]> {
    const listed = this.#documents.all().filter((one) => one.namespace === namespace && !one.isDryRun);
    return this.#withCaveats(listed.reverse());
  }

  /** The erasures of all namespaces that are not done, without the dry runs. */
  unfinished(): ErasureDocument[] {
    return this.#documents.all().filter(({ state, isDryRun }) => state !== 'done' && !isDryRun);
  }

  /** Adds a warning to the erasures that a restore of a backup from that time may undo, and resolves with them. */
  markRestored(backupAtMs: number): Promise<ErasureDocument[]> {
    return recordRestore(this.#options.store, backupAtMs, this.#documents.all());
  }

  /** The erasures whose data a backup that has begun at this time may have. */
  undoneBy(backupAtMs: number): ErasureDocument[] {
    return this.#documents.all().filter((erasure) => mayUndo({ backupAtMs, untilMs: Infinity }, erasure));
  }

  /** Counts in all namespaces, without the dry runs. */
  counts(): ErasureCounts {
    const counts = { deleting: 0, scrubbing: 0, overdue: 0 };
    for (const { state, isDryRun, dueAtMs } of this.#documents.all()) {
      if (state === 'done' || isDryRun) continue;
      counts[state]++;
      if (this.#options.clock.now() > dueAtMs) counts.overdue++;
    }
    return counts;
  }

  async #withCaveats(erasures: readonly ErasureDocument[]): Promise<ErasureDocument[]> {
    const { store, logKind } = this.#options;
    const restores = await readRestores(store);
    return erasures.map((erasure) => withCaveats(erasure, logKind, restores));
  }

  #check(): void {
    const { broker, clock } = this.#options;
    const isNeeded = broker.phase !== 'stopped' && !this.#documents.isEmpty;
    const owner = isNeeded ? broker.shards.owner(RUNNER_SHARD) : undefined;
    if (owner !== this.#term?.owner) {
      this.#term?.runner.stop();
      this.#term = owner && { owner, runner: new ErasureRunner(this.#runnerOptions) };
    }
    this.#term?.runner.poll();
    this.#timer?.cancel();
    this.#timer = isNeeded ? clock.after(CHECK_MS, () => this.#check()) : undefined;
  }
}

/** Defines the RPC behind `ScannerOptions.flushHistory`. */
function defineFlush(broker: ErasuresBroker): () => Promise<void> {
  const rpc = broker.router.defineBrokerRpc(FLUSH_HISTORY, (_request, done) =>
    whenSettled(
      broker.history.eraser.flush().then(() => undefined),
      done,
    ),
  );
  return async () => {
    const responses = await new Promise<readonly BrokerResponse<undefined>[]>((resolve) =>
      rpc.callEach(undefined, FLUSH_TIMEOUT_MS, resolve),
    );
    const error = responses.find((response) => response.error)?.error;
    if (error) throw error;
  };
}
