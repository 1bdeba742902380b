import type { JetStreamManager, MsgHdrs, NatsConnection } from 'nats';
import { createInbox, headers } from 'nats';
import type { Pools } from '../../core/placement/pools.ts';
import type { NatsAccess } from '../../nats/connection.ts';
import { connectNats, inboxOf, watchConnection } from '../../nats/connection.ts';
import { API, apiCode, fromNatsError, fromOpenError } from '../../nats/errors.ts';
import { findMessage } from '../../nats/requests.ts';
import { pushConsumer } from '../../nats/push-consumer.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { readPools } from '../../wire/documents/cluster-documents.ts';
import type { BusSubscription } from '../bus.ts';
import { POOLS } from '../metadata-cache.ts';
import type { BucketPlan } from './bucket.ts';
import { bucketStream, bucketSubjects, openBucket } from './bucket.ts';
import { NatsWatch } from './watch.ts';
import type { Store, StoredDocument } from '../store.ts';

/** Options of {@link NatsStore.open}. */
export interface NatsStoreOptions extends BucketPlan, NatsAccess {
  readonly clock: Clock;
  /** Name of the connection in NATS. */
  readonly name: string;
}

/** Timeout of requests, in milliseconds. */
const REQUEST_TIMEOUT_MS = 2000;
/** Timeout while opening, in milliseconds. Servers that have just started, and buckets with replicas, take longer. */
const OPEN_MS = 5000;
/** Interval of checks for silent watches, in milliseconds. */
const CHECK_INTERVAL_MS = 500;
/** How often the watches are renewed, in milliseconds. Only a new watch purges tombstones. */
const PURGE_INTERVAL_MS = 3_600_000;
/** Attempts for a write that NATS could not check because another one was in progress. */
const UNDECIDED_TRIES = 20;
/** Pause between these attempts, in milliseconds. */
const UNDECIDED_MS = 5;

/** Header of messages that mark a key as removed, as in the key-value store of NATS. */
const OPERATION = 'KV-Operation';

/** Documents in a key-value bucket of NATS, over a connection of its own. */
export class NatsStore implements Store {
  private readonly options: NatsStoreOptions;
  private readonly nats: NatsConnection;
  private readonly jsm: JetStreamManager;
  private readonly stream: string;
  private readonly subjects: string;
  private readonly watches = new Set<NatsWatch>();
  private timer: Timer | undefined;
  private purgedAt: number;

  /**
   * Connects, and opens or creates the bucket.
   *
   * @throws HubError `unavailable`, `unauthenticated`, `permission`, `precondition` (no JetStream, too few
   * servers, or a bucket with an unknown format), `exhausted`.
   */
  static async open(options: NatsStoreOptions): Promise<NatsStore> {
    const { bucket = 'cluster' } = options;
    const nats = await connectNats(options, `${options.name} (${bucket})`, 'documents');
    try {
      const jsm = await nats.jetstreamManager({ checkAPI: false, timeout: OPEN_MS });
      await openBucket(jsm, options, options.clock.now());
      await probeWatch(jsm, options);
      return new NatsStore(
        options,
        nats,
        await nats.jetstreamManager({ checkAPI: false, timeout: REQUEST_TIMEOUT_MS }),
      );
    } catch (error) {
      const fault = fromOpenError(
        error,
        `opening the documents of the ${bucket === 'cards' ? 'registry' : bucket}`,
        nats.info,
      );
      await nats.close();
      throw fault;
    }
  }

  private constructor(options: NatsStoreOptions, nats: NatsConnection, jsm: JetStreamManager) {
    this.options = options;
    this.nats = nats;
    this.jsm = jsm;
    this.purgedAt = options.clock.elapsed();
    this.stream = bucketStream(options.prefix, options.bucket);
    this.subjects = bucketSubjects(options.prefix, options.bucket);
    void watchConnection(nats, {
      restored: () => {
        for (const watch of this.watches) watch.renew();
      },
      denied: (subject) => {
        options.logger.error(
          { subject },
          `NATS forbids publishing to ${subject}; grant that permission to the broker's user`,
        );
      },
    });
    this.scheduleCheck();
  }

  get(key: string, done: Parameters<Store['get']>[1]): void {
    lastMessage(this.jsm, this.options, key).then(
      (last) => done(undefined, last && !last.removed ? last : undefined),
      (error: unknown) => done(fault(error, `reading ${key}`), undefined),
    );
  }

  put(key: string, value: string, revision: number, done: Parameters<Store['put']>[3]): void {
    this.write(key, value, revision).then(
      (written) => done(undefined, written),
      (error: unknown) => done(fault(error, `writing ${key}`), 0),
    );
  }

  remove(key: string, revision: number, done: Parameters<Store['remove']>[2]): void {
    const head = headers();
    head.set(OPERATION, 'DEL');
    this.publish(key, '', revision, head).then(
      () => done(undefined),
      (error: unknown) => done(fault(error, `removing ${key}`)),
    );
  }

