import type { JetStreamManager, Msg, NatsConnection, StoredMsg, StreamState, Subscription } from 'nats';
import { createInbox } from 'nats';
import type { Clock, Timer } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { API, apiCode, fromNatsError } from '../../nats/errors.ts';
import { findMessage } from '../../nats/requests.ts';
import { hedged } from '../../nats/hedged.ts';
import { handleControl, pushConsumer, pushMetadataOf, SILENCE_MS } from '../../nats/push-consumer.ts';
import type { ByteSemaphore } from '../byte-semaphore.ts';
import type { LogReader, ReadHandle, Subject } from '../log.ts';
import { ReaderLag } from './reader-lag.ts';

/** Milliseconds between attempts to create a consumer. */
const RETRY_MS = 200;
/** How many calls of `check` the creation of a consumer may take at first. NATS may have placed it on a silent server. */
const CREATION_CHECKS = 3;
/** How many round trips to the meta leader a repeated creation may take, because that leader may be far away. */
const CREATION_ROUND_TRIPS = 3;
/** How long a creation may take on slow disks, as a multiple of a commit. About two were measured. */
const CREATION_COMMITS = 4;
/** How many bytes the server may have in flight to a consumer with flow control. */
export const WINDOW_BYTES = 32 * 2 ** 20;

/** A connection to NATS, with its JetStream API. */
export interface JetStreamConnection {
  readonly nats: NatsConnection;
  readonly jsm: JetStreamManager;
}

/** Identifies a delivered record by its sequence number and the time at which it was stored. */
export interface DeliveredRecord {
  readonly sequence: number;
  readonly storedAt: string;
}

interface Consumer {
  readonly name: string;
  /** The server whose replica it reads. `undefined` outside a cluster. */
  readonly server: string | undefined;
  /** The connection to which it pushes. */
  readonly nats: NatsConnection;
}

/** Options of {@link StreamReader}. */
export interface StreamReaderOptions {
  /** The connection for readers that have caught up. It carries only new records, because owners wait for them. */
  readonly following: JetStreamConnection;
  /** The connection for readers that are catching up, whose backlog would delay other traffic. */
  readonly replaying: JetStreamConnection;
  /** Limits the bytes in flight on the replaying connection. */
  readonly replays: ByteSemaphore;
  /** Whether the NATS user lacks the permission to read the account info. */
  readonly account: { readonly isForbidden: boolean };
  readonly clock: Clock;
  readonly stream: string;
  /** The subject of the owner's records. */
  readonly ownerSubject: string;
  /** The prefix of inboxes. */
  readonly inboxes: string;
  readonly from: number;
  readonly reader: LogReader;
  /** The first record that this process still retains, although the stream may have earlier ones. */
  readonly first: () => number;
  /**
   * The last record that any reader of this process has delivered. Truncations by this process may rely on its
   * existence.
   */
  readonly lastDelivered: { last: DeliveredRecord | undefined };
  /** Called before a record is delivered. */
  readonly beforeDelivery: (sequence: number, subject: Subject, length: number) => void;
  /** Called after records were delivered, and when reading has ended. */
  readonly advanced: () => void;
  readonly stopped: (reader: StreamReader) => void;
  /** How long a commit takes if it is slow on all servers, in milliseconds; otherwise 0. */
  readonly slowCommitMs: () => number;
  /** Called when a consumer is replaced because the replica on this server is behind. */
  readonly lagging: (server: string) => void;
}

/**
 * Reads a stream through a push consumer. The consumer is replaced whenever it may have missed a record: after a gap in
 * its deliveries, after a reconnect, or when its heartbeats stop. It is also replaced if its replica is behind the leader.
 *
 * If servers lose power before they flush, a stream can lose its tail and then reuse the sequence numbers. Continuing
 * from the last known number would then skip acknowledged records. So before a consumer is created, the last delivered
 * record must still exist, identified by the nanosecond at which the stream stored it.
 */
