import type { NatsConnection, StreamInfo } from 'nats';
import type { Clock, Timer } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { PoolLocator } from '../../core/placement/pool-locator.ts';
import type { Pool } from '../../core/placement/pools.ts';
import { DEFAULT_POOL } from '../../core/placement/pools.ts';
import { HubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import { NATS_STORAGE } from '../../core/nats-storage.ts';
import type { BlobInfo } from '../blob-store.ts';
import { ByteSemaphore } from '../byte-semaphore.ts';
import { logClosedError, MAX_RECORD_BYTES, checkAppend } from '../append-errors.ts';
import { type Appended, Appender } from './appender.ts';
import type { NatsAccess, NatsRole } from '../../nats/connection.ts';
import { connectNats, inboxOf, serverOf, watchConnection } from '../../nats/connection.ts';
import { fromNatsError, fromOpenError } from '../../nats/errors.ts';
import { checkVersions } from '../../nats/versions.ts';
import type { DeliveredRecord, JetStreamConnection } from './reader.ts';
import { isStored, StreamReader, WINDOW_BYTES } from './reader.ts';
import type { PurgeStep } from './purger.ts';
import { Purger } from './purger.ts';
import { AccountUsage } from './account.ts';
import { JetStreamBlobs } from './blobs/jetstream-blobs.ts';
import { permitsBlobs, reserveBlobStream } from './blobs/provision.ts';
import { BlobStreams } from './blobs/streams.ts';
import type { UnassignedOptions } from './integrity/unassigned.ts';
import { refuseUnassignedData } from './integrity/unassigned.ts';
import { PoolStreams } from './pool-streams.ts';
import { defaultReplicas } from './replica-count.ts';
import type { OwnPool, ShardStreams } from './shard-streams.ts';
import { mayDefer, openDefaultPool, openShards, unopenedShards } from './shard-streams.ts';
import type { StreamView } from './stream-state.ts';
import { OVERHEAD_BYTES } from './stream-state.ts';
import type { StreamsPlan } from './provision.ts';
import { restoreLimit, extendLimit, existingSettings, mixedGenerations } from './provision.ts';
import type {
  Append,
  Durability,
  Extent,
  StoreUsage,
  Log,
  LogReader,
  ReadHandle,
  Replication,
  Scrubbed,
} from '../log.ts';

/** Options of {@link JetStreamLog.open}. */
export interface JetStreamLogOptions extends StreamsPlan, NatsAccess, UnassignedOptions {
  /** The name under which NATS shows the connections of this broker. */
  readonly name: string;
  /**
   * Whether the servers flush before they acknowledge (`sync_interval: always`). NATS does not report this to clients,
   * so it must be configured. Default: `interval`, which promises less.
   */
  readonly sync?: 'interval' | 'always' | undefined;
  /** Default: no pool has a residency. */
  readonly pools?: PoolLocator;
  /** Default: the streams of every pool must open. */
  readonly ownPool?: OwnPool;
}

/** Milliseconds between attempts to open the streams of a pool whose servers are down. */
const REOPEN_MS = 2000;
/** How long NATS counts as full after it has refused an append, in milliseconds. Only refusals reveal a server's limit. */
const FULL_MS = 60_000;
/** NATS counts headers as part of the payload. Ours are much smaller than this. */
const HEADER_BYTES = 1024;
/** Milliseconds between checks for overdue PubAcks, silent consumers and due purges. */
const CHECK_INTERVAL_MS = 250;
/** Milliseconds between requests for the state of a stream. Each request is for the next stream. */
const REFRESH_MS = 1000;
/** A stream that is being read is also refreshed this often, because no replica and no leader tells that it is slow. */
const READ_REFRESH_MS = 2000;
/** For each purge, however small, NATS reads a file of the stream and may rewrite it. That takes 5 ms and more. */
const PURGE_EVERY_MS = 10_000;
/** Truncated records may wait for their purge until they fill this share of a store, together with all other data. */
const SPARE_SHARE = 0.5;
/**
 * Limits the replays in progress: a large one and a few small ones. By default, a server closes a connection when 64
 * MiB are waiting for it (`max_pending`).
 */
const REPLAYS_BYTES = 1.5 * WINDOW_BYTES;
/** Milliseconds after which servers have certainly flushed a record, if their `sync_interval` is at most 1s. */
const FLUSHED_MS = 2000;

/** A step of a pending truncation. */
interface Truncation extends PurgeStep {
  /**
   * The last delivered record when the truncation was requested. Compaction has copied all live entries of the
   * truncated range into this record or earlier ones.
   */
  readonly reliesOn: DeliveredRecord | undefined;
  /** The number of server failures so far when that record was delivered. */
  readonly failures: number;
}

/**
 * A log in NATS JetStream. Each shard has a stream, with one subject for tasks and one for its owner.
 *
 * An append of an owner record completes only when this process has read the record, so a new owner has by then seen
 * all records of its predecessors. Callers must keep at most one append in flight per shard and subject, because
 * retries could reorder several.
 */
export class JetStreamLog implements Log {
  readonly generation: string;
  readonly durability: Durability;
  readonly copies: number;
  readonly blobs: JetStreamBlobs | undefined;
  readonly poolStreams: PoolStreams;
  readonly truncateEveryMs: number | undefined;
  private readonly options: JetStreamLogOptions;
  private readonly clock: Clock;
  private readonly logger: Logger;
  private readonly writing: JetStreamConnection;
  private readonly following: JetStreamConnection;
  /** The connection for bulk transfers and checks. */
  readonly replaying: JetStreamConnection;
  private readonly replays = new ByteSemaphore(REPLAYS_BYTES);
  private readonly streams: StreamView[];
  private readonly appender: Appender;
  private readonly account: AccountUsage;
  private readonly maxBytes: number;
  /** Timers of truncations that wait until the records they rely on have been flushed. */
  private readonly flushing = new Set<Timer>();
  private readonly purger: Purger<Truncation>;
  /** The number of server failures, each of which may have lost unflushed records. */
  private failures = 0;
  private diagnosing: Promise<void> | undefined;
  /** The connection errors that have been logged. Each server may fail with a different one. */
  private readonly loggedErrors = new Set<string>();
  private fullUntil = -Infinity;
  private refreshCursor = 0;
  private refreshedAt = -Infinity;
  private timer: Timer | undefined;
  private closing: Promise<void> | undefined;
  private readonly closed = new AbortController();

  /**
   * Connects to NATS, finds or creates the streams, and checks their settings and the user's permissions.
   * Without `replicas`, the streams have the {@link defaultReplicas}.
   *
   * @throws HubError `unavailable`, `unauthenticated`, `permission`, `precondition` (no JetStream, too few or too old
   * servers, or incompatible streams), `exhausted` (no space for the streams).
   */
  static async open(
    wanted: Omit<JetStreamLogOptions, 'replicas'> & { readonly replicas?: number | undefined },
  ): Promise<JetStreamLog> {
    const links: JetStreamConnection[] = [];
    try {
      const writing = await link(wanted, wanted.name, 'writing');
      links.push(writing);
      checkServer(writing.nats);
      const options = { ...wanted, replicas: wanted.replicas ?? (await defaultReplicas(writing, wanted)) };
      await checkVersions(options, writing.nats, options.replicas);
      const streams = await openDefaultPool(writing.jsm, options, options.ownPool, () =>
        refuseUnassignedData(writing, options),
      );
      const following = await link(options, `${options.name} (reading)`, 'reading');
      links.push(following);
      const replaying = await link(options, `${options.name} (replaying)`, 'replaying');
      links.push(replaying);
      const hasBlobs = await permitsBlobs(replaying, options, options.logger);
      const log = new JetStreamLog(options, { writing, following, replaying }, streams, hasBlobs);
      await log.prepare();
      if (streams.deferred) void log.openLater(streams.deferred.pool);
      return log;
    } catch (error) {
      const fault = fromOpenError(error, 'opening the log', links[0]?.nats.info);
      await Promise.all(links.map(({ nats }) => nats.close()));
      throw fault;
    }
  }

  private constructor(
    options: JetStreamLogOptions,
    {
      writing,
      following,
      replaying,
    }: Readonly<Record<'writing' | 'following' | 'replaying', JetStreamConnection>>,
    { generation, views, deferred }: ShardStreams,
    hasBlobs: boolean,
  ) {
    this.options = options;
    this.generation = generation;
    this.durability = durabilityOf(options);
    this.copies = options.replicas;
    this.truncateEveryMs = options.storage === 'file' ? PURGE_EVERY_MS : undefined;
    this.clock = options.clock;
    this.logger = options.logger;
    this.writing = writing;
    this.following = following;
    this.replaying = replaying;
    this.maxBytes = options.maxBytesPerShard > 0 ? options.maxBytesPerShard : Infinity;
    this.account = new AccountUsage(writing.jsm, options.storage, options.replicas);
    this.streams = [...views];
    const { clock, logger, account, maxBytes, flushedMs } = this;
    // Blobs share the connection of the other bulk transfers, so that they delay neither appends nor deliveries.
    const blobStreams = new BlobStreams(
      replaying,
      options,
      options.pools ?? new PoolLocator(() => undefined),
      this.logger,
    );
    this.blobs = hasBlobs
      ? new JetStreamBlobs({ streams: blobStreams, clock, logger, account, maxBytes, flushedMs })
      : undefined;
    this.poolStreams = new PoolStreams(writing, options, deferred?.reachableShard);
    this.appender = new Appender({
      ...writing,
      clock: options.clock,
      inboxes: inboxOf(options.prefix),
      measured: (stream, ms) => options.monitor?.disks.committed(stream, ms),
    });
    this.purger = new Purger({
      clock: options.clock,
      purge: (shard, step) => this.purge(this.stream(shard), step),
      failed: (shard, error) => {
        this.failures++;
        const { message } = fromNatsError(error, 'truncating');
        this.logger.warn({ shard, error: message }, 'the log was not truncated yet');
      },
      spareBytes: (shard) => this.spareBytes(shard),
    });
  }

  get shards(): number {
    return this.streams.length;
  }

  /** The number of appends that NATS has not acknowledged. */
  get appendsInFlight(): number {
    return this.appender.inFlight;
  }

  /** Reserves the storage for blobs, if NATS requires that. Call once the streams that a broker needs to start exist. */
  async reserveBlobs(): Promise<void> {
    if (this.blobs) await reserveBlobStream(this.replaying.jsm, this.options, this.logger);
  }

  addPool(pool: Pool, done: (error: HubError | undefined) => void): void {
    void this.add(pool).then(
      () => done(undefined),
      (error: unknown) => done(fromNatsError(error, `opening the logs of the pool ${pool.name}`)),
    );
  }

  private async add(pool: Pool): Promise<void> {
    const { prefix, ownPool } = this.options;
    const views = await this.open(pool).catch((error: unknown) => {
      if (!mayDefer(pool.name, ownPool, error)) throw error;
    });
    if (this.shards !== pool.first) throw new RangeError(`the pool ${pool.name} is not the next one`);
    this.streams.push(...(views ?? unopenedShards(prefix, pool)));
    if (!views) void this.openLater(pool);
  }

  private async open(pool: Pool): Promise<readonly StreamView[]> {
    const { writing, options, generation } = this;
    // No version check: it ran before the pool was registered, and from then on every broker needs the streams.
    const plan = { ...options, generation, shards: pool.shards, tags: pool.residency?.tags };
    const opened = await openShards(writing.jsm, pool.name === DEFAULT_POOL ? plan : { ...plan, pool });
    if (opened.generation !== generation) throw mixedGenerations(plan);
    this.logger.info({ pool: pool.name, shards: pool.shards }, 'opened the logs of a pool');
    return opened.views;
  }

  /** Replaces the unopened views of a pool when its servers are back. They have no readers, because only owners read. */
  private async openLater(pool: Pool): Promise<void> {
    const warning = 'could not open the logs of a pool; its tasks are refused until that succeeds';
    let logged: string | undefined;
    this.logger.warn({ pool: pool.name }, warning);
    while (!this.closed.signal.aborted) {
      try {
        this.streams.splice(pool.first, pool.shards, ...(await this.open(pool)));
        return;
      } catch (error) {
        const { code, message } = fromNatsError(error, 'opening');
        if (code !== 'unavailable' && message !== logged && !this.closing)
          this.logger.error({ pool: pool.name, error: (logged = message) }, warning);
      }
      await sleep(this.clock, REOPEN_MS, this.closed.signal);
    }
  }

  async relocate(pool: Pool, isOwnUpload: (upload: BlobInfo) => Promise<boolean>): Promise<boolean> {
    if (!(await this.poolStreams.place(pool))) return false;
    return ((await this.blobs?.moveTo(pool, isOwnUpload)) ?? 0) === 0;
  }

  append(shard: number, append: Append, done: Parameters<Log['append']>[2]): void {
    const stream = this.stream(shard);
    // JetStream checks `expectedOwner`, so skip the local check.
    const refused = this.closing
      ? logClosedError()
      : (stream.refusal ?? checkAppend(append, append.expectedOwner ?? 0, MAX_RECORD_BYTES - HEADER_BYTES));
    if (refused !== undefined) {
      this.clock.soon(() => done(refused, 0));
      return;
    }
    const stored = (error: HubError | undefined, sequence: number): void => {
      if (error) done(error, sequence);
      else {
        this.account.add(append.bytes.length + OVERHEAD_BYTES);
        stream.appended(sequence, append.subject, append.bytes.length, done);
      }
    };
    this.appender.append(stream, append, (error, sequence) => {
      if (error?.code === 'exhausted') this.purger.hurry();
      if (error?.limit === NATS_STORAGE) this.fullUntil = this.clock.elapsed() + FULL_MS;
      if (error?.code === 'exhausted' && append.settles === true && this.maxBytes < Infinity)
        void this.extendAndRetry(stream, append, error, stored);
      else stored(error, sequence);
    });
  }

  /** Raises the configured limit of a full stream, so that its tasks can be settled and it can shrink. */
  private async extendAndRetry(
    stream: StreamView,
    append: Append,
    full: HubError,
    done: Appended,
  ): Promise<void> {
    try {
      await extendLimit(
        this.writing.jsm,
        stream.name,
        2 * (append.bytes.length + HEADER_BYTES),
        this.maxBytes,
      );
    } catch (error) {
      const { message } = fromNatsError(error, 'raising its limit');
      this.logger.warn(
        { stream: stream.name, error: message },
        'the limit of a full stream could not be raised to settle its tasks',
      );
      return done(full, 0);
    }
    this.appender.append(stream, append, done);
  }

  read(shard: number, from: number, reader: LogReader): ReadHandle {
    const stream = this.stream(shard);
    const { following, replaying, replays } = this;
    const reading = new StreamReader({
      following,
      replaying,
      replays,
      account: this.account,
      clock: this.clock,
      stream: stream.name,
      ownerSubject: stream.subjects.owner,
      inboxes: inboxOf(this.options.prefix),
      from,
      reader,
      first: () => stream.index.first,
      lastDelivered: stream.lastDelivered,
      beforeDelivery: (sequence, subject, length) => {
        stream.indexRecord(sequence, subject, length);
        stream.failuresAtDelivery = this.failures;
        this.purger.grew(shard, length + OVERHEAD_BYTES);
      },
      advanced: () => stream.release(),
      stopped: (ended) => stream.readers.delete(ended),
      slowCommitMs: () => this.options.monitor?.disks.commitMs ?? 0,
      lagging: (server) => {
        this.logger.info(
          { shard, server, records: stream.lag },
          'a reader leaves a replica that is behind its leader',
        );
        this.options.monitor?.problems.fellBehind(server);
      },
    });
    stream.readers.add(reading);
    return reading;
  }

  truncate(shard: number, before: number): void {
    const stream = this.stream(shard);
    const { index, lastDelivered, failuresAtDelivery: failures } = stream;
    const cut = Math.min(before, index.owner > 0 ? index.owner : Infinity, index.next);
    if (cut <= index.first) return;
    const steps = stream.drop(cut).map((step) => ({ ...step, reliesOn: lastDelivered.last, failures }));
    // The copies of the removed entries must be safe from a power failure first. If this process exits before that, the
    // next owner of the shard truncates it.
    const timer = this.clock.after(this.flushedMs, () => {
      this.flushing.delete(timer);
      this.purger.add(shard, steps);
    });
    this.flushing.add(timer);
  }

  /** Milliseconds after which an acknowledged record is as durable as it gets. */
  private get flushedMs(): number {
    return this.durability === 'stored' || this.durability === 'replicated' ? FLUSHED_MS : 0;
  }

  scrub(shard: number, before: number, done: Scrubbed): void {
    const stream = this.stream(shard);
    this.awaitPurges(shard, Math.min(before, stream.index.first)).then(
      () => done(undefined),
      (error: unknown) => done(fromNatsError(error, `purging the stream ${stream.name}`)),
    );
  }

  private async awaitPurges(shard: number, before: number): Promise<void> {
    const { name } = this.stream(shard);
    // By then, the purger has the steps of all earlier truncations.
    await sleep(this.clock, this.flushedMs + CHECK_INTERVAL_MS, this.closed.signal);
    await Promise.all([this.purger.drain(shard, before), this.blobs?.finishDeletions()]);
    if (this.closing) throw logClosedError();
    const { state } = await this.writing.jsm.streams.info(name);
    // The purge is skipped if NATS has lost the copies that the truncation relies on.
    if (Math.max(1, state.first_seq) < before)
      throw new HubError('unavailable', `the stream ${name} still has truncated records; truncate it again`);
  }

  extent(shard: number): Extent {
    const { first, next, bytes } = this.stream(shard).index;
    return { first, last: next - 1, bytes };
  }

  last(shard: number, done: (error: HubError | undefined, sequence: number) => void): void {
    const { name } = this.stream(shard);
    this.writing.jsm.streams.info(name).then(
      ({ state }) => done(undefined, state.last_seq),
      (error: unknown) => done(fromNatsError(error, `reading the last sequence of the stream ${name}`), 0),
    );
  }

  lag(shard: number): number {
    return this.stream(shard).lag;
  }

  lagMs(shard: number): number {
    const now = this.clock.elapsed();
    const following = [...this.stream(shard).readers].filter(({ caughtUp }) => caughtUp);
    return Math.max(0, ...following.map((reader) => reader.behindMs(now)));
  }

  replication(shard: number): Replication {
    return this.stream(shard).replication;
  }

  /**
   * Estimates how many bytes all streams together can accept before the fullest stream or the account is full, assuming
   * that they keep filling in the same proportions. The limits of the servers are not known here.
   */
  freeBytes(): number {
    const { usage } = this.account;
    const room = usage ? Math.max(0, usage.limit - usage.taken) : Infinity;
    return Math.min(room, this.freeBytesOfStreams());
  }

  private freeBytesOfStreams(): number {
    if (this.maxBytes === Infinity) return Infinity;
    let sum = 0;
    let maxUsed = 0;
    for (const shard of this.streams.keys()) {
      const usedBytes = this.usedBytes(shard);
      sum += usedBytes;
      maxUsed = Math.max(maxUsed, usedBytes);
    }
    const left = Math.max(0, this.maxBytes - maxUsed - OVERHEAD_BYTES);
    return maxUsed === 0 ? left : left * (sum / maxUsed);
  }

  /** The size of the shard's records and packs. */
  private usedBytes(shard: number): number {
    return this.stream(shard).usedBytes + (this.blobs?.bytesOf(shard) ?? 0);
  }

  /**
   * The usage of the shard, of the uploads or of the account, whichever is fullest. The uploads have the limit of one
   * shard. Tasks are refused before they reach it, which leaves room for large results.
   */
  usage(shard: number): StoreUsage {
    const usedBytes = Math.max(this.usedBytes(shard), this.blobs?.bytesOf('uploads') ?? 0);
    const { usage } = this.account;
    return usage && usage.taken / usage.limit >= usedBytes / this.maxBytes
      ? usage
      : { taken: usedBytes, limit: this.maxBytes, limitKey: 'nats.maxBytesPerShard' };
  }

  get reachedLimit(): string | undefined {
    return this.clock.elapsed() < this.fullUntil ? NATS_STORAGE : undefined;
  }

  /** Whether only the account limits the streams. */
  get shared(): boolean {
    return this.maxBytes === Infinity;
  }

  close(): Promise<void> {
    return (this.closing ??= this.finish());
  }

  private async finish(): Promise<void> {
    this.closed.abort();
    await this.appender.idle();
    for (const timer of this.flushing) timer.cancel();
    await this.purger.close();
    this.timer?.cancel();
    const readers = this.readers();
    for (const reader of readers) reader.stop();
    if (this.appender.connected) await Promise.all(readers.map((reader) => reader.removed()));
    const links = [this.writing, this.following, this.replaying];
    await Promise.all(links.map(({ nats }) => nats.close()));
  }

  private async prepare(): Promise<void> {
    await this.appender.probe(this.stream(0));
    await this.account.refresh(this.clock.elapsed());
    // At a loss, the client already names the server that it tries next.
    let server = serverOf(this.writing.nats);
    void watchConnection(this.writing.nats, {
      lost: () => {
        this.logger.warn({ server }, 'the connection to NATS is lost; appends wait for it');
        this.failures++;
        this.appender.lost();
      },
      restored: () => {
        server = serverOf(this.writing.nats);
        this.logger.info({ server }, 'reconnected to NATS');
        this.appender.connected = true;
        this.loggedErrors.clear();
      },
      denied: (subject) => this.appender.denied(subject),
    });
    for (const link of [this.following, this.replaying]) {
      void watchConnection(link.nats, {
        restored: () => {
          for (const reader of this.readers())
            if (reader.caughtUp === (link === this.following)) reader.renew();
        },
      });
    }
    this.scheduleCheck();
  }

  private async purge(stream: StreamView, step: Truncation): Promise<void> {
    if (await this.mustSkip(stream, step)) return;
    await this.writing.jsm.streams.purge(stream.name, { seq: step.before });
    // The purge has succeeded even if this refresh fails.
    this.refresh(stream).catch(() => {});
  }

  /** How many truncated bytes may wait in the stream. None wait in memory, where a purge is quick and space is scarce. */
  private spareBytes(shard: number): number {
    if (this.options.storage === 'memory') return 0;
    const { taken = 0, limit = Infinity } = this.account.usage ?? {};
    return Math.min(limit * SPARE_SHARE - taken, this.maxBytes * SPARE_SHARE - this.usedBytes(shard));
  }

  /**
   * Whether the truncation must be skipped. After a power failure, the copies that it relies on may be lost, and then
   * the originals must stay.
   */
  private async mustSkip({ name }: StreamView, { reliesOn, failures }: Truncation): Promise<boolean> {
    if (failures === this.failures || reliesOn === undefined) return false;
    return !(await isStored(this.writing.jsm, name, reliesOn));
  }

  private async refresh(stream: StreamView): Promise<StreamInfo> {
    const { jsm } = this.writing;
    const askedAt = this.clock.elapsed();
    const info = await stream.refresh((name) => jsm.streams.info(name), this.copies);
    this.options.monitor?.problems.observe(info.cluster);
    this.options.monitor?.disks.answered(stream.name, info.cluster, this.clock.elapsed() - askedAt);
    if (this.maxBytes < Infinity) await restoreLimit(jsm, info, this.maxBytes);
    return info;
  }

  /** Refreshes the next stream, and continues while availability changes: NATS rarely fails for a single stream. */
  private async refreshNext(): Promise<void> {
    this.refreshCursor = (this.refreshCursor + 1) % this.shards;
    const stream = this.stream(this.refreshCursor);
    const { available } = stream.replication;
    // This only improves an estimate, and the next request follows soon.
    await this.refresh(stream).catch(() => {});
    if (stream.replication.available !== available && !this.closing) await this.refreshNext();
  }

  private scheduleCheck(): void {
    this.timer = this.clock.after(CHECK_INTERVAL_MS, () => {
      const now = this.clock.elapsed();
      this.appender.expireOverdue(now);
      for (const stream of this.streams) if (stream.readers.size > 0) this.checkReaders(stream, now);
      this.purger.run();
      if (now - this.refreshedAt >= REFRESH_MS) {
        this.refreshedAt = now;
        if (this.appender.connected) {
          void this.refreshNext();
          void this.account.refresh(now);
          this.blobs?.refresh();
        } else this.diagnosing ??= this.logConnectError().finally(() => (this.diagnosing = undefined));
      }
      this.scheduleCheck();
    });
  }

  private checkReaders(stream: StreamView, now: number): void {
    for (const reader of [...stream.readers]) reader.check(now, stream.last);
    if (this.copies === 1 || !this.appender.connected || now - stream.checkedAt < READ_REFRESH_MS) return;
    stream.checkedAt = now;
    const refreshing = this.refresh(stream);
    refreshing.catch(() => {});
    void this.options.monitor?.observeLeader(this.writing.nats, refreshing);
  }

  /** Logs why reconnecting fails. The nats package reports the reason only for a new connection. */
  private async logConnectError(): Promise<void> {
    try {
      const nats = await connectNats({ ...this.options, metrics: undefined }, this.options.name, 'writing');
      await nats.close();
    } catch (error) {
      const { message } = fromNatsError(error, 'connecting to NATS');
      if (this.loggedErrors.has(message) || this.appender.connected) return;
      this.loggedErrors.add(message);
      this.logger.error({ error: message }, 'NATS is unreachable; retrying');
    }
  }

  private readers(): StreamReader[] {
    return this.streams.flatMap(({ readers }) => [...readers]);
  }

  private stream(shard: number): StreamView {
    const stream = this.streams[shard];
    if (stream === undefined) throw new RangeError(`shard ${shard} of ${this.shards}`);
    return stream;
  }
}

/**
 * The settings of the log with that prefix, or undefined if there is none.
 *
 * @throws HubError as {@link JetStreamLog.open} does.
 */
export async function findJetStreamLog(access: NatsAccess): ReturnType<typeof existingSettings> {
  const { nats, jsm } = await link(access, 'agenthub', 'writing');
  try {
    return await existingSettings(jsm, access.prefix);
  } finally {
    await nats.close();
  }
}

async function link(access: NatsAccess, name: string, role: NatsRole): Promise<JetStreamConnection> {
  const nats = await connectNats(access, name, role);
  return { nats, jsm: await nats.jetstreamManager({ checkAPI: false }) };
}

function durabilityOf({ storage, replicas, sync }: JetStreamLogOptions): Durability {
  if (storage === 'memory') return 'memory';
  if (sync === 'always') return 'synced';
  return replicas >= 3 ? 'replicated' : 'stored';
}

function checkServer({ info }: NatsConnection): void {
  if (info === undefined || info.max_payload >= MAX_RECORD_BYTES) return;
  throw new HubError(
    'precondition',
    `this NATS accepts messages of at most ${info.max_payload} bytes, and the broker writes up to ` +
      `${MAX_RECORD_BYTES}; set max_payload: 8MB in the configuration of the servers, and at least that for the account`,
    { field: 'nats.servers' },
  );
}
