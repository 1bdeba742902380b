/** The readers of a hub share one call. */
import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub, TaskStream } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import type { Proxy } from '../support/network/proxy.ts';
import { startProxy } from '../support/network/proxy.ts';
import { Sandbox } from './sandbox.ts';
import { CURRENT, LAST_RELEASE } from './versions.ts';

const tokens = (name: string, count: number) => Array.from({ length: count }, (_, n) => `${name}:${n} `);

async function chunksOf(stream: TaskStream, onChunk = (_count: number): unknown => 0): Promise<string[]> {
  const chunks: string[] = [];
  for await (const event of stream)
    if (event.kind === 'output') await onChunk(chunks.push(event.content.text()));
  return chunks;
}

describe.each([CURRENT, LAST_RELEASE])('with the broker of $name', (version) => {
  const sandbox = new Sandbox();
  let proxy: Proxy;
  let worker: Hub;
  let hub: Hub;

  beforeAll(async () => {
    const { grpc } = await sandbox.serve(version.cli, '--data-log', 'memory');
    proxy = await startProxy(Number(grpc.split(':').at(-1)));
    worker = await CURRENT.connect(grpc, 'worker');
    hub = await CURRENT.connect(proxy.address, 'reader');
    await worker.work(
      'type:chat',
      async (task, { emit }) => {
        const { name, count, gapMs } = task.json() as { name: string; count: number; gapMs: number };
        for (const token of tokens(name, count)) {
          await emit(token);
          if (gapMs > 0) await new Promise((resolve) => setTimeout(resolve, gapMs));
        }
      },
      { concurrency: 500 },
    );
  });

  afterAll(async () => {
    await Promise.all([hub, worker].map((each) => each.close({ graceMs: 0 })));
    await proxy.close();
    await sandbox[Symbol.asyncDispose]();
  });

  const chat = (name: string, count: number, gapMs = 0) =>
    hub.stream({ to: 'type:chat', payload: { name, count, gapMs } });

  test('250 readers get their own chunks, with their boundaries, and one refusal ends no other reader', async () => {
    const before = proxy.accepted;
    const names = Array.from({ length: 250 }, (_, n) => `chat${n}`);
    const everyoneReads = Promise.withResolvers<void>();
    let reading = 0;
    const waitForAll = (count: number) => {
      if (count === 1 && ++reading === names.length) everyoneReads.resolve();
      return everyoneReads.promise;
    };
    const read = Promise.all(names.map((name) => chunksOf(chat(name, 10, 20), waitForAll)));
    await expect(chunksOf(hub.events({ mailbox: 'type:chat', id: 'unknown' }))).rejects.toMatchObject({
      code: 'not_found',
    });
    expect(await read).toEqual(names.map((name) => tokens(name, 10)));
    expect(proxy.accepted - before).toBe(1);
  });

  test('a reader that pauses in megabytes of output delays no other, and then gets the rest', async () => {
    const name = 'x'.repeat(20_000);
    const [isPaused, mayContinue] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const slow = chunksOf(chat(name, 200), () => (isPaused.resolve(), mayContinue.promise));
    await isPaused.promise;
    expect(await chunksOf(chat('fast', 5000))).toEqual(tokens('fast', 5000));
    mayContinue.resolve();
    expect((await slow).join()).toBe(tokens(name, 200).join());
  });

  test('a page above the frame limit of the client fails no reader', async () => {
    await using small = await connect({ address: proxy.address, maxFrameBytes: 500_000, logger: false });
    const large = chat('x'.repeat(100_000), 9);
    await chunksOf(large);
    const other = small.stream({ to: 'type:chat', payload: { name: 'other', count: 30, gapMs: 10 } });
    const readLarge = async () =>
      expect((await chunksOf(small.events(large))).join()).toBe(tokens('x'.repeat(100_000), 9).join());
    expect(await chunksOf(other, (count) => count === 1 && readLarge())).toEqual(tokens('other', 30));
  });

  test('a request above the message size of the broker fails only its own reader', async () => {
    const other = chunksOf(chat('other', 30, 10), async (count) => {
      if (count > 1) return;
      const huge = hub.events({ mailbox: 'type:chat', id: 'x'.repeat(20 * 2 ** 20) });
      await expect(chunksOf(huge)).rejects.toMatchObject({ code: 'exhausted' });
    });
    expect(await other).toEqual(tokens('other', 30));
  });

  test('150 requests for tasks of another session get their progress and results over one connection', async () => {
    const tasks = Array.from({ length: 150 }, (_, n) => ({ to: 'type:slow', id: `t${n}`, keepResult: true }));
    await Promise.all(tasks.map((task) => worker.publish({ ...task, requester: 'first' })));
    await using second = await CURRENT.connect(proxy.address, 'second');
    const before = proxy.accepted;
    const reported = new Set<string>();
    const allReported = Promise.withResolvers<void>();
    const results = tasks.map((task) =>
      second.request(task, {
        onProgress: () => void (reported.add(task.id).size === tasks.length && allReported.resolve()),
      }),
    );
    await worker.work(
      'type:slow',
      async (_, job) => {
        job.progress({ percent: 50 });
        await allReported.promise;
        return 'done';
      },
      { concurrency: tasks.length },
    );
    expect((await Promise.all(results)).map((result) => result.text())).toEqual(tasks.map(() => 'done'));
    expect(proxy.accepted - before).toBe(1);
  });

  test('readers continue after a lost connection, and one that leaves ends no other', async () => {
    const leaving = (async () => {
      for await (const event of chat('left', 30, 10)) if (event.kind === 'output') return;
    })();
    const names = [randomUUID(), randomUUID()];
    const cut = (count: number) => count % 12 === 0 && proxy.cut();
    const read = await Promise.all(names.map((name) => chunksOf(chat(name, 30, 10), cut)));
    expect(read).toEqual(names.map((name) => tokens(name, 30)));
    await leaving;
  });
});

test('readers of more than the memory of a connection, started at once, all get their pages over one call', async () => {
  await using sandbox = new Sandbox();
  const limits = ['--grpc-max-connection-bytes', '16MiB'];
  const { grpc } = await sandbox.serve(CURRENT.cli, '--data-log', 'memory', ...limits);
  const proxy = await startProxy(Number(grpc.split(':').at(-1)));
  await using hub = await CURRENT.connect(proxy.address, 'reader');
  const chunk = 'x'.repeat(200_000);
  await hub.work('type:long', (_, { emit }) => emit(chunk));
  const task = hub.stream({ to: 'type:long' });
  await chunksOf(task);
  const read = await Promise.all(Array.from({ length: 300 }, () => chunksOf(hub.events(task))));
  expect([read.filter(([first]) => first === chunk).length, proxy.accepted]).toEqual([300, 2]);
  await hub.close();
  await proxy.close();
});