export class StreamReader implements ReadHandle {
  /** The sequence number of the next record to deliver. */
  next: number;
  caughtUp = false;
  /** Whether the consumer's replica had no further record when it sent the last one. */
  isDrained = true;
  private readonly options: StreamReaderOptions;
  private readonly ownConsumers = new Set<Promise<unknown>>();
  private readonly lag = new ReaderLag();
  private attempt = 0;
  private isStopped = false;
  /** The last record that was durable when reading began. */
  private target: number | undefined;
  /** The first record that the leader had when the consumer was created. */
  private firstOfLeader = 0;
  /** The last record that this reader delivered. */
  private last: DeliveredRecord | undefined;
  private subscription: Subscription | undefined;
  private consumer: Consumer | undefined;
  private isInRoundTrip = false;
  private delivered = 0;
  private lastMessageAt = 0;
  /** While a consumer is being created, the calls of `check` until it is abandoned. */
  private checksLeft = Infinity;
  /** The creations that were abandoned in a row. Each allows the next one more time, because NATS may only be slow. */
  private abandoned = 0;
  /** When the last creation began, by `Clock.elapsed`, and how many milliseconds a distant meta leader may need for it. */
  private creation = { beganAt: 0, expectedMs: 0 };
  private retry: Timer | undefined;
  /** Releases this reader's permit of the replay semaphore. */
  private releasePermit: (() => void) | undefined;

  constructor(options: StreamReaderOptions) {
    this.options = options;
    this.next = Math.max(1, options.from);
    void this.open();
  }

  stop(): void {
    if (this.isStopped) return;
    this.isStopped = true;
    this.dropConsumer();
    this.options.stopped(this);
    this.options.advanced();
  }

  /** Replaces the consumer. */
  renew(): void {
    if (this.isStopped) return;
    this.dropConsumer();
    void this.open();
  }

  /** For how long a record that the leader has reported has not been delivered, in milliseconds. */
  behindMs(now: number): number {
    return this.lag.behindMs(this, now);
  }

  /** Replaces the consumer if it has been silent for too long, or stays behind `last`, the leader's last known record. */
  check(now: number, last: number): void {
    const { beganAt } = this.creation;
    // The creation of a consumer is committed too.
    const flushesMs = CREATION_COMMITS * this.options.slowCommitMs();
    const expectedMs = Math.max(this.creation.expectedMs, flushesMs);
    // A short lag costs less than a slow replacement.
    if (this.lag.observe(this, last, now) && this.behindMs(now) > expectedMs) void this.replaceIfLagging();
    if (this.consumer !== undefined && now - this.lastMessageAt > SILENCE_MS + flushesMs) this.renew();
    if (this.consumer !== undefined || this.delivered > 0 || --this.checksLeft > 0) return;
    if (now - beganAt < expectedMs) return;
    this.abandoned++;
    this.renew();
  }

  /** Resolves when the server has been asked to remove all consumers of this reader. */
  async removed(): Promise<void> {
    await Promise.allSettled(this.ownConsumers);
  }

  private async replaceIfLagging(): Promise<void> {
    const { consumer } = this;
    if (consumer?.server === undefined || this.isInRoundTrip) return;
    this.isInRoundTrip = true;
    // A lost connection replaces the consumer anyway.
    const hasReturned = await consumer.nats.flush().then(
      () => true,
      () => false,
    );
    this.isInRoundTrip = false;
    if (!hasReturned || consumer !== this.consumer) return;
    if (!this.lag.roundTripEnded(this, this.options.clock.elapsed())) return;
    this.options.lagging(consumer.server);
    this.renew();
  }

  private dropConsumer(): void {
    this.attempt++;
    this.checksLeft = Infinity;
    this.retry?.cancel();
    this.releasePermit?.();
    this.subscription?.unsubscribe();
    this.subscription = undefined;
    if (this.consumer !== undefined) this.remove(this.consumer.name);
    this.consumer = undefined;
  }

  private remove(consumer: string): void {
    const { following, stream } = this.options;
    // If this fails, the server removes the consumer once it has been inactive for long enough.
    const removal = following.jsm.consumers.delete(stream, consumer).catch(() => {});
    this.ownConsumers.add(removal);
    void removal.finally(() => this.ownConsumers.delete(removal));
  }