  watch(
    changed: (key: string, stored: StoredDocument | undefined) => void,
    ready: () => void,
  ): BusSubscription {
    const { clock, logger } = this.options;
    const { nats, jsm, stream, subjects } = this;
    const watch: NatsWatch = new NatsWatch({
      nats,
      jsm,
      clock,
      logger,
      stream,
      subjects,
      inboxes: inboxOf(this.options.prefix),
      changed,
      ready,
      // No version check: a running cluster must get its deleted bucket back.
      recreate: () => openBucket(jsm, this.options, clock.now()),
      stopped: () => this.watches.delete(watch),
    });
    this.watches.add(watch);
    return watch;
  }

  /** Ends all watches, and closes the connection. */
  async close(): Promise<void> {
    this.timer?.cancel();
    for (const watch of [...this.watches]) watch.stop();
    await this.nats.close();
  }

  private async write(key: string, value: string, revision: number): Promise<number> {
    if (revision > 0) return this.publish(key, value, revision);
    // A removed key still has a last message: its tombstone.
    const last = await lastMessage(this.jsm, this.options, key);
    if (last && !last.removed)
      throw new HubError('conflict', `${key} exists, with revision ${last.revision}`);
    return this.publish(key, value, last?.revision ?? 0);
  }

  private async publish(key: string, value: string, revision: number, head?: MsgHdrs): Promise<number> {
    head ??= headers();
    head.set('Nats-Expected-Last-Subject-Sequence', String(revision));
    for (let tries = 1; ; tries++) {
      const response = await this.nats.request(this.subjects + key, Buffer.from(value), {
        headers: head,
        timeout: REQUEST_TIMEOUT_MS,
      });
      const { seq = 0, error } = response.json<{ seq?: number; error?: { err_code?: number } }>();
      if (error === undefined) {
        if (seq > 0) return seq;
        // No resend: if this write is committed meanwhile, its copy would be reported as a conflict.
        throw new HubError('unavailable', `NATS has not committed the write of ${key} yet; read it again`, {
          retryAfterMs: 500,
        });
      }
      if (error.err_code !== API.conditionalInFlight || tries === UNDECIDED_TRIES) {
        throw Object.assign(new Error('refused'), { api_error: error });
      }
      await sleep(this.options.clock, UNDECIDED_MS);
    }
  }

  private scheduleCheck(): void {
    this.timer = this.options.clock.after(CHECK_INTERVAL_MS, () => {
      const now = this.options.clock.elapsed();
      for (const watch of this.watches) watch.check(now);
      this.purgeIfDue();
      this.scheduleCheck();
    });
  }

  /** Clients can delete cards and start erasures without end, and the tombstones of both would fill a stream. */
  private purgeIfDue(): void {
    const { clock } = this.options;
    if (clock.elapsed() - this.purgedAt < PURGE_INTERVAL_MS) return;
    this.purgedAt = clock.elapsed();
    for (const watch of this.watches) watch.renew();
  }
}

/** The pools that a cluster has registered, without joining it. Rejects with a `HubError`. */
export async function findPools(access: NatsAccess): Promise<Pools> {
  const nats = await connectNats(access, 'agenthub', 'documents');
  try {
    return await storedPools(await nats.jetstreamManager({ checkAPI: false }), access.prefix);
  } catch (error) {
    if (apiCode(error) === API.noStream) return [];
    throw fromNatsError(error, 'reading the list of pools');
  } finally {
    await nats.close();
  }
}

async function storedPools(jsm: JetStreamManager, prefix: string): Promise<Pools> {
  const stored = await lastMessage(jsm, { prefix }, POOLS);
  try {
    return stored ? readPools(stored.value) : [];
  } catch {
    // A removed or unreadable list must not stop the broker here: `MetadataCache` handles it.
    return [];
  }
}

/** The last message of a key, from the leader. */
async function lastMessage(
  jsm: JetStreamManager,
  { prefix, bucket }: Pick<BucketPlan, 'prefix' | 'bucket'>,
  key: string,
): Promise<(StoredDocument & { readonly removed: boolean }) | undefined> {
  const subject = bucketSubjects(prefix, bucket) + key;
  const message = await findMessage(jsm, bucketStream(prefix, bucket), { last_by_subj: subject });
  return (
    message && { value: message.string(), revision: message.seq, removed: message.header.has(OPERATION) }
  );
}

/** Checks that this user may watch the bucket, because a watch would retry forever. @throws HubError `permission` */
async function probeWatch(jsm: JetStreamManager, { prefix, bucket }: BucketPlan): Promise<void> {
  const stream = bucketStream(prefix, bucket);
  try {
    const { name } = await jsm.consumers.add(stream, pushConsumer(createInbox(inboxOf(prefix))));
    await jsm.consumers.delete(stream, name);
  } catch (error) {
    const refused = fromNatsError(error, `watching the stream ${stream}`);
    if (refused.code === 'permission') throw refused;
  }
}

function fault(error: unknown, action: string): HubError {
  const number = apiCode(error);
  if (number === API.wrongLastSequence) {
    return new HubError('conflict', `${action}: it was changed concurrently; read it again`, {
      cause: error,
    });
  }
  if ((error as { code?: unknown }).code === '503' || number === API.conditionalInFlight) {
    return new HubError('unavailable', `${action}: the bucket has no leader at present; try again`, {
      retryAfterMs: 500,
      cause: error,
    });
  }
  return fromNatsError(error, action);
}
