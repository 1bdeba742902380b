import type { JetStreamManager, StreamConfig, StreamInfo } from 'nats';
import { nanos } from 'nats';
import type { Pool } from '../../core/placement/pools.ts';
import { DEFAULT_POOL } from '../../core/placement/pools.ts';
import type { StreamPlacement } from '../../core/placement/residency.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { API, apiCode } from '../../nats/errors.ts';
import { findStream } from '../../nats/requests.ts';
import type { LossPolicy } from './integrity/refusal.ts';
import { damageId, refuseInheritedRecords, refuseUnlessAccepted } from './integrity/refusal.ts';
import { fromPlacementError, placementConfig, tagsOf } from './placement.ts';

/** The desired configuration of a log's streams. */
export interface StreamsPlan extends LossPolicy {
  /** The prefix of all stream and subject names, which lets several logs share a NATS server. */
  readonly prefix: string;
  readonly shards: number;
  /** The pool that the shards belong to. Default: the default pool. */
  readonly pool?: Pool;
  /** New streams are created on servers with these tags. Existing ones are left to `PoolStreams`. */
  readonly tags?: readonly string[] | undefined;
  readonly replicas: number;
  readonly storage: 'file' | 'memory';
  /** The maximum size of a stream in bytes; 0 leaves it to the limits of the account and the servers. */
  readonly maxBytesPerShard: number;
  /** The id for a new log. An existing log keeps its own. */
  readonly generation: string;
  readonly clock: Clock;
}

/** Appends with the same id are stored only once within this time, in milliseconds. */
export const DUPLICATE_WINDOW_MS = 30_000;
/**
 * A per-subject message limit that is never reached. With any such limit, and no byte limit, NATS stores a stream in
 * blocks of 4 MB instead of 8. A truncation rewrites up to half a block, and appends wait for that.
 */
export const MAX_MSGS_PER_SUBJECT = Number.MAX_SAFE_INTEGER;
/** The fraction of its limit by which a full stream is extended at a time. */
const EXTENSION_FRACTION = 0.25;
/** How many streams are looked up or created at a time. */
const CONCURRENCY = 16;
/** Milliseconds between lookups of a stream that another broker is creating, and the maximum number of lookups. */
const LOOKUP_INTERVAL_MS = 100;
const MAX_LOOKUPS = 100;
/** How often a stream of a complete log is looked up before it counts as lost. */
const LOOKUPS_BEFORE_LOSS = 10;

/** Metadata of every stream that must match, because the meaning of its records depends on it. */
const FORMAT = { 'agenthub.format': '1', 'agenthub.hash': 'fnv1a-32' } as const;
const SHARDS = 'agenthub.shards';
const GENERATION = 'agenthub.generation';
const POOL = 'agenthub.pool';
/** Metadata of a stream that has been extended: its original limit. */
const LIMIT = 'agenthub.limit';

export function streamName(prefix: string, shard: number): string {
  return `${prefix}-${shard}`;
}

/** The subject to which any broker appends tasks. */
export function tasksSubject(prefix: string, shard: number): string {
  return `${prefix}.q.${shard}`;
}

/** The subject to which the owner of the shard appends its records. */
export function ownerSubject(prefix: string, shard: number): string {
  return `${prefix}.o.${shard}`;
}

/**
 * Finds or creates one stream per shard. Existing streams are upgraded if the plan has stronger settings, but never
 * downgraded. The first stream is created last, so if it exists, all others must exist, too.
 *
 * @param beforeChange is called before any change, if streams are missing or have too few replicas
 * @throws HubError `precondition` if the streams were created with another shard count or by another version, have
 * stronger settings than planned, or are incomplete. For errors of NATS, see {@link fromPlacementError}.
 */
