import { randomBytes } from 'node:crypto';
import { connect } from 'nats';
import type { Hub } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { openJetStream } from '../nats/jetstream.ts';
import type { NatsServer } from '../nats/server.ts';
import { streamsOf } from '../nats/streams.ts';
import { pushOutDeletedBlobs, TURNOVER_BYTES } from '../nats/turnover.ts';

/** A summary keeps this much of a payload, and as much of its result. */
const FILLER_BYTES = 16 * 1024;

/** The stream and the sequence of each message that has the text. */
export async function messagesWith(text: string, servers: readonly NatsServer[]): Promise<string[]> {
  if (servers.length === 0) return [];
  await using cleanup = new AsyncDisposableStack();
  const nats = cleanup.adopt(await connect({ servers: servers.map(({ url }) => url) }), (one) => one.close());
  const found: string[] = [];
  for (const { config, state } of await streamsOf(await nats.jetstreamManager())) {
    if (state.messages === 0) continue;
    const consumer = await nats.jetstream().consumers.get(config.name);
    const messages = await consumer.consume();
    let received = 0;
    // The remaining messages may be deleted meanwhile, and then none marks the end.
    const stopIfIdle = async () => {
      const { num_pending: pending, delivered } = await consumer.info();
      if (pending === 0 && delivered.consumer_seq === received) messages.stop();
    };
    using _idleCheck = setInterval(() => void stopIfIdle().catch(() => {}), 1000);
    for await (const { subject, headers, data, seq, info } of messages) {
      received = info.deliverySequence;
      if (Buffer.from(data).includes(text) || JSON.stringify([subject, ...(headers ?? [])]).includes(text))
        found.push(`${config.name} ${seq}`);
      if (info.pending === 0 || seq >= state.last_seq) break;
    }
  }
  return found;
}

/** Sends enough random bytes through every stream that NATS replaces its block files, and takes Raft snapshots. */
export async function turnOver(hub: Hub, worker: Hub, servers: readonly NatsServer[]): Promise<void> {
  const { shards } = await hub.call(Admin.method.listShards, {});
  const { placement } = await hub.call(Admin.method.getPlacement, {});
  const rule = {
    pool: 'default',
    match: { case: 'taskTypes' as const, value: 'filler' },
    spread: shards.length,
  };
  await hub.call(Admin.method.setPlacement, {
    version: placement!.version,
    rules: [...placement!.rules, rule],
  });
  await worker.work('type:filler', () => randomBytes(FILLER_BYTES), { concurrency: 32 });
  let left = (shards.length * TURNOVER_BYTES) / FILLER_BYTES;
  const fill = async () => {
    while (left-- > 0)
      await hub.request({
        to: 'type:filler',
        id: `filler-${left}`,
        payload: randomBytes(FILLER_BYTES),
        retain: true,
      });
  };
  await Promise.all(Array.from({ length: 32 }, fill));
  // Any erasure makes the shards truncate their logs.
  await hub.erase({ contextId: 'nobody' }, { until: 'done' });
  const log = await openJetStream(servers[0]!.url, {
    prefix: 'agenthub',
    shards: shards.length,
    replicas: 3,
  });
  await pushOutDeletedBlobs(log).finally(() => log.close());
}
