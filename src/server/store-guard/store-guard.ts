import { bucketStream } from '../../cluster/nats/bucket.ts';
import type { Store } from '../../cluster/store.ts';
import { read } from '../../cluster/update.ts';
import type { Config } from '../../config/schema.ts';
import type { PoolLocator } from '../../core/placement/pool-locator.ts';
import { damageId, refuseUnlessAccepted } from '../../log/jetstream/integrity/refusal.ts';
import { ReplicaComparison } from '../../log/jetstream/integrity/replicas.ts';
import type { Finding } from '../../log/jetstream/integrity/survey.ts';
import { StreamSurvey } from '../../log/jetstream/integrity/survey.ts';
import { UNASSIGNED } from '../../log/jetstream/integrity/unassigned.ts';
import type { JetStreamLog } from '../../log/jetstream/jetstream-log.ts';
import { streamName } from '../../log/jetstream/provision.ts';
import type { JetStreamConnection } from '../../log/jetstream/reader.ts';
import { inboxOf } from '../../nats/connection.ts';
import { sleep } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import { systemClock as clock, systemRandom as random } from '../../std/system.ts';
import type { Loss, StoreRecord, StoreReport } from '../../wire/documents/store-record.ts';
import { readStoreRecord, replacedLog, writeStoreRecord } from '../../wire/documents/store-record.ts';
import type { RecordFile } from './record-file.ts';
import { mergeRecords, namesOf, withGap, withLoss, withMarks } from './records.ts';
import { isShardStream, otherStreams, shardStreams } from './streams.ts';

/** The key of the record in the cluster's bucket. */
const KEY = 'store';
/** Longer than NATS needs to flush a record, if its `sync_interval` is at most 1s. */
const CHECK_MS = 5000;
/** The replicas of one shard are compared in every this many checks. */
const CHECKS_PER_COMPARISON = 6;
const REQUEST_MS = 2000;
/** A new leader may not have applied all records yet, so a loss must still be there after this time. */
const CONFIRM_MS = 2000;
/** How long a comparison of replicas may take, and how long for a log that no broker has checked yet. */
const COMPARE_MS = 1500;
const FIRST_COMPARE_MS = 10_000;
/** How long a stopping broker waits for its last check. */
const STOP_MS = 500;
const MAX_CONFLICTS = 5;

/** `copy` only reads the shared record. The other checks also survey the streams. */
type Check = 'start' | 'survey' | 'copy' | 'stop';

/** The dependencies of a {@link StoreGuard}. */
export interface StoreGuardOptions {
  readonly config: Config;
  readonly log: JetStreamLog;
  readonly store: Store;
  readonly file: RecordFile;
  readonly pools: PoolLocator;
  readonly logger: Logger;
}

/**
 * Notices that NATS no longer has what it had. A store whose parts contradict each other is refused, because serving it would
 * prevent its repair. Any other loss is reported until the user accepts it.
 */
export class StoreGuard {
  readonly #options: StoreGuardOptions;
  readonly #prefix: string;
  readonly #survey: StreamSurvey;
  readonly #replicas: ReplicaComparison;
  readonly #stopped = new AbortController();
  #record: StoreRecord | undefined;
  #earlier: readonly Finding[] = [];
  #loggedLoss: Loss | undefined;
  #watching: Promise<void> | undefined;
  #isClosed = false;

  /**
   * Checks the store. Call this before the broker writes to the log.
   *
   * @throws HubError `precondition` if replicas differ or a shard has lost all records, and the errors of the bucket.
   */
  static async open(options: StoreGuardOptions): Promise<StoreGuard> {
    const { nats } = options.log.replaying;
    const jsm = await nats.jetstreamManager({ checkAPI: false, timeout: REQUEST_MS });
    const guard = new StoreGuard(options, { nats, jsm });
    guard.#record = await options.file.read();
    await guard.#check('start', await guard.#compareAtStart());
    return guard;
  }

  private constructor(options: StoreGuardOptions, link: JetStreamConnection) {
    this.#options = options;
    this.#prefix = options.config.nats.streamPrefix;
    this.#survey = new StreamSurvey(link.jsm);
    this.#replicas = new ReplicaComparison(link, inboxOf(this.#prefix), clock);
  }