export async function openStreams(
  jsm: JetStreamManager,
  plan: StreamsPlan,
  beforeChange?: () => Promise<void>,
): Promise<StreamInfo[]> {
  const first = plan.pool?.first ?? 0;
  const found = await findStreams(jsm, plan);
  const existing = found.filter((info) => info !== undefined);
  for (const info of existing) checkCompatible(info, plan);
  let generation = (!plan.pool && generationOf(existing[0])) || plan.generation;
  for (const info of existing) checkGeneration(info, plan, generation);
  const missing = found.findIndex((info) => info === undefined);
  if (missing >= 0 && wasCompleted(found)) {
    refuseUnlessAccepted(
      plan,
      damageId('streams', generation),
      `the stream ${streamName(plan.prefix, first + missing)} is missing; restore it from a backup, or choose another ` +
        'nats.streamPrefix to start from scratch',
    );
  }
  if (missing >= 0 || existing.some(({ config }) => config.num_replicas < plan.replicas))
    await beforeChange?.();
  if (existing.length === 0 && !plan.pool) generation = await claimGeneration(jsm, plan);
  // The first stream is also updated last. If only others have more replicas, an upgrade ran out of space.
  const firstReplicas = found[0]?.config.num_replicas ?? 0;
  const open = async (index: number): Promise<StreamInfo> => {
    const info = found[index] ?? (await createStream(jsm, plan, first + index, generation));
    checkGeneration(info, plan, generation);
    const wanted = streamConfig(plan, first + index, generation);
    if (firstReplicas <= plan.replicas)
      wanted.num_replicas = Math.max(plan.replicas, info.config.num_replicas);
    return await upgradeStream(jsm, info, wanted);
  };
  // A single server checks and reserves storage in two steps. Concurrent requests may reserve more than it has, and
  // then it refuses even to lower their limits.
  const concurrency = plan.maxBytesPerShard > 0 && plan.replicas === 1 ? 1 : CONCURRENCY;
  const others = await mapInBatches(plan.shards - 1, (index) => open(index + 1), concurrency);
  return [await open(0), ...others];
}

/** The stream of each shard, if it exists. */
async function findStreams(jsm: JetStreamManager, plan: StreamsPlan): Promise<(StreamInfo | undefined)[]> {
  const first = plan.pool?.first ?? 0;
  const found = await mapInBatches(plan.shards, (index) =>
    findStream(jsm, streamName(plan.prefix, first + index)),
  );
  if (!wasCompleted(found)) return found;
  // Another broker may have completed the log between two of these lookups.
  for (let index = 0; index < found.length; index++) {
    found[index] ??= await waitForStream(jsm, plan, first + index, LOOKUPS_BEFORE_LOSS);
    if (found[index] === undefined) break;
  }
  return found;
}

/** Whether a broker has created all streams at some time. */
function wasCompleted(found: readonly (StreamInfo | undefined)[]): boolean {
  return found[0] !== undefined || found.some((info) => info !== undefined && info.state.last_seq > 0);
}

/** The settings of an existing log, or undefined if there is none with that prefix. */
export async function existingSettings(
  jsm: JetStreamManager,
  prefix: string,
): Promise<Pick<StreamsPlan, 'shards' | 'replicas' | 'storage'> | undefined> {
  // Fall back to the second stream, in case the first one was lost.
  const info =
    (await findStream(jsm, streamName(prefix, 0))) ?? (await findStream(jsm, streamName(prefix, 1)));
  const shards = info?.config.metadata?.[SHARDS];
  if (info === undefined || shards === undefined) return undefined;
  const { num_replicas: replicas, storage } = info.config;
  return { shards: Number(shards), replicas, storage: storage as StreamsPlan['storage'] };
}

/**
 * Decides the generation of a new log. If several brokers start together, the one that first creates the stream of
 * shard 1 wins. Shard 0 can't serve for this, because its stream is created last, to show that the log is complete.
 */
async function claimGeneration(jsm: JetStreamManager, plan: StreamsPlan): Promise<string> {
  const info = await createStream(jsm, plan, plan.shards > 1 ? 1 : 0, plan.generation);
  return generationOf(info) ?? plan.generation;
}

/** Waits for a stream that is being created. In a cluster, some servers may not find it yet. */
async function waitForStream(
  jsm: JetStreamManager,
  plan: StreamsPlan,
  shard: number,
  lookups = MAX_LOOKUPS,
): Promise<StreamInfo | undefined> {
  const name = streamName(plan.prefix, shard);
  for (let attempt = 1; attempt < lookups; attempt++) {
    const info = await findStream(jsm, name);
    if (info !== undefined) return info;
    await sleep(plan.clock, LOOKUP_INTERVAL_MS);
  }
  return findStream(jsm, name);
}

