import type { StreamInfo } from 'nats';
import type { Pool } from '../../core/placement/pools.ts';
import { formatTags, placementOf, sameTags } from '../../core/placement/residency.ts';
import type { NatsAccess } from '../../nats/connection.ts';
import { findStream } from '../../nats/requests.ts';
import { checkMove } from '../../nats/versions.ts';
import { BlobLayout } from './blobs/layout.ts';
import { provisionBlobStream } from './blobs/provision.ts';
import { isMoving, requireCluster, retag, tagsOf } from './placement.ts';
import type { StreamsPlan } from './provision.ts';
import { streamName } from './provision.ts';
import type { JetStreamConnection } from './reader.ts';

/** Keeps the streams of pools on the servers that have their tags. Methods reject with a `HubError`. */
export class PoolStreams {
  readonly #link: JetStreamConnection;
  readonly #options: StreamsPlan & NatsAccess;
  readonly #reachableShard: number;

  /** @param reachableShard a shard whose stream has answered */
  constructor(link: JetStreamConnection, options: StreamsPlan & NatsAccess, reachableShard = 0) {
    this.#reachableShard = reachableShard;
    this.#link = link;
    this.#options = options;
  }

  /** Rejects with `precondition` if this NATS would ignore the pool's tags. */
  async checkSupport(pool: Pick<Pool, 'name' | 'residency'>): Promise<void> {
    const stream = await findStream(this.#link.jsm, streamName(this.#options.prefix, this.#reachableShard));
    if (stream) requireCluster(stream, placementOf(pool));
  }

  /**
   * Has NATS accept new tags for a pool, before any shard depends on them. NATS does not tell clients the tags of its servers,
   * so this creates or moves the pool's stream of blobs.
   */
  async claimTags(pool: Pool): Promise<void> {
    const { jsm } = this.#link;
    const existing = await this.#streamsOf(pool);
    await this.#checkMove(pool, existing);
    const blobs = existing.find(({ config }) => config.name === this.#blobsOf(pool));
    if (blobs) await retag(jsm, blobs, placementOf(pool));
    else await provisionBlobStream(jsm, this.#options, pool);
  }

  /** Gives all streams of the pool its tags. Resolves with whether they had them, and NATS has finished their moves. */
  async place(pool: Pool): Promise<boolean> {
    const placement = placementOf(pool);
    const existing = await this.#streamsOf(pool);
    await this.#checkMove(pool, existing);
    const unsettled = existing.filter((info) => isMoving(info) || !sameTags(tagsOf(info), placement.tags));
    for (const info of unsettled) if (!isMoving(info)) await retag(this.#link.jsm, info, placement);
    return unsettled.length === 0;
  }

  async #checkMove(pool: Pool, streams: readonly StreamInfo[]): Promise<void> {
    const { tags } = placementOf(pool);
    const moving = streams.filter((info) => !sameTags(tagsOf(info), tags));
    if (tags.length === 0 || moving.length === 0) return;
    await checkMove(
      this.#options,
      this.#link.nats,
      Math.min(...moving.map(({ config }) => config.num_replicas)),
      `moving the streams of the pool ${pool.name} to the servers with the tags ${formatTags(tags)}`,
    );
  }

  async #streamsOf(pool: Pool): Promise<StreamInfo[]> {
    const shards = Array.from({ length: pool.shards }, (_, at) =>
      streamName(this.#options.prefix, pool.first + at),
    );
    const found: (StreamInfo | undefined)[] = [];
    for (const name of [...shards, this.#blobsOf(pool)]) found.push(await findStream(this.#link.jsm, name));
    return found.filter((info) => info !== undefined);
  }

  #blobsOf({ name }: Pool): string {
    return new BlobLayout(this.#options.prefix, name).stream;
  }
}
