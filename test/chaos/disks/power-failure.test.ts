/** All NATS servers and the broker lose their power under load. Needs root, for a loop device. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { plan } from '../../../operator/plan/plan.ts';
import { connect } from '../../../src/client/index.ts';
import { streamName } from '../../../src/log/jetstream/provision.ts';
import { runningCluster } from '../../operator/plan/running-cluster.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';
import { until } from '../../support/inbox.ts';
import { eventually, NatsFixtures } from '../../support/nats/fixtures.ts';
import { LoopDisk } from '../../support/nats/loop-disk.ts';
import type { NatsServer } from '../../support/nats/server.ts';

const MAILBOXES = Array.from({ length: 8 }, (_, index) => `orders-${index}`);
const SHARDS = 4;
const TASKS = 400;
const LAST = 'last';
const TIMEOUT_MS = 120_000;
const fixtures = new NatsFixtures();

type Sync = 'always' | '1s';

/** The `sync_interval` that the operator gives its servers if the spec has none. */
function defaultSync(): Sync {
  const files = JSON.stringify(plan(runningCluster({})).apply);
  return /sync_interval: \W*(\w+)/.exec(files)![1] as Sync;
}

function startBroker(servers: readonly NatsServer[], sync: Sync): Promise<ServeProcess> {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-power-'));
  fixtures.defer(() => rmSync(dir, { recursive: true, force: true }));
  const broker = new ServeProcess(dir, [
    ...['--data-log', 'jetstream', '--nats-servers', servers.map(({ url }) => url).join()],
    ...['--nats-sync', sync === 'always' ? 'always' : 'interval', '--shards', `${SHARDS}`],
  ]);
  fixtures.defer(() => broker.end('SIGKILL'));
  return broker.ready();
}

/** Publishes to a mailbox until the broker is gone, and collects the payloads of the acknowledged tasks. */
async function publish({ http }: ServeProcess, mailbox: string, acknowledged: Set<string>): Promise<void> {
  for (let count = 0; ; count++) {
    const body = `<${mailbox} ${count}>`;
    const response = await fetch(`http://${http}/v1/mailboxes/${mailbox}/tasks`, {
      method: 'POST',
      body,
    }).catch(() => {});
    if (!response) return;
    if (response.ok) acknowledged.add(body);
    await response.text().catch(() => {});
  }
}

/** The payloads of all queued tasks. */
async function drain({ grpc }: ServeProcess): Promise<Set<string>> {
  await using hub = await connect({ address: grpc });
  const delivered: string[] = [];
  for (const mailbox of MAILBOXES) {
    await hub.publish({ to: mailbox, payload: LAST });
    await hub.work(mailbox, (task) => void delivered.push(task.text()), { concurrency: 64 });
  }
  await until(() => delivered.filter((payload) => payload === LAST).length >= MAILBOXES.length);
  return new Set(delivered);
}

/** The payloads in the shards' streams. No broker reads them, because it may refuse a log that has lost records. */
async function stored(servers: readonly NatsServer[]): Promise<Set<string>> {
  const client = await fixtures.client(servers.map(({ url }) => url));
  const { streams } = await client.jetstreamManager({ checkAPI: false, timeout: 1000 });
  const payloads: string[] = [];
  for (let shard = 0; shard < SHARDS; shard++)
    await eventually(async () => {
      const { config, state, cluster } = await streams.info(streamName('agenthub', shard));
      expect(cluster?.leader).toBeTruthy();
      for (let seq = Math.max(1, state.first_seq); seq <= state.last_seq; seq++) {
        const { data } = await streams.getMessage(config.name, { seq });
        payloads.push(
          ...(Buffer.from(data)
            .toString('latin1')
            .match(/<orders-\d \d+>/g) ?? []),
        );
      }
    });
  return new Set(payloads);
}

/** Cuts the power while tasks are published, and starts the servers again. */
async function powerFailure(sync: Sync): Promise<{ servers: NatsServer[]; acknowledged: Set<string> }> {
  const disk = new LoopDisk();
  fixtures.defer(() => disk.remove());
  disk.format();
  const servers = await fixtures.cluster({ sync, folder: disk.folder });
  const broker = await startBroker(servers, sync);
  disk.flush();

  const acknowledged = new Set<string>();
  const publishers = MAILBOXES.map((mailbox) => publish(broker, mailbox, acknowledged));
  await until(() => acknowledged.size >= TASKS);
  await Promise.all([...servers.map((server) => server.kill()), broker.end('SIGKILL'), ...publishers]);
  disk.losePower();
  await Promise.all(servers.map((server) => server.start()));
  return { servers, acknowledged };
}

test(
  'with the default of managed NATS, a power failure loses no acknowledged task',
  async () => {
    const { servers, acknowledged } = await powerFailure(defaultSync());
    expect([...acknowledged.difference(await stored(servers))]).toEqual([]);
    const broker = await startBroker(servers, defaultSync());
    expect([...acknowledged.difference(await drain(broker))]).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  'with sync_interval: 1s, the same failure loses some',
  async () => {
    const { servers, acknowledged } = await powerFailure('1s');
    expect(acknowledged.difference(await stored(servers)).size).toBeGreaterThan(0);
  },
  TIMEOUT_MS,
);
