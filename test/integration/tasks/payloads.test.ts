import { hash, randomBytes } from 'node:crypto';
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { status } from '@grpc/grpc-js';
import { describe, expect, test } from '@jest/globals';
import { blobOf, markerName } from '../../../src/broker/payloads/upload-format.ts';
import * as sdk from '../../../src/client/index.ts';
import { keptMailbox } from '../../../src/core/mailbox-name.ts';
import { Admin, ErasureState } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { EventBus, TaskStatus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { Agent } from '../../support/clients/agent.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { writeBlob } from '../../support/clients/blob-calls.ts';
import { filesWith } from '../../support/files.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';
import { beginUpload, download, storedUploads, upload } from '../../support/clients/uploads.ts';

// Brokers are removed before the NATS servers that they use.
const { start } = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const MIB = 2 ** 20;
const DATA = randomBytes(MIB + 300_001);
const SMALL = Buffer.from('some bytes');
const TASK = { mailbox: 'ocr' };
const RESULT = { mailbox: 'ocr', isResult: true };
const READER = { readsPayloadRefs: true };
const SHORT_GRACE = { retention: { payloadGraceMs: '1s' } };
const TASKS = '/v1/mailboxes/ocr/tasks';

function sha(bytes: Uint8Array): string {
  return hash('sha256', bytes);
}

function refusal(code: status, text: string): object {
  return { code, message: expect.stringContaining(text) };
}

async function attached(hub: TestBroker, mailbox: string, hello = READER, more = {}): Promise<Agent> {
  const agent = await Agent.connect(hub, hello);
  await agent.attach(1, mailbox, more);
  return agent;
}

/** Completes the next task of the worker with an uploaded result. */
async function completeLarge(hub: TestBroker, worker: Agent, mailbox = 'ocr', bytes = SMALL) {
  const { lease } = await worker.delivery();
  const payloadRef = await upload(hub, { mailbox, isResult: true }, bytes);
  worker.complete(lease, { payloadRef });
  expect((await worker.settled()).refused).toEqual([]);
  return payloadRef;
}

/** Waits until the collector has deleted a new, unused upload, and so everything that was unused before. */
async function collected(hub: TestBroker): Promise<void> {
  const { id } = await upload(hub, TASK, SMALL);
  await until(async () => !(await storedUploads(hub)).includes(id));
}

function emptied(hub: TestBroker): Promise<void> {
  return until(async () => (await storedUploads(hub)).length === 0);
}

describe('transfers', () => {
  test('an upload of any size is read back from any offset', async () => {
    const hub = await start({ data: { log: 'file' } });
    for (const size of [0, 1, MIB / 4, MIB, DATA.length]) {
      const bytes = DATA.subarray(0, size);
      const ref = await upload(hub, TASK, bytes);
      expect([ref.size, Buffer.from(ref.sha256).toString('hex')]).toEqual([BigInt(size), sha(bytes)]);
      for (const offset of [0, Math.floor(size / 3), size])
        expect(sha(await download(hub, { ref, offset: BigInt(offset) }))).toBe(sha(bytes.subarray(offset)));
      await expect(download(hub, { ref, offset: ref.size + 1n })).rejects.toThrow('beyond the end');
    }
  });

  test('an upload that is invalid or too large is refused, and leaves nothing', async () => {
    const hub = await start({ limits: { payloadBytes: '1MiB' } });
    expect((await Agent.connect(hub)).welcome!.limits!.payloadBytes).toBe(BigInt(MIB));
    await expect(upload(hub, TASK, DATA)).rejects.toThrow('limits.payloadBytes');
    await expect(beginUpload(hub, { ...TASK, size: 2n ** 60n }, SMALL).ref).rejects.toThrow(
      'limits.payloadBytes',
    );
    await expect(upload(hub, { ...TASK, size: 3n }, SMALL)).rejects.toThrow('more bytes have arrived');
    await expect(upload(hub, { ...TASK, size: 30n }, SMALL)).rejects.toThrow('only 10 bytes');
    await expect(upload(hub, { ...TASK, chunk: DATA }, SMALL)).rejects.toThrow('chunk: must have at most');
    await expect(upload(hub, { mailbox: 'dead:ocr' }, SMALL)).rejects.toThrow('only the broker writes');
    expect(await storedUploads(hub)).toEqual([]);
  });

  test('a cancelled upload is deleted at once, and frees its slot and its quota', async () => {
    const hub = await start({ limits: { payloadTransfers: 1, mailboxBytes: '2MiB' } });
    const { call, ref } = beginUpload(hub, { ...TASK, size: BigInt(DATA.length) }, DATA);
    await until(() => hub.broker.log.usage(0).taken > MIB);
    await expect(upload(hub, TASK, SMALL)).rejects.toThrow('limits.payloadTransfers');
    call.cancel();
    await expect(ref).rejects.toMatchObject({ code: status.CANCELLED });
    await emptied(hub);
    await expect(upload(hub, TASK, DATA)).resolves.toBeDefined();
  });

  test('a flipped bit and a truncated file are DATA_LOSS that names the damage', async () => {
    const hub = await start({ data: { log: 'file' } });
    const ref = await upload(hub, TASK, DATA);
    const [file] = globSync(`${hub.dir}/**/${ref.id}`);
    const stored = readFileSync(file!);
    stored[300_000]! ^= 1;
    writeFileSync(file!, stored);
    await expect(download(hub, { ref })).rejects.toMatchObject(
      refusal(status.DATA_LOSS, 'checksum mismatch in the block at byte 262144'),
    );
    await (await Agent.connect(hub)).publish([{ id: 'a', to: 'ocr', payloadRef: ref }]);
    const http = new HttpClient(hub.embedded.httpPort);
    await expect(http.get(`${TASKS}/a/payload`)).rejects.toMatchObject({ code: 'ECONNRESET' });
    writeFileSync(file!, stored.subarray(0, MIB));
    await expect(download(hub, { ref })).rejects.toMatchObject(refusal(status.DATA_LOSS, 'truncated'));
    expect((await http.get(`${TASKS}/a/payload`)).json).toMatchObject({ status: 500, code: 'corrupt' });
  });

  test('unused uploads fill their mailbox and namespace, also after a restart, but leave room for results', async () => {
    const namespacesFile = nats.file('namespaces: [{ name: acme, limits: { queuedBytes: 3000000 } }]');
    const hub = await start({
      data: { log: 'file' },
      limits: { mailboxBytes: '2MiB' },
      auth: { namespacesFile },
    });
    const acme = { 'agenthub-namespace': 'acme' };
    await upload(hub, TASK, DATA, acme);
    await hub.restart();
    await expect(upload(hub, TASK, DATA, acme)).rejects.toThrow(
      /the mailbox ocr has no room.*limits.mailboxBytes/,
    );
    await upload(hub, { mailbox: 'second' }, DATA, acme);
    await expect(upload(hub, { mailbox: 'third' }, DATA, acme)).rejects.toThrow('namespaces.queuedBytes');
    await upload(hub, { ...TASK, parentMailbox: 'planner' }, DATA, acme);
    await upload(hub, RESULT, DATA, acme);
    await upload(hub, TASK, DATA);
  });

  test('a nearly full log refuses the payload of a task, but not of a sub-task or a result', async () => {
    const hub = await start({ data: { log: 'file', maxBytes: '16MiB', segmentBytes: '1MiB' } });
    await upload(hub, TASK, Buffer.alloc(11 * MIB - hub.broker.log.usage(0).taken));
    const size = BigInt(DATA.length);
    await expect(upload(hub, { ...TASK, size }, DATA)).rejects.toThrow('data.maxBytes');
    await upload(hub, { ...TASK, parentMailbox: 'planner', size }, DATA);
    await expect(upload(hub, { ...TASK, parentMailbox: 'planner' }, Buffer.alloc(6 * MIB))).rejects.toThrow(
      'RESOURCE_EXHAUSTED',
    );
    await upload(hub, RESULT, Buffer.alloc(6 * MIB));
    await expect(upload(hub, RESULT, Buffer.alloc(3 * MIB))).rejects.toThrow('RESOURCE_EXHAUSTED');
  });
});

describe('references', () => {
  test('a forged, foreign or misplaced reference is refused, and the other tasks keep their order', async () => {
    const hub = await start();
    const worker = await attached(hub, 'ocr');
    const ref = await upload(hub, TASK, SMALL);
    const tasks = [
      { payloadRef: { ...ref, id: '../../log' } },
      { payloadRef: { ...ref, id: ref.id.slice(0, -32) + '0'.repeat(32) } },
      { payloadRef: { ...ref, sha256: Buffer.alloc(32) } },
      { payloadRef: await upload(hub, TASK, SMALL, { 'agenthub-namespace': 'acme' }) },
      { payloadRef: await upload(hub, { mailbox: 'other' }, SMALL) },
      { payloadRef: await upload(hub, RESULT, SMALL) },
      { payloadRef: ref, payload: SMALL },
      { payloadRef: ref, id: 'large' },
      { id: 'small' },
    ];
    const { refused } = await worker.publish(tasks.map((task) => ({ to: 'ocr', ...task })));
    expect(refused.toSorted((a, b) => a.index - b.index).map(({ code }) => status[code])).toEqual([
      ...Array(4).fill('NOT_FOUND'),
      ...Array(3).fill('INVALID_ARGUMENT'),
    ]);
    expect(await worker.ids(2)).toEqual(['large', 'small']);
  });

  test('a completion with a forged reference fails the attempt', async () => {
    const hub = await start();
    const [worker, requester] = [await attached(hub, 'ocr'), await attached(hub, 'reply:me')];
    await requester.publish([{ to: 'ocr', requester: 'me', maxAttempts: 1 }]);
    worker.complete((await worker.delivery()).lease, { payloadRef: { id: 'forged' } });
    expect((await requester.delivery()).result).toMatchObject({
      outcome: Outcome.FAILED,
      error: expect.stringContaining('does not exist'),
    });
  });

  test('a goodbye does not overtake a completion whose upload is being checked', async () => {
    const hub = await start();
    const [worker, requester] = [await attached(hub, 'ocr'), await attached(hub, 'reply:me')];
    await requester.publish([{ to: 'ocr', requester: 'me' }]);
    const { lease } = await worker.delivery();
    const payloadRef = await upload(hub, RESULT, SMALL);
    const verdict = { case: 'completed', value: { payloadRef } } as const;
    worker.send({ settle: [{ batch: 1n, settlements: [{ lease, verdict }] }], goodbye: true });
    expect((await requester.delivery()).result!.payloadRef!.id).toBe(payloadRef.id);
    await until(() => hub.broker.sessions.get(worker.sessionId) === undefined);
  });

  test('an upload stays while anything refers to it or writes it, across a restart, and is then deleted', async () => {
    const hub = await start({ data: { log: 'file' }, ...SHORT_GRACE });
    const worker = await attached(hub, 'ocr');
    const ids: string[] = [];
    const publish = async (id: string, to: string, more = {}) => {
      const task = { id, to, payloadRef: await upload(hub, { mailbox: to }, SMALL), ...more };
      expect((await worker.publish([task])).refused).toEqual([]);
      ids.push(task.payloadRef.id);
      return task;
    };
    const queued = await publish('queued', 'idle');
    await publish('schedule', 'idle', { repeat: { cron: '0 0 29 2 *' } });
    await publish('child', 'idle', { parent: { mailbox: 'idle', id: 'queued' } });
    await publish('dead', 'ocr');
    worker.fail((await worker.delivery()).lease, { error: 'no' });
    await worker.settled();
    await worker.publish([
      { to: 'ocr', requester: 'away' },
      { to: 'ocr', requester: 'me', keepResult: true },
    ]);
    ids.push((await completeLarge(hub, worker)).id, (await completeLarge(hub, worker)).id);
    await worker.attach(2, 'reply:me');
    worker.complete((await worker.delivery()).lease);
    await worker.settled();
    await publish('broadcast', '*');
    await worker.delivery();

    await hub.restart();
    const slow = beginUpload(hub, TASK, DATA);
    await collected(hub);
    slow.call.end();
    ids.push((await slow.ref).id);
    expect((await storedUploads(hub)).sort()).toEqual(ids.sort());

    for (const [mailbox, taskId] of [
      ['idle', 'queued'],
      ['idle', 'schedule'],
      ['ocr', 'broadcast'],
    ])
      await hub.call(Broker.method.cancelTask, { mailbox, taskId });
    for (const mailbox of ['dead:ocr', 'reply:away', keptMailbox('ocr')])
      await hub.call(Admin.method.purgeMailbox, { mailbox });
    await emptied(hub);
    await expect(download(hub, { ref: queued.payloadRef })).rejects.toMatchObject({ code: status.NOT_FOUND });
    const { refused } = await (await Agent.connect(hub)).publish([queued, { ...queued, id: 'new' }]);
    expect(refused).toMatchObject([{ index: 1, code: status.NOT_FOUND }]);
  });

  test('an erasure deletes its uploads and those of evicted tasks, but none that another task has', async () => {
    const hub = await start({ data: { log: 'file', sync: 'none' }, ...SHORT_GRACE });
    const [requester, worker] = [await Agent.connect(hub, READER), await attached(hub, 'ocr')];
    const results = [];
    for (const contextId of ['secret', 'other']) {
      await requester.publish([{ to: 'ocr', contextId, retain: true, noReply: true }]);
      results.push(await completeLarge(hub, worker, 'ocr', Buffer.from(contextId)));
    }
    const evicted = await upload(hub, RESULT, Buffer.from('secret'));
    await writeBlob(hub.broker.log, blobOf(markerName(evicted.id, Date.now() + 3_600_000, '1')), SMALL);
    const own = await upload(hub, { mailbox: 'idle' }, Buffer.from('secret'));
    const shared = await upload(hub, { mailbox: 'idle' }, SMALL);
    await requester.publish([
      { to: 'idle', noReply: true, contextId: 'secret', payloadRef: own },
      { to: 'idle', noReply: true, contextId: 'secret', payloadRef: shared },
      { to: 'idle', noReply: true, payloadRef: shared },
    ]);

    const { erasure } = await hub.call(Admin.method.eraseTasks, {
      selector: { case: 'contextId', value: 'secret' },
    });
    const state = async () => (await hub.call(Admin.method.getErasure, { id: erasure!.id })).erasure!.state;
    await until(async () => (await state()) !== ErasureState.DELETING);
    for (const ref of [own, results[0]])
      await expect(download(hub, { ref })).rejects.toMatchObject({ code: status.NOT_FOUND });
    await until(async () => (await state()) === ErasureState.DONE);
    expect(filesWith('secret', hub.dir)).toEqual([]);
    await collected(hub);
    expect(String(await download(hub, { ref: results[1] }))).toBe('other');
    expect(await download(hub, { ref: shared })).toEqual(SMALL);
  });

  test('an upload stays while only an offloaded task refers to it', async () => {
    const hub = await start({ data: { log: 'file', cacheBytes: '1MiB' }, ...SHORT_GRACE });
    const agent = await Agent.connect(hub);
    // Only its headers can make such a task large enough to be offloaded.
    const headers = { note: 'x'.repeat(2000) };
    await agent.publish([{ to: 'ocr', headers, payloadRef: await upload(hub, TASK, SMALL) }]);
    const { state } = hub.broker.ownerOf('ocr')!;
    const [slot] = state.tasks.slots();
    await agent.publish(Array.from({ length: 8 }, () => ({ to: 'ocr', payload: DATA.subarray(0, MIB / 4) })));
    await until(() => state.offloadedOf(slot!)?.entry !== undefined);
    await hub.restart();
    await collected(hub);

    const { task } = await (await attached(hub, 'ocr', READER, { window: 1 })).delivery();
    expect(await download(hub, { ref: task!.payloadRef })).toEqual(SMALL);
  });

  test('the event bus and a GetTask without the header get failures in place of references', async () => {
    const hub = await start();
    const results = hub.subscribe(EventBus.method.subscribeToTaskResults, { requesterAgentId: 'me' });
    hub.subscribe(EventBus.method.subscribeToTasks, { agentId: 'old' });
    const worker = await attached(hub, 'ocr');
    await worker.publish([
      { to: 'old', requester: 'me', payloadRef: await upload(hub, { mailbox: 'old' }, SMALL) },
    ]);
    const failure = (text: string) => ({
      status: TaskStatus.FAILED,
      errorMessage: expect.stringContaining(text),
    });
    expect(await results.next()).toMatchObject(failure('a large payload of 10 bytes'));
    await worker.publish([{ id: 'a', to: 'ocr', requester: 'me', keepResult: true }]);
    const { id } = await completeLarge(hub, worker);
    expect(await results.next()).toMatchObject(failure(`GET ${TASKS}/a/result`));
    const get = (metadata = {}) =>
      hub.call(Broker.method.getTask, { mailbox: 'ocr', taskId: 'a', includeResult: true }, metadata);
    expect((await get()).result!.outcome).toBe(Outcome.FAILED);
    expect((await get({ 'agenthub-reads-payload-refs': '1' })).result!.payloadRef!.id).toBe(id);
  });
});

describe('the HTTP API', () => {
  const limits = { taskBytes: '256KiB', payloadBytes: '2MiB' };

  test('a download is resumed with Range, whether the payload is large or not', async () => {
    const http = new HttpClient((await start({ limits })).embedded.httpPort);
    for (const size of [1000, DATA.length]) {
      const path = `${(await http.post(TASKS, DATA.subarray(0, size))).headers.location}/payload`;
      const { etag } = (await http.get(path, { method: 'HEAD' })).headers;
      const get = async (range: string, tag = etag) => {
        const response = await http.open(path, { headers: { range, 'if-range': tag } });
        return [response.statusCode, response.headers['content-range'], sha(await buffer(response))];
      };
      const part = (first: number, last: number) => [
        206,
        `bytes ${first}-${last}/${size}`,
        sha(DATA.subarray(first, last + 1)),
      ];
      expect(await get('bytes=7-')).toEqual(part(7, size - 1));
      expect(await get(`bytes=7-${size - 9}`)).toEqual(part(7, size - 9));
      expect(await get('bytes=-5')).toEqual(part(size - 5, size - 1));
      expect(await get('bytes=7-', '"other"')).toEqual([200, undefined, sha(DATA.subarray(0, size))]);
      expect((await get(`bytes=${size}-`)).slice(0, 2)).toEqual([416, `bytes */${size}`]);
    }
  });

  test('a body of any size becomes the payload, with or without a length, and is downloaded as an attachment', async () => {
    const http = new HttpClient((await start({ limits })).embedded.httpPort);
    for (const framing of [{}, { 'transfer-encoding': 'chunked' }]) {
      for (const size of [0, 200_000, MIB / 4 - 1, DATA.length]) {
        const body = DATA.subarray(0, size);
        const { location } = (await http.post(TASKS, body, { ...framing, 'content-type': 'text/html' }))
          .headers;
        const path = `${location}/payload`;
        const { payload } = (await http.get(`${location}?payload=true`)).json;
        expect(payload.large).toEqual(size > 200_000 ? { bytes: size, sha256: sha(body), path } : undefined);
        const response = await http.open(path);
        expect(response.headers).toMatchObject({
          'content-type': 'application/octet-stream',
          'content-disposition': 'attachment',
        });
        expect(sha(await buffer(response))).toBe(sha(body));
        expect((await http.get(path, { method: 'HEAD' })).headers['content-length']).toBe(String(size));
        expect((await http.get(`${location}/result`)).status).toBe(404);
      }
      const tooLarge = await http.post(TASKS, Buffer.alloc(2 * MIB + 1), {
        ...framing,
        connection: 'keep-alive',
      });
      expect(tooLarge.json).toMatchObject({ status: 413, limit: 'limits.payloadBytes' });
    }
  });

  test('a body that breaks off leaves no task and no upload', async () => {
    const hub = await start({ limits });
    const socket = connect(hub.embedded.httpPort, '127.0.0.1');
    socket.write(`POST ${TASKS} HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n1f0000\r\n`);
    socket.write(DATA);
    await until(async () => (await storedUploads(hub)).length > 0);
    socket.destroy();
    await emptied(hub);
    expect((await hub.call(Broker.method.listTasks, TASK)).tasks).toEqual([]);
  });

  test('a dead letter is rerun with its payload, and the history then keeps the result but not the payload', async () => {
    const hub = await start({ limits, ...SHORT_GRACE });
    const http = new HttpClient(hub.embedded.httpPort);
    const worker = await attached(hub, 'ocr');
    const dead = (await http.post(TASKS, DATA)).headers.location;
    worker.fail((await worker.delivery()).lease, { error: 'no' });
    await worker.settled();
    const task = (await http.post(`${dead}/rerun`)).headers.location;
    await hub.call(Admin.method.purgeMailbox, { mailbox: 'dead:ocr' });
    expect(sha(await buffer(await http.open(`${task}/payload`)))).toBe(sha(DATA));
    await completeLarge(hub, worker, 'ocr', DATA);
    await collected(hub);

    const large = { bytes: DATA.length, sha256: sha(DATA), path: `${task}/result` };
    expect((await http.get(task!)).json.result).toEqual({ large });
    const { token } = (await http.post(`${task}/tokens`)).json;
    expect(sha(await buffer(await http.open(`${large.path}?token=${token}`)))).toBe(sha(DATA));
    expect((await http.get(`${dead}/payload?token=${token}`)).status).toBe(403);
    expect((await http.get(`${task}/payload`)).status).toBe(404);
    expect((await http.post(`${task}/rerun`)).json.detail).toContain('does not keep its large payload');
  });

  test('the history has no references for a mailbox of history.omitPayloads', async () => {
    const hub = await start({ limits, history: { omitPayloads: 'ocr' } });
    const http = new HttpClient(hub.embedded.httpPort);
    await http.post(TASKS, DATA);
    await completeLarge(hub, await attached(hub, 'ocr'));
    const search = async () => (await hub.call(Broker.method.searchTasks, TASK)).records;
    await until(async () => (await search()).length > 0);
    const { task, result, payloadBytes, resultBytes } = (await search())[0]!;
    expect([task!.payloadRef, result!.payloadRef, payloadBytes, resultBytes]).toEqual([
      undefined,
      undefined,
      DATA.length,
      SMALL.length,
    ]);
  });

  test('an A2A client gets a failure with the path of a large result', async () => {
    const hub = await start();
    const worker = await attached(hub, 'ocr');
    const message = { messageId: 'm', role: 'ROLE_USER', parts: [{ text: 'read' }] };
    const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'SendMessage', params: { message } });
    const reply = new HttpClient(hub.embedded.httpPort).post('/a2a/ocr', body, {
      'content-type': 'application/json',
      'a2a-version': '1.0',
    });
    await completeLarge(hub, worker);
    expect((await reply).json.result.task.status).toMatchObject({
      state: 'TASK_STATE_FAILED',
      message: { parts: [{ text: expect.stringContaining(`GET ${TASKS}/`) }] },
    });
  });
});

