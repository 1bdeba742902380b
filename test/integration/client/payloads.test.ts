import { spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { setImmediate } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { z } from 'zod';
import type { BatchHandler, Hub, ReceivedTask, UploadSource } from '../../../src/client/index.ts';
import { connect, upload } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import type { Proxy } from '../../support/network/proxy.ts';
import { startProxy } from '../../support/network/proxy.ts';

const MIB = 1024 * 1024;
const DATA = randomBytes(600_001);
const broker = new TestBroker({ limits: { taskBytes: '4KiB', payloadBytes: '12MiB' } });
let proxy: Proxy;
let hub: Hub;
let mailboxes = 0;
let to: string;

beforeAll(async () => {
  await broker.start();
  proxy = await startProxy(broker.embedded.grpcPort);
});
beforeEach(async () => {
  to = `mailbox-${++mailboxes}`;
  hub = await connect({ address: proxy.address, logger: false });
});
afterEach(() => hub.close({ graceMs: 0 }));
afterAll(async () => {
  await proxy.close();
  await broker.remove();
});

const sha = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest('hex');
const shaOf = async (body: Pick<ReceivedTask, 'open'>) => sha(await buffer(body.open()));
const echo = (task: ReceivedTask) => upload(task.open(), { contentType: task.contentType });
const queued = () => Array.fromAsync(hub.listTasks({ mailbox: to, includeTask: true }), ({ task }) => task!);

describe('sending', () => {
  test.each<[string, () => UploadSource, Buffer]>([
    ['bytes', () => DATA, DATA],
    ['a Blob', () => new Blob([DATA, DATA]), Buffer.concat([DATA, DATA])],
    ['a Node stream of text', () => Readable.from(['Zo', '', 'ë']), Buffer.from('Zoë')],
    ['a web stream', () => new Blob([DATA]).stream(), DATA],
    ['an empty stream', () => Readable.from([]), Buffer.of()],
  ])('an upload of %s reaches the worker, and returns as its result', async (_what, source, expected) => {
    await hub.work(to, echo);
    const result = await hub.request({ to, payload: upload(source(), { contentType: 'audio/wav' }) });
    expect([result.uploaded, result.size, result.contentType]).toEqual([true, expected.length, 'audio/wav']);
    expect(await shaOf(result)).toBe(sha(expected));
  });

  test('a batch keeps the order of uploaded and inline payloads, and open() reads both', async () => {
    await hub.publishBatch(
      [upload(Buffer.from('one')), 'two', undefined].map((payload) => ({ to, payload })),
    );
    const tasks = await queued();
    expect(await Promise.all(tasks.map((task) => text(task.open())))).toEqual(['one', 'two', '']);
    expect(tasks.map(({ size }) => size)).toEqual([3, 3, 0]);
  });

  test('a streamed task can have an uploaded payload and result', async () => {
    await hub.work(to, function* (task) {
      yield 'working';
      return echo(task);
    });
    const events = await Array.fromAsync(hub.stream({ to, payload: upload(DATA) }));
    expect(await shaOf(events.find((event) => event.kind === 'end')!.result)).toBe(sha(DATA));
  });

  test('a retry finds its sub-tasks by the content of their uploads, in any order', async () => {
    let runs = 0;
    await hub.work('child', (task) => (runs++, echo(task)));
    await hub.work(to, async (_task, { request, attempt }) => {
      const ask = async (word: string) =>
        text((await request({ to: 'child', payload: upload(Buffer.from(word)) })).open());
      if (attempt === 1) throw new Error((await ask('a')) + (await ask('b')));
      return (await ask('b')) + (await ask('a'));
    });
    expect([(await hub.request({ to, backoffMs: 1 })).text(), runs]).toEqual(['ba', 2]);
  });

  test('close waits for the upload of a publish', async () => {
    const published = hub.publish({ to, payload: upload(DATA) });
    await hub.close();
    expect(await published).toMatchObject({ mailbox: to });
  });

  test('a plain payload or result that is too large fails with an error that names upload()', async () => {
    await hub.work(to, () => DATA);
    await expect(hub.publish({ to, payload: DATA })).rejects.toThrow('upload()');
    await expect(hub.request({ to })).rejects.toThrow('upload()');
  });

  test.each<[string, () => object]>([
    ['limits.payloadBytes', () => upload(Buffer.alloc(12 * MIB + 1))],
    ['limits.payloadBytes', () => upload(Readable.from([DATA, Buffer.alloc(12 * MIB)]))],
    ['ENOENT', () => upload(createReadStream(join(broker.dir, 'missing')))],
    ['must yield bytes or text', () => upload(Readable.from([DATA, {}]))],
    ['must be a stream', () => upload('report.pdf' as never)],
    ['only be the whole payload', () => ({ file: upload(DATA) })],
  ])('a bad upload fails with "%s", and publishes nothing', async (message, payload) => {
    await expect((async () => hub.publish({ to, payload: payload() }))()).rejects.toThrow(message);
    expect(await queued()).toEqual([]);
  });

  test('a stream that is used twice is refused instead of being sent empty', async () => {
    const payload = upload(Readable.from([DATA]));
    await hub.publish({ to, payload });
    await expect(hub.publish({ to, payload })).rejects.toThrow('has been read already');
  });

  test.each([
    ['web stream', () => new Blob([DATA]).stream()],
    ['generator', () => Readable.from([DATA]).iterator()],
  ])('a %s that is wrapped twice is refused instead of being sent empty', async (_what, open) => {
    const source = open();
    await hub.publish({ to, payload: upload(source) });
    await expect(hub.publish({ to, payload: upload(source) })).rejects.toThrow('has been read already');
  });

  test('streams lose nothing while they wait for their upload', async () => {
    const children = [spawn('echo', ['one']), spawn('true')];
    const flowing = Readable.from(['two']).on('data', () => {});
    const tasks = [...children.map(({ stdout }) => stdout), flowing].map((source) => ({
      to,
      payload: upload(source),
    }));
    await Promise.all(children.map((child) => once(child, 'exit')));
    await setImmediate();
    await hub.publishBatch(tasks);
    expect(await Array.fromAsync(await queued(), (task) => text(task.open()))).toEqual(['one\n', '', 'two']);
  });

  test('cancel stops the upload of a streamed task', async () => {
    const source = new PassThrough();
    const stream = hub.stream({ to, id: 'a', payload: upload(source) });
    expect(await hub.cancel({ mailbox: to, id: 'a' })).toBe('cancelled');
    await expect(Array.fromAsync(stream)).rejects.toMatchObject({ code: 'cancelled' });
    expect([source.destroyed, await queued()]).toEqual([true, []]);
  });

  test('cancel does not overtake a batch with uploads', async () => {
    const published = hub.publishBatch(['a', 'b'].map((id) => ({ to, id, payload: upload(DATA) })));
    expect(await hub.cancel({ mailbox: to, id: 'b' })).toBe('cancelled');
    await published;
    expect(await queued()).toMatchObject([{ id: 'a' }]);
  });

  test.each([
    ['deadline', () => ({ timeoutMs: 20 })],
    ['cancelled', () => ({ signal: AbortSignal.timeout(20) })],
  ])('a request with a stalled upload ends with %s, and closes the stream', async (code, options) => {
    const source = new PassThrough();
    await expect(hub.request({ to, payload: upload(source) }, options())).rejects.toMatchObject({ code });
    expect([source.destroyed, await queued()]).toEqual([true, []]);
  });

  test('cancelling a task stops the upload of its result, and frees its slot', async () => {
    const source = new PassThrough();
    const worker = await hub.work(to, (task) => task.text() || upload(source), { concurrency: 1 });
    const task = await hub.publish({ to });
    await until(() => worker.running === 1);
    await hub.cancel(task);
    expect((await hub.request({ to, payload: 'next' })).text()).toBe('next');
    expect(source.destroyed).toBe(true);
  });
});

describe('receiving', () => {
  test.each<[string, (task: ReceivedTask) => unknown, object]>([
    ['payload', (task) => task.payload, {}],
    ['text()', (task) => task.text(), {}],
    ['json()', (task) => task.json(), {}],
    ['a schema', () => 'unreachable', { input: z.string().optional() }],
  ])(
    'reading an upload with %s fails the task permanently, and names open()',
    async (_how, handler, options) => {
      await hub.work(to, handler, options);
      await expect(hub.request({ to, payload: upload(DATA) })).rejects.toMatchObject({
        result: { attempts: 1, error: expect.stringContaining('open()') },
      });
    },
  );

  test('a batch handler gets uploads only with the option largePayloads', async () => {
    const seen: string[] = [];
    const handler: BatchHandler = async (deliveries, worker) => {
      for (const delivery of deliveries) seen.push(await shaOf(worker.taskOf(delivery)));
      worker.settleAll(deliveries);
    };
    const unaware = await hub.workBatch(to, handler);
    await expect(hub.request({ to, payload: upload(DATA) })).rejects.toThrow('largePayloads');
    await unaware.close();
    await hub.workBatch(to, handler, { largePayloads: true });
    await hub.request({ to, payload: upload(DATA) });
    expect(seen).toEqual([sha(DATA)]);
  });

  test('an uploaded result stays in its mailbox if a batch handler lacks that option', async () => {
    await hub.work(to, (task) => (task.id === 'large' ? upload(DATA) : ''), { concurrency: 1 });
    const seen: string[] = [];
    const unaware = await hub.workBatch(`reply:${to}`, (deliveries, worker) => {
      seen.push(...deliveries.map((delivery) => worker.resultOf(delivery).taskId));
      worker.settleAll(deliveries);
    });
    await hub.publishBatch(['large', 'small'].map((id) => ({ to, id, requester: to })));
    await until(async () => seen.length > 0 && (await queued()).length === 0);
    await unaware.close();
    expect([seen, await shaOf((await hub.results(to).next()).value)]).toEqual([['small'], sha(DATA)]);
  });
});

describe('a broken connection', () => {
  function* cutAfter(mebibytes: number) {
    for (let sent = 0; sent <= mebibytes; sent++) {
      if (sent === mebibytes) proxy.cut();
      yield Buffer.alloc(MIB, sent);
    }
  }
  const lazily = (chunks: Iterable<Buffer>) => Readable.from(chunks, { highWaterMark: 0 });

  test('a download resumes after a broken connection', async () => {
    const data = randomBytes(10 * MIB);
    await hub.publish({ to, payload: upload(data) });
    const chunks: Buffer[] = [];
    for await (const chunk of (await queued())[0]!.open()) if (chunks.push(chunk) === 1) proxy.cut();
    expect(sha(Buffer.concat(chunks))).toBe(sha(data));
  });

  test('the upload of a stream starts again if the connection breaks early', async () => {
    await hub.publish({ to, payload: upload(lazily(cutAfter(2))) });
    const expected = Buffer.concat([0, 1, 2].map((fill) => Buffer.alloc(MIB, fill)));
    expect(await shaOf((await queued())[0]!)).toBe(sha(expected));
  });

  test('the upload of a stream fails if the connection breaks late', async () => {
    await expect(hub.publish({ to, payload: upload(lazily(cutAfter(11))) })).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining("can't be read twice"),
    });
  });
});
