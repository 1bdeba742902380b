import type { JetStreamManager, StreamConfig, StreamInfo } from 'nats';
import { API, apiCode, fromNatsError } from '../../nats/errors.ts';
import { findStream } from '../../nats/requests.ts';
import { HubError } from '../../std/errors.ts';

/** A cluster has one bucket for membership and placement, and one for the cards of the registry. */
export type BucketKind = 'cluster' | 'cards';

/** Configuration of a cluster's bucket. */
export interface BucketPlan {
  /** Prefix of its name, so that several clusters can share one NATS. */
  readonly prefix: string;
  /** Default: `cluster`. */
  readonly bucket?: BucketKind;
  readonly replicas: number;
  readonly storage: 'file' | 'memory';
  /** The maximum size of a shard's stream in bytes; 0 leaves it to NATS. */
  readonly maxBytesPerShard: number;
}

/**
 * The maximum size of the cluster's bucket, far more than its documents need. Some accounts require a limit on every
 * stream. The bucket has one only if the shards do.
 */
const MAX_BYTES = 16 * 2 ** 20;

/** Twice what the registry accepts, which leaves room for tombstones and concurrent writes. */
const MAX_CARDS_BYTES = 32 * 2 ** 20;

const FORMAT = 'agenthub.format';

/** The stream behind a bucket. That of the cluster is named as NATS names those of key-value buckets. */
export function bucketStream(prefix: string, bucket: BucketKind = 'cluster'): string {
  return bucket === 'cluster' ? `KV_${prefix}-cluster` : `${prefix}-cards`;
}

/** Prefix of the subjects of its keys. Those of cards are among the subjects that every broker may already publish to. */
export function bucketSubjects(prefix: string, bucket: BucketKind = 'cluster'): string {
  return bucket === 'cluster' ? `$KV.${prefix}-cluster.` : `${prefix}.b.cards.`;
}

/**
 * Opens or creates a bucket, and adds replicas if it has fewer than planned. Reads are
 * served by its leader.
 *
 * @param now Unix milliseconds. Revisions of a new bucket begin at the current time in seconds, and so above those of a
 * deleted one: epochs are made of revisions, and must never decrease.
 * @throws HubError `precondition` if the bucket has an unknown format, and the errors of {@link fromNatsError}.
 */
export async function openBucket(jsm: JetStreamManager, plan: BucketPlan, now: number): Promise<void> {
  const name = bucketStream(plan.prefix, plan.bucket);
  const { config } = (await findStream(jsm, name)) ?? (await createBucket(jsm, plan, now));
  if (config.metadata?.[FORMAT] !== '1') {
    throw new HubError(
      'precondition',
      `the bucket ${plan.prefix}-${plan.bucket ?? 'cluster'} on NATS was not created by this version of AgentHub; choose another ` +
        'nats.streamPrefix',
      { field: 'nats.streamPrefix' },
    );
  }
  if (config.num_replicas >= plan.replicas) return;
  try {
    await jsm.streams.update(name, { ...config, num_replicas: plan.replicas });
  } catch (error) {
    throw fromNatsError(error, `upgrading the stream ${name}`);
  }
}

function maxBytesOf({ bucket, maxBytesPerShard }: BucketPlan): number {
  if (bucket === 'cards') return MAX_CARDS_BYTES;
  return maxBytesPerShard > 0 ? Math.min(maxBytesPerShard, MAX_BYTES) : -1;
}

async function createBucket(jsm: JetStreamManager, plan: BucketPlan, now: number): Promise<StreamInfo> {
  const name = bucketStream(plan.prefix, plan.bucket);
  try {
    return await jsm.streams.add({
      name,
      subjects: [`${bucketSubjects(plan.prefix, plan.bucket)}>`],
      storage: plan.storage as StreamConfig['storage'],
      retention: 'limits' as StreamConfig['retention'],
      discard: 'new' as StreamConfig['discard'],
      num_replicas: plan.replicas,
      max_msgs_per_subject: 1,
      max_age: 0,
      max_msgs: -1,
      max_bytes: maxBytesOf(plan),
      max_msg_size: -1,
      allow_rollup_hdrs: true,
      deny_delete: true,
      allow_direct: false,
      first_seq: Math.floor(now / 1000),
      metadata: { [FORMAT]: '1' },
    });
  } catch (error) {
    if (apiCode(error) === API.taken) {
      const created = await findStream(jsm, name);
      if (created) return created;
      // Until the servers have agreed on a new stream, its name is taken, but the stream can't be found.
      throw new HubError('unavailable', `another broker is creating the stream ${name}; try again`, {
        retryAfterMs: 1000,
      });
    }
    throw fromNatsError(error, `creating the stream ${name}`);
  }
}
