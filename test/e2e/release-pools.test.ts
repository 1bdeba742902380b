/** What level 4 stores for pools: their residency, their own stream of blobs, and ids that name a partition. */
import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { expect, test } from '@jest/globals';
import { findPools } from '../../src/cluster/nats/store.ts';
import { silent } from '../../src/std/logger.ts';
import { poll, whenAvailable } from '../release/polling.ts';
import { Sandbox } from '../release/sandbox.ts';
import type { Version } from '../release/versions.ts';
import { CURRENT, RELEASES } from '../release/versions.ts';
import { Inbox } from '../support/inbox.ts';
import { Regions } from '../support/nats/regions.ts';

const RULES = [
  { region: 'eu', pool: 'eu' },
  { taskTypes: 'ocr', pool: 'default', spread: 'auto' },
];

test.each(RELEASES.filter(({ level }) => level >= 4))(
  'the residency and the partitions of $name hold after an upgrade',
  async (release) => {
    await using cleanup = new AsyncDisposableStack();
    const regions = cleanup.adopt(await Regions.start(), (started) => started.remove());
    await using sandbox = new Sandbox();
    const nats = [
      '--data-log',
      'jetstream',
      '--nats-servers',
      regions.us[0]!.url,
      '--nats-replicas',
      '2',
      '--shards',
      '2',
    ];
    const pool = ['--cluster-pool', 'eu', '--cluster-pool-shards', '1'];
    const serveEu = ({ cli }: Version) =>
      sandbox.serve(
        cli,
        ...nats,
        ...pool,
        '--cluster-pool-tags',
        'eu',
        '--cluster-pool-payloads',
        'confined',
      );
    const { upload } = await release.importSdk();
    const markers = [randomUUID(), randomUUID()];
    const [before, after] = markers.map((marker) => Buffer.alloc(1_500_000, marker));

    const released = [await sandbox.serve(release.cli, ...nats), await serveEu(release)] as const;
    writeFileSync(join(sandbox.dir, 'rules.json'), JSON.stringify({ rules: RULES }));
    await sandbox.run('node', release.cli, 'placement', 'set', 'rules.json', '--broker', released[0].grpc);
    await using writer = await release.connect(released[0].grpc, 'writer');
    const ids: string[] = [];
    await poll(async () => {
      ids.push((await writer.publish({ to: 'type:ocr' })).id);
      return ids.filter((id) => id.includes('~p')).length === 8;
    });
    await writer.publish({ to: 'vault@eu', payload: upload(before!), requester: '' });
    await writer.close();
    for (const broker of released.toReversed()) await broker.stop('SIGTERM');

    const gateway = await sandbox.serve(CURRENT.cli, ...nats);
    // The pool has no broker yet that could store its settings again.
    const pools = await findPools({ servers: [regions.us[0]!.url], prefix: 'agenthub', logger: silent });
    expect(pools.find(({ name }) => name === 'eu')?.residency).toEqual({ tags: ['eu'], isConfined: true });
    await serveEu(CURRENT);
    await using hub = await release.connect(gateway.grpc, 'outsider');
    await expect(hub.request({ to: 'vault@eu' })).rejects.toThrow('cluster.poolPayloads');
    await hub.publish({ to: 'vault@eu', payload: upload(after!), requester: '' });
    for (const marker of markers)
      expect(regions.search(marker)).toEqual({ us: [], eu: expect.arrayContaining(['agenthub-blobs-eu']) });

    const received = new Inbox<Buffer>();
    await hub.work('vault@eu', async (task) => received.push(await buffer(task.open())), { concurrency: 1 });
    for (const payload of [before, after]) expect((await received.next()).equals(payload!)).toBe(true);

    for (const id of ids) await hub.publish({ to: 'type:ocr', id });
    const queued = await whenAvailable(() => Array.fromAsync(hub.listTasks({ mailbox: 'type:ocr' })));
    expect(queued.map(({ id }) => id).sort()).toEqual(ids.sort());
  },
);