/**
 * Raises the limit of a full stream to make space for that many bytes, until {@link restoreLimit} lowers it. The tasks
 * in the stream can then be settled, so that it can shrink.
 */
export async function extendLimit(
  jsm: JetStreamManager,
  name: string,
  bytes: number,
  limit: number,
): Promise<void> {
  const { config, state } = await jsm.streams.info(name);
  if (config.max_bytes < 0 || config.max_bytes >= state.bytes + bytes) return;
  const metadata = { ...config.metadata, [LIMIT]: String(limit) };
  const more = Math.ceil(state.bytes + bytes + limit * EXTENSION_FRACTION);
  await jsm.streams.update(name, { ...config, max_bytes: more, metadata });
}

/** Restores the limit of a stream that was extended, once the stream has shrunk enough. */
export async function restoreLimit(
  jsm: JetStreamManager,
  { config, state }: StreamInfo,
  limit: number,
): Promise<void> {
  if (config.metadata?.[LIMIT] === undefined || !hasShrunk(state.bytes, limit)) return;
  const { [LIMIT]: _, ...metadata } = config.metadata;
  await jsm.streams.update(config.name, { ...config, max_bytes: limit, metadata });
}

function hasShrunk(bytes: number, limit: number): boolean {
  return bytes <= limit / 2;
}

/** The id of the log that a stream belongs to. A recreated log gets a new id. */
export function generationOf(info: StreamInfo | undefined): string | undefined {
  return info?.config.metadata?.[GENERATION];
}

function streamConfig(
  plan: StreamsPlan,
  shard: number,
  generation: string,
): Partial<StreamConfig> & { name: string } {
  const { prefix, replicas, storage, maxBytesPerShard, pool } = plan;
  return {
    name: streamName(prefix, shard),
    subjects: [tasksSubject(prefix, shard), ownerSubject(prefix, shard)],
    storage: storage as StreamConfig['storage'],
    retention: 'limits' as StreamConfig['retention'],
    discard: 'new' as StreamConfig['discard'],
    num_replicas: replicas,
    max_bytes: maxBytesPerShard > 0 ? maxBytesPerShard : -1,
    max_age: 0,
    max_msgs: -1,
    max_msg_size: -1,
    max_msgs_per_subject: MAX_MSGS_PER_SUBJECT,
    duplicate_window: nanos(DUPLICATE_WINDOW_MS),
    allow_direct: false,
    metadata: {
      ...FORMAT,
      [SHARDS]: String(plan.shards),
      [GENERATION]: generation,
      ...(pool && { [POOL]: pool.name }),
    },
  };
}

/** Creates a stream, or returns the one that another broker has just created with another generation or other tags. */
async function createStream(
  jsm: JetStreamManager,
  plan: StreamsPlan,
  shard: number,
  generation: string,
): Promise<StreamInfo> {
  const placement: StreamPlacement = { pool: plan.pool?.name ?? DEFAULT_POOL, tags: plan.tags ?? [] };
  const wanted = { ...streamConfig(plan, shard, generation), ...placementConfig(placement) };
  try {
    const info = await jsm.streams.add(wanted);
    // With several replicas, only their comparison finds old records on a follower.
    if (plan.replicas === 1) refuseInheritedRecords(info, plan, generation);
    return info;
  } catch (error) {
    const info = apiCode(error) === API.taken ? await waitForStream(jsm, plan, shard) : undefined;
    if (!info)
      throw fromPlacementError(error, `creating the stream ${wanted.name}`, placement, plan.replicas);
    checkCompatible(info, plan);
    return info;
  }
}

function checkGeneration(info: StreamInfo, plan: StreamsPlan, generation: string): void {
  if (generationOf(info) !== generation) throw mixedGenerations(plan);
}

/** The error for streams that belong to different logs. */
export function mixedGenerations(plan: StreamsPlan): HubError {
  return refused(plan, 'its streams belong to different generations; restore all of them from one backup');
}