  /** The identity of the log, and its latest loss. */
  report(): StoreReport {
    const { marks = {}, gap, loss } = this.#record ?? {};
    const times = Object.entries(marks).map(([stream, { time }]) => (this.#isShard(stream) ? time : 0));
    const id = this.#options.log.generation;
    return { id, writtenAt: Math.max(0, ...times), ...(gap && { gap }), ...(loss && { loss }) };
  }

  /**
   * Repeats the check until {@link close}.
   *
   * @param isSurveyor whether this broker is the one that surveys the streams for its cluster
   * @param failed is called if NATS has another log than the broker has opened
   */
  watch(isSurveyor: () => boolean, failed: (error: HubError) => void): void {
    this.#watching = this.#repeat(isSurveyor, failed);
  }

  /** Marks the last records, if NATS answers at once. */
  async close(): Promise<void> {
    this.#stopped.abort();
    const finished = new AbortController();
    const last = this.#watching?.then(() => this.#check('stop')).catch(() => {});
    await Promise.race([last, sleep(clock, STOP_MS, finished.signal)]);
    finished.abort();
    this.#isClosed = true;
  }

  async #repeat(isSurveyor: () => boolean, failed: (error: HubError) => void): Promise<void> {
    const { log, logger } = this.#options;
    for (let count = 1; ; count++) {
      await sleep(clock, CHECK_MS, this.#stopped.signal);
      if (this.#stopped.signal.aborted) return;
      const turn = count / CHECKS_PER_COMPARISON;
      const due = isSurveyor() && Number.isInteger(turn) ? [streamName(this.#prefix, turn % log.shards)] : [];
      try {
        await this.#check(isSurveyor() ? 'survey' : 'copy', await this.#compare(due, COMPARE_MS));
      } catch (error) {
        const fault = toHubError(error);
        if (fault.code === 'corrupt') return failed(fault);
        this.#earlier = [];
        logger.debug({ error: fault.message }, 'the data in NATS could not be checked');
      }
    }
  }

  async #compare(streams: readonly string[], budgetMs: number): Promise<string | undefined> {
    return this.#options.log.copies > 1 ? await this.#replicas.findDifference(streams, budgetMs) : undefined;
  }

  async #compareAtStart(): Promise<string | undefined> {
    const { store, log } = this.#options;
    const shared = readStoreRecord((await read(store, KEY))?.value);
    const shards = this.#streams(shared).filter((stream) => this.#isShard(stream));
    const difference = await this.#compare(
      shards,
      shared?.id === log.generation ? COMPARE_MS : FIRST_COMPARE_MS,
    );
    if (difference !== undefined)
      this.#refuse('replicas', `${difference}; copy the servers' stores, then empty the store that is wrong`);
    return difference;
  }

  async #check(check: Check, difference?: string): Promise<void> {
    const { store, log, file, config } = this.#options;
    const earlier = this.#earlier;
    this.#earlier = [];
    for (let attempt = 1; ; attempt++) {
      const stored = await read(store, KEY);
      let record = mergeRecords(this.#record, readStoreRecord(stored?.value), log.generation);
      if (check !== 'copy' || record.id !== log.generation)
        record = await this.#surveyed(record, check, earlier);
      if (difference !== undefined && (record.loss?.kind !== 'ReplicasDiffer' || record.loss.accepted))
        record = withLoss(
          record,
          { id: newLossId(), kind: 'ReplicasDiffer', message: difference },
          [],
          clock.now(),
        );
      if (record.loss && record.loss.id === config.nats.acceptLoss)
        record = { ...record, loss: { ...record.loss, accepted: true } };
      const text = writeStoreRecord(record);
      if (text !== stored?.value) {
        const error = await new Promise<HubError | undefined>((done) =>
          store.put(KEY, text, stored?.revision ?? 0, done),
        );
        // After any other error, the next check writes the record. A broker must start even if NATS is full.
        if (error?.code === 'conflict' && attempt < MAX_CONFLICTS) continue;
      }
      if (this.#isClosed) return;
      this.#record = record;
      this.#logLoss(record);
      return await file.write(record);
    }
  }

  async #surveyed(known: StoreRecord, check: Check, earlier: readonly Finding[]): Promise<StoreRecord> {
    const { generation: id } = this.#options.log;
    let record = known.id === id ? known : { id, marks: {}, loss: known.loss };
    const streams = this.#streams(record);
    const findings = await this.#find(streams, record, check);
    const shards = findings.filter(({ stream }) => this.#isShard(stream));
    if (check !== 'start' && shards.some(({ generation = id }) => generation !== id))
      throw new HubError('corrupt', `the log ${this.#prefix} on NATS has been replaced; restart the broker`);
    const isRecovered = known.id === UNASSIGNED && shards.some(({ mark }) => mark?.sequence);
    if (known.id !== id && !isRecovered) record = withLoss(record, replacedLog(id), [], clock.now());
    let lost = findings.filter(({ hasLostRecords }) => hasLostRecords);
    if (check === 'start' && lost.length === 0) lost = await this.#lostOwnMarks(record);
    if (lost.length > 0) record = this.#withLostRecords(record, lost);
    if (check === 'start' && shards.length === streams.filter((stream) => this.#isShard(stream)).length)
      record = withGap(record, shards);
    this.#earlier = findings;
    return withMarks(record, check === 'stop' ? findings : earlier, findings);
  }

  /** Brokers without a file may have continued an older copy, and so have passed the marks of this broker. */
  async #lostOwnMarks(merged: StoreRecord): Promise<Finding[]> {
    const own = this.#record;
    if (own?.id !== merged.id || own.loss?.time !== merged.loss?.time) return [];
    const passed = Object.keys(own.marks).filter(
      (name) => own.marks[name]?.time !== merged.marks[name]?.time,
    );
    return (await this.#find(passed, own, 'start')).filter(({ hasLostRecords }) => hasLostRecords);
  }

  async #find(streams: readonly string[], { marks }: StoreRecord, check: Check): Promise<Finding[]> {
    const survey = (): Promise<Finding[]> => this.#survey.run(streams, marks, check === 'start');
    let findings = await survey();
    const suspects = new Set(
      findings.flatMap(({ stream, hasLostRecords }) => (hasLostRecords ? [stream] : [])),
    );
    if (suspects.size > 0) {
      await sleep(clock, CONFIRM_MS, this.#stopped.signal);
      this.#stopped.signal.throwIfAborted();
      findings = (await survey()).filter(
        ({ stream, hasLostRecords }) => !hasLostRecords || suspects.has(stream),
      );
    }
    // The bucket holds the marks, so marking its last message would change it in every check.
    return findings.map((finding) =>
      finding.mark && finding.stream === bucketStream(this.#prefix)
        ? { ...finding, mark: { ...finding.mark, sequence: 0, time: 0 } }
        : finding,
    );
  }

  #withLostRecords(record: StoreRecord, lost: readonly Finding[]): StoreRecord {
    const emptied = lost.filter(({ stream, mark }) => this.#isShard(stream) && !mark?.sequence);
    // In a running broker, this only ends the check. The shard's owner exits, and the marks then refuse its restart.
    if (emptied.length > 0 && this.#options.config.nats.storage === 'file')
      this.#refuse('streams', `all records of ${namesOf(emptied)} are gone; restore them from a backup`);
    const message = `NATS has lost acknowledged records of ${namesOf(lost)}, by a deletion or a return to an older copy`;
    const streams = lost.map(({ stream }) => stream);
    return withLoss(record, { id: newLossId(), kind: 'RecordsLost', message }, streams, clock.now());
  }

  #refuse(kind: 'streams' | 'replicas', why: string): void {
    const { config, log } = this.#options;
    refuseUnlessAccepted({ ...config.nats, prefix: this.#prefix }, damageId(kind, log.generation), why);
  }

  #logLoss({ loss }: StoreRecord): void {
    const { logger, config } = this.#options;
    const before = this.#loggedLoss;
    if (!loss || (loss.id === before?.id && loss.accepted === before.accepted)) return;
    this.#loggedLoss = loss;
    const fields = { loss: loss.id, kind: loss.kind };
    if (!loss.accepted)
      logger.error(
        fields,
        `${loss.message}; restore a backup if you have one, and end this report with nats.acceptLoss: ${loss.id}`,
      );
    else if (loss.id === before?.id || loss.id === config.nats.acceptLoss)
      logger.info(fields, 'the loss of data is accepted');
  }

  /** A starting broker knows the shards of other pools only from their marks. */
  #streams(record: StoreRecord | undefined): string[] {
    const { config, log, pools } = this.#options;
    const marked = Object.keys(record?.marks ?? {}).filter((stream) => this.#isShard(stream));
    return [
      ...new Set([
        ...shardStreams(this.#prefix, log.shards),
        ...marked,
        ...otherStreams(config, pools.pools),
      ]),
    ];
  }

  #isShard(stream: string): boolean {
    return isShardStream(this.#prefix, stream);
  }
}

function newLossId(): string {
  return `loss-${random.token(4)}`;
}
