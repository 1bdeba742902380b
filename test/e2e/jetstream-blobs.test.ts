import { randomBytes } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { CHUNK_BYTES } from '../../src/log/jetstream/blobs/layout.ts';
import { listBlobs, readBlob, writeBlob } from '../support/clients/blob-calls.ts';
import { eventually, NatsFixtures } from '../support/nats/fixtures.ts';

const fixtures = new NatsFixtures();
const BYTES = randomBytes(2 ** 20);
/** The chunks and the manifest. */
const MESSAGES_PER_BLOB = BYTES.length / CHUNK_BYTES + 1;

test('blobs are stored once and stay readable while their leaders step down and crash', async () => {
  const servers = await fixtures.cluster();
  const urls = servers.map(({ url }) => url);
  const log = await eventually(() => fixtures.log(urls[0]!, { servers: urls, replicas: 3 }));
  const nats = await fixtures.client(urls);
  const jsm = await nats.jetstreamManager();
  const info = () => eventually(() => jsm.streams.info('t-blobs'));
  let count = 0;
  const roundTrip = async (): Promise<void> => {
    const blob = { group: 0, name: `p${count++}` };
    await writeBlob(log, blob, BYTES);
    expect((await readBlob(log, blob, 0, BYTES.length)).equals(BYTES)).toBe(true);
  };
  const during = async (fault: () => Promise<unknown>): Promise<void> => {
    const trips = Array.from({ length: 16 }, roundTrip);
    await Promise.all([...trips, trips[0]!.then(fault).then(roundTrip)]);
  };
  await during(() => nats.request('$JS.API.STREAM.LEADER.STEPDOWN.t-blobs', undefined, { timeout: 20_000 }));
  const leader = servers[Number((await info()).cluster!.leader!.slice(1))]!;
  await during(() => leader.kill());
  await during(() => leader.start());

  await expect(readBlob(log, { group: 0, name: 'none' }, 0, 1)).rejects.toMatchObject({ code: 'corrupt' });
  expect(await listBlobs(log, 0)).toHaveLength(count);
  expect(await info()).toMatchObject({
    config: { num_replicas: 3 },
    state: { messages: count * MESSAGES_PER_BLOB },
  });
});

test('a leader without a quorum never makes a blob corrupt', async () => {
  const servers = await fixtures.cluster();
  const open = (url: string) => eventually(() => fixtures.log(url, { replicas: 3 }));
  await writeBlob(await open(servers[0]!.url), { group: 0, name: 'a' }, BYTES);
  const jsm = await (await fixtures.client(servers[0]!.url)).jetstreamManager();
  const leader = servers[Number((await jsm.streams.info('t-blobs')).cluster!.leader!.slice(1))]!;
  const log = await open(leader.url);
  await Promise.all(servers.filter((server) => server !== leader).map((server) => server.kill()));
  await expect(readBlob(log, { group: 0, name: 'b' }, 0, 1)).rejects.toMatchObject({ code: 'unavailable' });
});