/** Checks that an existing stream has the planned shard count, pool and record format. */
function checkCompatible({ config }: StreamInfo, plan: StreamsPlan): void {
  const { metadata = {} } = config;
  const shards = metadata[SHARDS];
  if (shards === undefined) {
    throw refused(
      plan,
      `the stream ${config.name} was not created by AgentHub; choose another nats.streamPrefix`,
    );
  }
  if (Number(shards) !== plan.shards) {
    throw refused(
      plan,
      `it was created with ${shards} shards; set shards to ${shards}, or choose another nats.streamPrefix and \`agenthub import\` this log`,
      'shards',
    );
  }
  if (metadata[POOL] !== plan.pool?.name) {
    throw refused(
      plan,
      `the stream ${config.name} belongs to the pool ${metadata[POOL] ?? 'default'}, not ${plan.pool?.name ?? 'default'}: ` +
        'the list of pools was lost; restore all streams from one backup',
    );
  }
  for (const [key, ours] of Object.entries(FORMAT)) {
    if (metadata[key] === ours) continue;
    throw refused(
      plan,
      `${config.name} has ${key} ${String(metadata[key])}, and this version reads ${ours}; run the version that ` +
        'created it, or choose another nats.streamPrefix',
    );
  }
}

async function upgradeStream(
  jsm: JetStreamManager,
  info: StreamInfo,
  wanted: Partial<StreamConfig> & { name: string },
): Promise<StreamInfo> {
  const { config } = info;
  const downgradeError = (key: string, actual: unknown, configured: unknown, remedy: string): HubError =>
    new HubError(
      'precondition',
      `the stream ${config.name} has ${String(actual)}, but ${key} is ${String(configured)}: a log is never downgraded ` +
        `automatically; ${remedy}`,
      { field: key },
    );
  const { num_replicas: replicas = 1, max_bytes: limit = -1 } = wanted;
  if (config.num_replicas > replicas) {
    throw downgradeError('nats.replicas', config.num_replicas, replicas, `set it to ${config.num_replicas}`);
  }
  if (config.storage !== wanted.storage) {
    throw downgradeError('nats.storage', config.storage, wanted.storage, `set it to ${config.storage}`);
  }
  const { [LIMIT]: _, ...former } = config.metadata ?? {};
  const metadata = { ...former, ...wanted.metadata };
  // A stream that was extended, or whose limit was lowered, gets that limit once it has shrunk.
  const isLarger = config.max_bytes < 0 || config.max_bytes > limit;
  if (limit > 0 && isLarger && !hasShrunk(info.state.bytes, limit)) {
    wanted.max_bytes = config.max_bytes;
    metadata[LIMIT] = String(limit);
  }
  const same =
    config.metadata?.[LIMIT] === metadata[LIMIT] &&
    Object.entries(wanted).every(
      ([key, value]) =>
        key === 'metadata' ||
        JSON.stringify(config[key as keyof StreamConfig] ?? false) === JSON.stringify(value),
    );
  if (same) return info;
  try {
    return await jsm.streams.update(config.name, { ...config, ...wanted, metadata });
  } catch (error) {
    const placement = { pool: metadata[POOL] ?? DEFAULT_POOL, tags: tagsOf(info) };
    throw fromPlacementError(error, `upgrading the stream ${config.name}`, placement, replicas);
  }
}

function refused(plan: StreamsPlan, why: string, field = 'nats.streamPrefix'): HubError {
  return new HubError('precondition', `the log ${plan.prefix} on NATS can't be used: ${why}`, { field });
}

/** Calls `run` for 0 to `count - 1`, `concurrency` at a time, and returns the results. */
export async function mapInBatches<T>(
  count: number,
  run: (index: number) => Promise<T>,
  concurrency = CONCURRENCY,
): Promise<T[]> {
  const outcomes: T[] = [];
  for (let start = 0; start < count; start += concurrency) {
    const length = Math.min(concurrency, count - start);
    outcomes.push(...(await Promise.all(Array.from({ length }, (_, index) => run(start + index)))));
  }
  return outcomes;
}
