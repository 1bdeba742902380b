import type { JetStreamManager, NatsConnection, StreamConfig } from 'nats';
import { headers, nanos } from 'nats';
import type { Pool } from '../../../core/placement/pools.ts';
import { placementOf } from '../../../core/placement/residency.ts';
import { accountLimits } from '../../../nats/account-limits.ts';
import { API, apiCode, fromNatsError } from '../../../nats/errors.ts';
import { hedged } from '../../../nats/hedged.ts';
import type { Logger } from '../../../std/logger.ts';
import { fromPlacementError, placementConfig } from '../placement.ts';
import type { StreamsPlan } from '../provision.ts';
import { DUPLICATE_WINDOW_MS, MAX_MSGS_PER_SUBJECT } from '../provision.ts';
import type { JetStreamConnection } from '../reader.ts';
import { BlobLayout } from './layout.ts';

/**
 * Checks whether NATS permits blobs, and logs what to change if it does not. Creates nothing, so that the stream of
 * blobs never takes the place of a stream that the broker needs to start.
 */
export async function permitsBlobs(
  { nats, jsm }: JetStreamConnection,
  plan: StreamsPlan,
  logger: Logger,
): Promise<boolean> {
  const layout = new BlobLayout(plan.prefix);
  let remedy = await missingPermissions(nats, layout);
  try {
    if (remedy === undefined && !(await upgradeBlobStream(jsm, plan, layout.stream)))
      remedy = await missingRoom(jsm, plan);
  } catch (error) {
    // Existing blobs must stay readable, and the first write checks the stream again.
    const { code, message } = fromNatsError(error, `checking the stream ${layout.stream}`);
    if (code !== 'permission') logger.warn({ error: message }, 'the stream of blobs is not ready yet');
  }
  if (remedy === undefined) return true;
  logger.warn(
    { stream: layout.stream },
    `backlogs must fit into memory, and large payloads are refused; ${remedy}, and restart the broker`,
  );
  return false;
}

/**
 * Creates the stream of blobs now if the account makes it reserve storage, which the history or another stream would
 * otherwise take first. Logs what to change if that fails; the first blob tries again.
 */
export async function reserveBlobStream(
  jsm: JetStreamManager,
  plan: StreamsPlan,
  logger: Logger,
): Promise<void> {
  const { stream } = new BlobLayout(plan.prefix);
  try {
    if ((await accountLimits(jsm, plan)).isLimitRequired) await provisionBlobStream(jsm, plan);
  } catch (error) {
    const { code, message } = fromNatsError(error, `creating the stream ${stream}`);
    if (code !== 'exhausted') return;
    logger.warn(
      { stream, error: message },
      `backlogs must fit into memory, and large payloads are refused; ${roomRemedy(plan)}, or lower history.maxBytes`,
    );
  }
}

/** Creates the shared stream of blobs or that of a pool, or raises its replicas and its limit to those of the plan. */
export async function provisionBlobStream(
  jsm: JetStreamManager,
  plan: StreamsPlan,
  pool?: Pool,
): Promise<void> {
  const layout = new BlobLayout(plan.prefix, pool?.name);
  if (!pool) return await provision(jsm, plan, layout, {});
  const placement = placementOf(pool);
  try {
    await provision(jsm, { ...plan, shards: pool.shards }, layout, placementConfig(placement));
  } catch (error) {
    throw fromPlacementError(error, `creating the stream ${layout.stream}`, placement, plan.replicas);
  }
}

async function provision(
  jsm: JetStreamManager,
  plan: StreamsPlan,
  { stream, all }: BlobLayout,
  placement: Partial<StreamConfig>,
): Promise<void> {
  if (await upgradeBlobStream(jsm, plan, stream)) return;
  const config: Partial<StreamConfig> = {
    name: stream,
    subjects: [all],
    storage: plan.storage as StreamConfig['storage'],
    discard: 'new' as StreamConfig['discard'],
    num_replicas: plan.replicas,
    max_msgs_per_subject: MAX_MSGS_PER_SUBJECT,
    duplicate_window: nanos(DUPLICATE_WINDOW_MS),
    allow_direct: true,
    metadata: { 'agenthub.format': '1' },
    ...placement,
  };
  // A limit reserves storage, and the streams of the shards have already reserved the room for their packs.
  await jsm.streams.add(config).catch((error: unknown) => {
    if (apiCode(error) !== API.limitRequired) throw error;
    return jsm.streams.add({ ...config, max_bytes: requiredLimit(plan) });
  });
}

/** The limit of the stream in an account that requires one: the packs of all shards, and the uploads. */
function requiredLimit({ shards, maxBytesPerShard }: StreamsPlan): number {
  return (shards + 1) * maxBytesPerShard;
}

/** Returns whether the stream exists. */
async function upgradeBlobStream(jsm: JetStreamManager, plan: StreamsPlan, stream: string): Promise<boolean> {
  try {
    const { config } = await hedged(plan.clock, () => jsm.streams.info(stream));
    const replicas = Math.max(config.num_replicas, plan.replicas);
    const limit = config.max_bytes < 0 ? -1 : Math.max(config.max_bytes, requiredLimit(plan));
    const wanted = { ...config, num_replicas: replicas, max_bytes: limit, allow_direct: true };
    if (replicas > config.num_replicas || limit > config.max_bytes) await jsm.streams.update(stream, wanted);
    // An existing stream may lack direct reads. They are optional, so a failure must not stop writes.
    else if (!config.allow_direct) await jsm.streams.update(stream, wanted).catch(() => undefined);
    return true;
  } catch (error) {
    if (apiCode(error) === API.noStream) return false;
    throw error;
  }
}

/** Sends a request without any effect to each subject that blobs need. */
async function missingPermissions(
  nats: NatsConnection,
  { stream, probe, all }: BlobLayout,
): Promise<string | undefined> {
  const head = headers();
  head.set('Nats-Expected-Stream', 'none');
  const requests = {
    [`$JS.API.STREAM.INFO.${stream}`]: {},
    [`$JS.API.STREAM.CREATE.${stream}`]: { name: 'none' },
    [`$JS.API.STREAM.PURGE.${stream}`]: { filter: probe },
    [`$JS.API.STREAM.MSG.GET.${stream}`]: { last_by_subj: probe },
    [probe]: {},
  };
  const denied: string[] = [];
  for (const [subject, body] of Object.entries(requests)) {
    nats.request(subject, JSON.stringify(body), { headers: head, timeout: 1000 }).catch((error: unknown) => {
      if (fromNatsError(error, 'probing').code === 'permission')
        denied.push(subject === probe ? all : subject);
    });
  }
  // Denials precede the first pong, even during an election. Their promises have settled before the second.
  await nats.flush();
  await nats.flush();
  return denied.length === 0 ? undefined : `allow the NATS user to publish to ${denied.join(', ')}`;
}

async function missingRoom(jsm: JetStreamManager, plan: StreamsPlan): Promise<string | undefined> {
  const { spareStreams, isLimitRequired, streamBytes, totalBytes } = await accountLimits(jsm, plan);
  if (spareStreams <= 0) return 'allow the NATS account one more stream';
  if (!isLimitRequired) return undefined;
  const bytes = requiredLimit(plan);
  const fits = bytes <= streamBytes && bytes + plan.shards * plan.maxBytesPerShard <= totalBytes;
  return fits ? undefined : roomRemedy(plan);
}

function roomRemedy(plan: StreamsPlan): string {
  return `give the NATS account room for another stream of ${requiredLimit(plan)} bytes`;
}