  private async open(): Promise<void> {
    const { following, replaying, replays, stream, clock } = this.options;
    const attempt = ++this.attempt;
    const stale = (): boolean => attempt !== this.attempt;
    try {
      const [{ bytes }, metaLeaderMs] = await Promise.all([
        this.waitForStreamLeader(),
        this.waitForMetaLeader(),
      ]);
      if (stale()) return;
      if (!this.caughtUp) {
        // The server starts with a small window and doubles it, so at most half of a stream is ever in flight.
        const releasePermit = await replays.acquire(Math.min(bytes / 2, WINDOW_BYTES));
        if (stale()) return releasePermit();
        this.releasePermit = releasePermit;
      }
      // Take this before fetching the stream state, because other readers advance in the meantime.
      const { last } = this.options.lastDelivered;
      // Look for the record before fetching the first sequence, because other brokers may truncate it in between.
      const missing = last && !(await isStored(following.jsm, stream, last)) ? last : undefined;
      const { state } = await following.jsm.streams.info(stream);
      if (stale()) return;
      if (missing && missing.sequence >= state.first_seq)
        return this.fail(this.lostRecordError(missing, state));
      if (this.last && state.first_seq > this.last.sequence + 1)
        return this.fail(this.truncatedError(state.first_seq));
      // If the stream has lost its tail since reading began, the original target would never be reached.
      this.target = Math.min(this.target ?? Infinity, state.last_seq);
      this.firstOfLeader = state.first_seq;
      // After its first record, a reader must continue without a gap, to detect truncations by other brokers.
      if (!this.last) this.next = Math.max(this.next, state.first_seq, this.options.first());
      this.notifyIfCaughtUp();
      if (stale()) return;
      const { nats, jsm } = this.caughtUp ? following : replaying;
      const inbox = createInbox(this.options.inboxes);
      this.delivered = 0;
      this.isDrained = true;
      this.subscription = nats.subscribe(inbox, {
        callback: (error, message) => {
          if (stale()) return;
          if (error) this.retryOrFail(error);
          else this.onMessage(nats, message);
        },
      });
      this.checksLeft = CREATION_CHECKS + Math.floor(2 ** (this.abandoned - 2));
      // The first attempt may have waited for an election.
      const expectedMs = this.abandoned > 0 ? CREATION_ROUND_TRIPS * metaLeaderMs : 0;
      this.creation = { beganAt: clock.elapsed(), expectedMs };
      const { name, cluster } = await jsm.consumers.add(stream, pushConsumer(inbox, this.next));
      if (stale()) return this.remove(name);
      this.consumer = { name, server: cluster?.leader, nats };
      this.abandoned = 0;
      this.lastMessageAt = clock.elapsed();
    } catch (error) {
      if (!stale()) this.retryOrFail(error);
    }
  }

  /**
   * Resolves when the stream has a leader. Only this request is {@link hedged}: other responses carry a whole record.
   */
  private async waitForStreamLeader(): Promise<StreamState> {
    const { following, stream, clock } = this.options;
    return (await hedged(clock, () => following.jsm.streams.info(stream))).state;
  }

  /**
   * Resolves when the cluster has a meta leader, which creates consumers. Creating a consumer can't be {@link hedged},
   * but the account info request goes to the same leader. A user without that permission skips the check.
   *
   * @returns the wait, in milliseconds
   */
  private async waitForMetaLeader(): Promise<number> {
    const { following, clock, account } = this.options;
    if (account.isForbidden) return 0;
    const began = clock.elapsed();
    await hedged(clock, () => following.jsm.getAccountInfo()).catch((error: unknown) => {
      if (fromNatsError(error, 'reading the account info').code !== 'permission') throw error;
    });
    return clock.elapsed() - began;
  }

  /** Ends the reading if a retry is pointless, otherwise tries again later. */
  private retryOrFail(cause: unknown): void {
    const { stream, clock } = this.options;
    if (apiCode(cause) === API.noStream) {
      return this.fail(
        new HubError(
          'corrupt',
          `the stream ${stream} has been deleted; restore it from a backup, or choose another nats.streamPrefix`,
        ),
      );
    }
    const error = fromNatsError(cause, `reading the stream ${stream}`);
    if (error.code === 'permission') return this.fail(error);
    this.dropConsumer();
    this.retry = clock.after(RETRY_MS, () => {
      if (!this.isStopped) void this.open();
    });
  }

