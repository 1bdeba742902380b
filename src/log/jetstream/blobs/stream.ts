import type { MsgHdrs, StreamInfo } from 'nats';
import { headers } from 'nats';
import type { Pool } from '../../../core/placement/pools.ts';
import { API, apiCode, fromNatsError } from '../../../nats/errors.ts';
import { sleep } from '../../../std/clock.ts';
import { HubError } from '../../../std/errors.ts';
import type { Logger } from '../../../std/logger.ts';
import { logClosedError } from '../../append-errors.ts';
import type { BlobGroup, BlobId, BlobInfo } from '../../blob-store.ts';
import { ByteSemaphore } from '../../byte-semaphore.ts';
import type { StreamsPlan } from '../provision.ts';
import type { JetStreamConnection } from '../reader.ts';
import { DirectReads } from './direct-reads.ts';
import type { SubjectCounts } from './layout.ts';
import { BlobLayout, CHUNK_BYTES } from './layout.ts';
import { provisionBlobStream } from './provision.ts';

/**
 * The bytes in flight in each direction. Together with replays, reads stay below the 64 MiB of `max_pending`. Appends
 * and heartbeats use other connections, but share the routes between servers with these bytes.
 */
const IN_FLIGHT_BYTES = 16 * CHUNK_BYTES;
/** Milliseconds until a request counts as lost. Servers drop requests during an election. */
const REQUEST_MS = 3000;
/** How long a request is retried, in milliseconds: longer than an election, and shorter than the duplicate window. */
const RETRY_LIMIT_MS = 20_000;
const RETRY_MS = 200;

/** What a leader of the stream holds. */
interface Contents {
  readonly lastSequence: number;
  readonly counts: SubjectCounts;
}

/** Requests to a stream of blobs, with flow control and retries. They reject with a `HubError`. */
export class BlobStream {
  readonly layout: BlobLayout;
  readonly #link: JetStreamConnection;
  readonly #plan: StreamsPlan;
  readonly #pool: (() => Pool) | undefined;
  readonly #direct: DirectReads;
  readonly #reads = new ByteSemaphore(IN_FLIGHT_BYTES);
  readonly #writes = new ByteSemaphore(IN_FLIGHT_BYTES);
  #provisioned: Promise<void> | undefined;