test('in a cluster, any broker serves an upload, old receivers fail through the relay, and a new collector takes over', async () => {
  const cluster = await startCluster(await nats.server(), 2, { retention: { payloadGraceMs: '2s' } });
  await until(() => cluster.served.join() === '2,2');
  const owner = cluster.ownerOf('ocr')!;
  const gateway = cluster.brokers.find((hub) => hub !== owner)!;
  const requester = await attached(owner, 'reply:me');
  const payloadRef = await upload(gateway, TASK, DATA);
  const task = { to: 'ocr', requester: 'me', maxAttempts: 1, payloadRef };
  for (const listener of [false, true]) {
    const old = await attached(gateway, 'ocr', { readsPayloadRefs: false }, { listener, consume: listener });
    await requester.publish([task]);
    expect((await requester.delivery()).result!.error).toContain("its worker can't download");
    old.send({ goodbye: true });
    await until(
      () =>
        owner.broker.sessions.get(old.sessionId) === undefined &&
        owner.broker.ownerOf('ocr')!.queues.audience.size('') === 0,
    );
  }
  const listener = await attached(gateway, 'ocr', READER, { listener: true, consume: true });
  await requester.publish([task]);
  expect((await listener.delivery()).task!.payloadRef!.id).toBe(payloadRef.id);
  const consumed = await requester.delivery();
  requester.complete(consumed.lease);
  await requester.settled();
  const worker = await attached(gateway, 'ocr');
  await requester.publish([task]);
  await completeLarge(gateway, worker, 'ocr', DATA);
  const { result, lease } = await requester.delivery();
  requester.complete(lease);
  await requester.settled();
  expect(sha(await download(owner, { ref: result!.payloadRef }))).toBe(sha(DATA));

  const collector = cluster.brokers.find(({ broker }) => broker.shards.owner(0))!;
  const other = collector === owner ? gateway : owner;
  await collector.stop();
  await until(async () => (await storedUploads(other)).length < 2);
  expect(sha(await download(other, { ref: payloadRef }))).toBe(sha(DATA));
});

test('in a cluster, SDK clients at different brokers exchange an uploaded payload and result', async () => {
  const cluster = await startCluster(await nats.server(), 2);
  await until(() => cluster.served.join() === '2,2');
  const clientOf = ({ embedded }: TestBroker) =>
    sdk.connect({ address: `127.0.0.1:${embedded.grpcPort}`, logger: false });
  const owner = cluster.ownerOf('ocr')!;
  await using requester = await clientOf(owner);
  await using worker = await clientOf(cluster.brokers.find((hub) => hub !== owner)!);
  await worker.work('ocr', (task) => sdk.upload(task.open()));
  const result = await requester.request({ to: 'ocr', payload: sdk.upload(DATA) });
  expect([result.uploaded, sha(await buffer(result.open()))]).toEqual([true, sha(DATA)]);
});