  /** The error for a delivered record that is neither stored nor truncated. */
  private lostRecordError(last: DeliveredRecord, state: StreamState): HubError {
    return new HubError(
      'corrupt',
      `the stream ${this.options.stream} has lost acknowledged records: it ends at ${state.last_seq}, and record ` +
        `${last.sequence} is not the one that was read before; restart the broker, so that it recovers what is ` +
        'left (see nats.sync to prevent such losses)',
    );
  }

  private onMessage(nats: NatsConnection, message: Msg): void {
    const { ownerSubject, clock, reader } = this.options;
    this.lastMessageAt = clock.elapsed();
    const { caughtUp } = this;
    const pushed = pushMetadataOf(message);
    if (pushed === undefined) {
      const delivered = handleControl(nats, message);
      // The consumer is idle. If not everything has arrived, the rest must have been truncated in the meantime.
      if (delivered !== undefined && (delivered !== this.delivered || !this.caughtUp)) this.renew();
      return;
    }
    const { sequence, storedAt } = pushed;
    if (pushed.delivered !== this.delivered + 1) return this.renew();
    this.delivered++;
    this.isDrained = pushed.isLast;
    if (this.last && sequence > this.last.sequence + 1) return this.fail(this.truncatedError(sequence));
    // Either a truncation came in between, or the consumer is on a replica that lacks the first records.
    if (!this.last && this.next === this.firstOfLeader && sequence > this.next)
      return this.retryOrFail(this.truncatedError(sequence));
    const isNext = sequence >= this.next;
    if (isNext) this.next = sequence + 1;
    // Truncated records may be skipped only before the first delivery. Later, skipping would leave a gap.
    if (isNext && (this.last !== undefined || sequence >= this.options.first())) {
      this.last = { sequence, storedAt };
      const { lastDelivered } = this.options;
      if (sequence > (lastDelivered.last?.sequence ?? 0)) lastDelivered.last = this.last;
      const subject = message.subject === ownerSubject ? 'owner' : 'tasks';
      // Copy, because the original is a slice of a socket buffer, and would keep all of it in memory.
      const bytes = Buffer.from(message.data);
      this.options.beforeDelivery(sequence, subject, bytes.length);
      reader.onRecord(sequence, subject, bytes);
    }
    if (this.isStopped) return;
    this.notifyIfCaughtUp();
    this.options.advanced();
    // From now on, read through the connection for readers that have caught up.
    if (this.caughtUp && !caughtUp) this.renew();
  }

  private notifyIfCaughtUp(): void {
    if (this.caughtUp || this.target === undefined) return;
    if (this.next <= this.target) return;
    this.caughtUp = true;
    this.releasePermit?.();
    this.options.reader.caughtUp();
  }

  /**
   * The error for records that were truncated before they were read. The reader has missed the transitions in them, so
   * it must start from scratch.
   */
  private truncatedError(sequence: number): HubError {
    return new HubError(
      'aborted',
      `the stream ${this.options.stream} was truncated up to ${sequence}, past what was read; ` +
        'reading restarts from the beginning',
    );
  }

  private fail(error: HubError): void {
    if (this.isStopped) return;
    this.stop();
    this.options.reader.failed(error);
  }
}

/** Whether the stream still has exactly that record, rather than another one in its place. */
export async function isStored(
  jsm: JetStreamManager,
  stream: string,
  { sequence, storedAt }: DeliveredRecord,
): Promise<boolean> {
  const message = await findMessage(jsm, stream, { seq: sequence });
  return message !== undefined && nanosecondsOf(message) === storedAt;
}

/** Nanoseconds since the epoch. Go omits trailing zeros of a fraction. */
function nanosecondsOf({ time, timestamp }: StoredMsg): string {
  const fraction = timestamp.replace('Z', '').split('.')[1] ?? '';
  return `${Math.floor(time.getTime() / 1000)}${fraction.padEnd(9, '0')}`;
}