  /** @param pool returns the pool whose own stream this is, with its current tags. Default: the shared stream. */
  constructor(link: JetStreamConnection, plan: StreamsPlan, logger: Logger, pool?: () => Pool) {
    this.layout = new BlobLayout(plan.prefix, pool?.().name);
    this.#pool = pool;
    this.#direct = new DirectReads({
      nats: link.nats,
      stream: this.layout.stream,
      clock: plan.clock,
      logger,
    });
    this.#link = link;
    this.#plan = plan;
  }

  /** Stores a message, once for each `id`, and returns its sequence number. Creates the stream if necessary. */
  publish(subject: string, bytes: Uint8Array, id?: string): Promise<number> {
    const head = headers();
    if (id !== undefined) head.set('Nats-Msg-Id', id);
    return this.#retry('writing to', this.#writes, async () => {
      try {
        await (this.#provisioned ??= provisionBlobStream(this.#link.jsm, this.#plan, this.#pool?.()));
        const { seq } = await this.#request<{ seq: number }>(subject, bytes, head);
        // Success with sequence 0 proves no commit.
        if (seq > 0) return seq;
        throw this.#noLeader();
      } catch (error) {
        this.#provisioned = undefined;
        throw error;
      }
    });
  }

  /**
   * The message with that subject and sequence number, or the last one with that subject. `undefined` proves nothing:
   * a former leader or a stopping server also finds no message.
   */
  get(subject: string, seq?: number): Promise<Buffer | undefined> {
    return this.#retry('reading from', this.#reads, async () => {
      const direct = seq === undefined ? undefined : await this.#direct.get(subject, seq);
      return direct ?? this.#askLeader(subject, seq);
    });
  }

  /** Like {@link get}, but never from a replica, which may still have a deleted message. */
  getFromLeader(subject: string, seq: number): Promise<Buffer | undefined> {
    return this.#retry('reading from', this.#reads, () => this.#askLeader(subject, seq));
  }

  /** Counts the messages that match the filter, on a leader that has stored at least the sequence number `since`. */
  counts(filter: string, since = 0): Promise<SubjectCounts> {
    return this.#retry('listing', this.#reads, async () => {
      const { counts, lastSequence } = await this.#contents(filter);
      if (lastSequence < since) throw this.#noLeader();
      return counts;
    });
  }

  /** Like {@link counts}, and includes every message that was acknowledged before this call. */
  async currentCounts(filter: string): Promise<SubjectCounts> {
    if (this.#plan.replicas === 1) return this.counts(filter);
    // Only a write proves that a leader has a quorum, and has applied the writes of its predecessors.
    const barrier = await this.publish(this.layout.probe, new Uint8Array()).catch((error: unknown) => {
      throw new HubError('unavailable', fromNatsError(error, 'writing').message, { retryAfterMs: 1000 });
    });
    await this.purge(this.layout.probe);
    return this.counts(filter, barrier);
  }

  /** The blobs of a group. */
  async list(group: BlobGroup): Promise<BlobInfo[]> {
    return this.layout.blobsOf(await this.counts(this.layout.group(group)));
  }

  /** Whether a current leader has the manifest of the blob. */
  async hasCommitted(blob: BlobId): Promise<boolean> {
    return this.layout.blobsOf(await this.currentCounts(this.layout.blob(blob)))[0]?.isCommitted === true;
  }

  /** Whether the stream exists. A stream that this user may not look up is not one of this cluster. */
  async exists(): Promise<boolean> {
    try {
      return (await this.#retry('looking up', this.#reads, () => this.#api('INFO', {}))) !== undefined;
    } catch (error) {
      if (fromNatsError(error, 'looking up').code === 'permission') return false;
      throw error;
    }
  }

  /** Removes the messages that match the filter. */
  async purge(filter: string): Promise<void> {
    await this.#retry('deleting from', this.#writes, () => this.#api('PURGE', { filter }));
  }

  /** Removes a message with NATS's secure delete, if it exists. */
  async overwrite(subject: string, seq: number): Promise<void> {
    await this.#retry('overwriting in', this.#writes, async () => {
      // The sequence number may belong to another blob, and an earlier attempt may have succeeded.
      if (await this.#askLeader(subject, seq)) await this.#api('MSG.DELETE', { seq });
    });
  }

  async #askLeader(subject: string, seq: number | undefined): Promise<Buffer | undefined> {
    const query = seq === undefined ? { last_by_subj: subject } : { seq };
    const found = await this.#api<{ message: { subject: string; data?: string } }>('MSG.GET', query);
    // A stream reuses the sequence numbers that it has lost in a power failure.
    if (!found || (seq !== undefined && found.message.subject !== subject)) return undefined;
    return Buffer.from(found.message.data ?? '', 'base64');
  }

  async #contents(filter: string): Promise<Contents> {
    const counts: Record<string, number> = {};
    for (let offset = 0; ;) {
      const page = await this.#api<StreamInfo>('INFO', { subjects_filter: filter, offset });
      if (!page) return { lastSequence: 0, counts };
      // Followers respond if there is no leader.
      if (page.config.num_replicas > 1 && !page.cluster?.leader) throw this.#noLeader();
      const { subjects = {}, last_seq: lastSequence } = page.state;
      const { length } = Object.keys(subjects);
      Object.assign(counts, subjects);
      offset += length;
      if (length === 0 || offset >= page.total) return { lastSequence, counts };
    }
  }

  /** Returns `undefined` if the stream or the message is not found. */
  async #api<T>(call: string, body: object): Promise<T | undefined> {
    try {
      return await this.#request<T>(`$JS.API.STREAM.${call}.${this.layout.stream}`, JSON.stringify(body));
    } catch (error) {
      if (apiCode(error) === API.noStream || apiCode(error) === API.noMessage) return undefined;
      throw error;
    }
  }

  async #request<T>(subject: string, body: Uint8Array | string, head?: MsgHdrs): Promise<T> {
    const options = { timeout: REQUEST_MS, ...(head && { headers: head }) };
    const response = (await this.#link.nats.request(subject, body, options)).json<T & { error?: object }>();
    if (response.error) throw Object.assign(new Error('refused'), { api_error: response.error });
    return response;
  }

  /** Every request takes the room of a chunk, so that requests run in order. */
  async #retry<T>(action: string, window: ByteSemaphore, attempt: () => Promise<T>): Promise<T> {
    const { clock } = this.#plan;
    const deadline = clock.elapsed() + RETRY_LIMIT_MS;
    const release = await window.acquire(CHUNK_BYTES);
    try {
      for (;;) {
        try {
          return await attempt();
        } catch (error) {
          if (this.#link.nats.isClosed()) throw logClosedError();
          const fault = this.#faultOf(error, action);
          if (fault.code !== 'unavailable' || clock.elapsed() >= deadline) throw fault;
          await sleep(clock, RETRY_MS);
        }
      }
    } finally {
      release();
    }
  }

  #faultOf(error: unknown, action: string): HubError {
    const isNoResponders = (error as { code?: unknown }).code === '503' && apiCode(error) === 0;
    return isNoResponders
      ? this.#noLeader()
      : fromNatsError(error, `${action} the stream ${this.layout.stream}`);
  }

  #noLeader(): HubError {
    const message = `the stream ${this.layout.stream} has no current leader; try again`;
    return new HubError('unavailable', message, { retryAfterMs: 500 });
  }
}
