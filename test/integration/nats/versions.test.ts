/** A current server, made to answer like an old one. */
import { describe, expect, test } from '@jest/globals';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer } from 'node:net';
import { bucketStream, bucketSubjects } from '../../../src/cluster/nats/bucket.ts';
import { streamName, tasksSubject } from '../../../src/log/jetstream/provision.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { append, tasks } from '../../support/fixtures/log-reader.ts';
import { NatsFixtures, streamNames } from '../../support/nats/fixtures.ts';
import type { NatsServer } from '../../support/nats/server.ts';
import { freePort } from '../../support/network/ports.ts';

const { start: startBroker } = brokers();
const fixtures = new NatsFixtures();

/** Starts a proxy that changes fields of the server's first INFO, and returns its address. */
async function proxyWithInfo(server: NatsServer, info: object): Promise<string> {
  const proxy = createServer((near) => {
    const far = connect(Number(server.url.split(':')[1]), '127.0.0.1');
    near.on('error', () => far.destroy());
    far.on('error', () => near.destroy());
    near.pipe(far);
    far.once('data', (line: Buffer) => {
      const original = JSON.parse(line.toString().slice('INFO '.length)) as object;
      near.write(`INFO ${JSON.stringify({ ...original, ...info })}\r\n`);
      // Later INFO messages would show the true version again.
      far.on('data', (bytes: Buffer) => {
        near.write(bytes.toString('latin1').replace(/^INFO .*\r\n/m, ''), 'latin1');
      });
      far.on('end', () => near.end());
    });
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  fixtures.defer(() => proxy.close());
  return `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}

describe('a PubAck with sequence 0', () => {
  /** Deletes the stream and answers in its place with these sequences; the last one repeats. */
  async function replaceStream(url: string, stream: string, subject: string, sequences: number[]) {
    const nats = await fixtures.client(url);
    await (await nats.jetstreamManager()).streams.delete(stream);
    const subscription = nats.subscribe(subject, {
      callback: (_, message) => {
        const seq = sequences.length > 1 ? sequences.shift() : sequences[0];
        message.respond(JSON.stringify({ stream, seq, duplicate: true }));
      },
    });
    await nats.flush();
    return subscription;
  }

  test.each([
    ['a PubAck with sequence 0 makes the log resend the append until it has a sequence', [0, 0, 7], 7],
    [
      'a PubAck with sequence 0 leaves the outcome of an append unknown if no other follows',
      [0],
      'unavailable',
    ],
  ])('%s', async (_, sequences, outcome) => {
    const { url } = await fixtures.server();
    const log = await fixtures.log(url);
    await replaceStream(url, streamName('t', 0), tasksSubject('t', 0), sequences);
    expect(await append(log, 0, tasks('task'))).toBe(outcome);
  });

  test('a PubAck with sequence 0 leaves the outcome of a key-value write unknown, and the write is not repeated', async () => {
    const { url } = await fixtures.server();
    const store = await fixtures.store(url);
    const writes = await replaceStream(url, bucketStream('t'), `${bucketSubjects('t')}key`, [0]);
    expect(await new Promise((done) => store.put('key', 'value', 1, done))).toMatchObject({
      code: 'unavailable',
    });
    expect(await new Promise((done) => store.remove('key', 1, done))).toMatchObject({ code: 'unavailable' });
    expect(writes.getReceived()).toBe(2);
  });
});

describe('the version of NATS', () => {
  const OLD = { server_name: 'old', version: '2.10.29' };
  const REFUSAL = {
    code: 'precondition',
    field: 'nats.servers',
    message: 'the broker needs NATS 2.11 or later on every server, but old runs 2.10.29; upgrade NATS first',
  };

  test.each(['2.11.0-RC.1', '2.11.0', '2.100.0', '3.0.0'])('%s is accepted', async (version) => {
    const log = await fixtures.log(await proxyWithInfo(await fixtures.server(), { version }));
    expect(await append(log, 0, tasks('task'))).toBe(1);
  });

  test.each(['2.9.25', '2.10.0', '2.10.29-RC.1'])(
    '%s is refused, also for existing streams',
    async (version) => {
      const server = await fixtures.server();
      await fixtures.log(server.url);
      await expect(fixtures.log(await proxyWithInfo(server, { version }))).rejects.toThrow(
        `runs ${version}; upgrade NATS first`,
      );
    },
  );

  test('a broker refuses an old server before it creates anything', async () => {
    const server = await fixtures.server();
    const nats = { servers: await proxyWithInfo(server, OLD), replicas: 1 };
    await expect(startBroker({ data: { log: 'jetstream' }, nats })).rejects.toMatchObject(REFUSAL);
    expect(await streamNames(await fixtures.client(server.url))).toEqual([]);
  });

  test('the version is checked on every reachable configured server', async () => {
    const server = await fixtures.server();
    const servers = [server.url, await proxyWithInfo(server, OLD), `127.0.0.1:${await freePort()}`];
    await expect(fixtures.log(server.url, { servers, replicas: 3 })).rejects.toMatchObject(REFUSAL);
  });

  test('the version is checked on servers that are only advertised', async () => {
    const server = await fixtures.server();
    const current = await proxyWithInfo(server, { connect_urls: [await proxyWithInfo(server, OLD)] });
    await expect(fixtures.log(current, { replicas: 3 })).rejects.toMatchObject(REFUSAL);
  });
});

test('a stream with one replica gets other tags only on NATS 2.15', async () => {
  const server = await fixtures.server();
  const pool = { name: 'default', first: 0, shards: 2, residency: { tags: ['eu'], isConfined: false } };
  const claim = async (version: string) =>
    (await fixtures.log(await proxyWithInfo(server, { version }))).poolStreams.claimTags(pool);
  await expect(claim('2.14.9')).rejects.toThrow(
    /pool default .* \[eu\] needs NATS 2\.15 .* or raise nats\.replicas/,
  );
  expect(await streamNames(await fixtures.client(server.url))).toEqual(['t-0', 't-1']);
  await expect(claim('2.15.0')).resolves.toBeUndefined();
});
