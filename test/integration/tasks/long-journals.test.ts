/** Journals that exceed a log record, for a worker that writes its frames by hand. */
import { hash } from 'node:crypto';
import { globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { status } from '@grpc/grpc-js';
import { describe, expect, jest, test } from '@jest/globals';
import { HubError } from '../../../src/std/errors.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StepState } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { Agent } from '../../support/clients/agent.ts';
import { eventText, textContent } from '../../support/clients/event-text.ts';
import { Holder, Reader } from '../../support/clients/stream-clients.ts';
import { download, storedUploads, upload } from '../../support/clients/uploads.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const { start: startBroker } = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const KIB = 1024;
const MAILBOX = 'type:agent';
const TASK = { mailbox: MAILBOX, taskId: 'run' };
/** The largest tasks leave 1 MiB of a log record for events. */
const SMALL_RECORDS = { taskBytes: '6MiB' };
const FILE_LOG = { log: 'file', sync: 'none' };
const SHORT_GRACE = { payloadGraceMs: '1s' };

const start = (settings = {}) =>
  startBroker({ data: FILE_LOG, ...settings, limits: { ...SMALL_RECORDS, ...settings.limits } });
const resultOf = (id) => Buffer.alloc(100 * KIB, `<${id}>`);
const sha = (bytes) => hash('sha256', bytes).slice(0, 8);
const blobFiles = (hub, prefix) => globSync(join(hub.dir, `**/blobs/uploads/${prefix}*`));
const streamOf = ({ broker }) =>
  broker.owners.flatMap(({ state }) =>
    [...state.tasks.slots()].flatMap((slot) => state.streams.get(slot) ?? []),
  )[0];
const cli = (hub, ...args) =>
  new TestTerminal().run('--broker', `127.0.0.1:${hub.embedded.grpcPort}`, ...args);

async function take(hub) {
  const agent = await Agent.connect(hub, { readsJournals: true });
  await agent.attach(1, MAILBOX);
  return Holder.next(agent, MAILBOX);
}

async function begin(hub) {
  await hub.call(Broker.method.publish, { tasks: [{ id: TASK.taskId, to: MAILBOX, noReply: true }] });
  return take(hub);
}

/** Repeats a write while its refusal has a retry delay, and returns the final refusal. */
async function write(holder, fields) {
  for (;;) {
    const refusal = await holder.write(fields);
    if (!refusal?.retryAfterMs) return refusal;
    await sleep(refusal.retryAfterMs);
  }
}

function stepWrite(number) {
  const [id, result] = [`s${number}`, resultOf(number)];
  const step = {
    id,
    name: id,
    state: StepState.SUCCEEDED,
    result,
    resultBytes: result.length,
    chunkCount: 1,
  };
  return { chunks: [{ ...textContent(`text ${number}`), step: id }], steps: [step] };
}

/** Writes steps with a chunk each, until one is refused. Returns that refusal. */
async function writeSteps(holder, count, from = 0) {
  for (let number = from; number < from + count; number++) {
    const refusal = await write(holder, stepWrite(number));
    if (refusal) return { ...refusal, stored: number };
  }
  return undefined;
}

/** The events of so many steps, as {@link shown} lists them. */
function expected(count, withResults = true) {
  return Array.from({ length: count }, (_, number) => [
    `output text ${number}`,
    `s${number} ${withResults ? sha(resultOf(number)) : 'no result'}`,
  ]).flat();
}

function shown(events) {
  return events.flatMap((one) => {
    const { case: kind, value } = one.event;
    if (kind === 'step') return `${value.id} ${value.result.length > 0 ? sha(value.result) : 'no result'}`;
    if (kind === 'end') return value.incomplete ? 'incomplete end' : 'end';
    return kind === 'output' ? eventText(one) : [];
  });
}

async function journal(hub, holder) {
  const lease = holder && { sessionId: holder.agent.sessionId, lease: holder.lease };
  const events = [];
  for (;;) {
    const page = await hub.call(Broker.method.readJournal, { ...TASK, after: events.length, lease });
    events.push(...page.events);
    if (page.events.length === 0 || events.at(-1).event.case === 'end') return shown(events);
  }
}

async function output(hub) {
  const reader = new Reader(hub.subscribe(Broker.method.readEvents, TASK), 0);
  await reader.rest();
  return shown(reader.events);
}

async function settle(holder, send) {
  for (;;) {
    send(holder.agent, holder.lease);
    const [refusal] = (await holder.agent.settled()).refused;
    if (!refusal?.retryAfterMs) return expect(refusal).toBeUndefined();
    await sleep(refusal.retryAfterMs);
  }
}

const reject = (holder) =>
  settle(holder, (agent, lease) => agent.fail(lease, { error: 'no', retryable: false }));

async function fallAsleep(holder) {
  await settle(holder, (agent, lease) => agent.suspend(lease, { step: 'nap', sleepMs: 3_600_000n }));
  await holder.agent.drop();
}

const archived = ({ broker }) =>
  until(() =>
    broker.owners.every(
      ({ state, log }) =>
        log.logWriter.idle && state.sequence >= log.logWriter.written && state.records.bytes === 0,
    ),
  );

/** Waits until the collector has deleted a new, unused upload, and so everything that was unused before. */
async function collected(hub) {
  const { id } = await upload(hub, { mailbox: 'other' }, Buffer.from('unused'));
  await until(async () => !(await storedUploads(hub)).includes(id));
}

describe('a journal that exceeds a log record', () => {
  test('survives offloading, a restart and a replay, and is read by its worker and from the history', async () => {
    const hub = await start({ data: { ...FILE_LOG, cacheBytes: '1MiB' }, retention: SHORT_GRACE });
    const first = await begin(hub);
    expect(await writeSteps(first, 40)).toBeUndefined();
    await fallAsleep(first);
    await hub.restart();
    await hub.call(Broker.method.wakeTask, TASK);
    const second = await take(hub);
    expect(second.delivery.task.continuation.journal).toMatchObject({
      eventCount: 83,
      continuesAttempt: true,
    });
    expect(await journal(hub, second)).toEqual(expected(40));
    await reject(second);
    expect(await journal(hub)).toEqual([...expected(40), 'end']);
    await hub.call(Admin.method.replayDeadLetters, { mailbox: MAILBOX });
    const third = await second.next();
    expect(await writeSteps(third, 60, 40)).toBeUndefined();
    expect(streamOf(hub).bytes).toBeLessThan(1024 * KIB);
    await third.complete();
    await archived(hub);
    await collected(hub);
    expect(await journal(hub)).toEqual([...expected(100), 'end']);
    expect(await output(hub)).toEqual([...expected(100, false), 'end']);
  });

  test('follows its task to another shard and broker', async () => {
    const server = await nats.server();
    const cluster = await startCluster(server, 2, { shards: 4, limits: SMALL_RECORDS });
    const [one, other] = cluster.brokers;
    await until(() => cluster.brokers.every(({ broker }) => broker.owners.length === 2));
    const first = await begin(one);
    expect(await writeSteps(first, 15)).toBeUndefined();
    await fallAsleep(first);
    await one.call(Admin.method.setPlacement, {
      rules: [{ pool: 'default', match: { case: 'taskTypes', value: 'agent' }, spread: 4 }],
    });
    const hasMoved = ({ state }) =>
      state.mailboxes.entries().some(([name, id]) => name !== MAILBOX && state.mailboxes.queued[id] > 0);
    await until(() => cluster.brokers.some(({ broker }) => broker.owners.some(hasMoved)));
    await other.call(Broker.method.wakeTask, TASK);
    const second = await take(other);
    expect(await journal(one, second)).toEqual(expected(15));
    await second.complete();
    expect(await output(other)).toEqual([...expected(15, false), 'end']);
  });

  test('takes a result as large as a task, also if limits.streamBytes is small', async () => {
    const hub = await start({ limits: { streamBytes: '64KiB' } });
    const holder = await begin(hub);
    const result = Buffer.alloc(64 * KIB, 'r');
    for (let offset = 0; offset < 6 * 1024 * KIB; offset += result.length)
      expect(await write(holder, { parts: [{ step: 'large', offset, result }] })).toBeUndefined();
    await holder.emit('x'.repeat(40 * KIB));
    expect(await write(holder, { chunks: [textContent('x'.repeat(40 * KIB))] })).toMatchObject({
      limit: 'limits.streamBytes',
    });
  });

  test('leaves room for the sub-tasks of its root, and for their questions', async () => {
    const hub = await start();
    const root = await begin(hub);
    const text = 'x'.repeat(255 * KIB);
    for (let count = 0; count < 4; count++) await root.emit(text);
    const child = (number) => ({
      id: `${number}`.padEnd(200, '-'),
      to: 'child',
      noReply: true,
      parent: { mailbox: MAILBOX, id: TASK.taskId },
    });
    const tasks = Array.from({ length: 100 }, (_, number) => child(number));
    await until(async () => {
      const { refused } = await root.agent.publish(tasks);
      expect(refused.filter(({ retryAfterMs }) => retryAfterMs === 0)).toEqual([]);
      return refused.length === 0;
    });
    const stream = streamOf(hub);
    expect(stream).toMatchObject({ sealed: [expect.anything()], ledger: { size: 100 } });
    // The last questions fit only after another part.
    const worker = await Agent.connect(hub);
    await worker.attach(1, 'child', { window: 5 });
    for (let count = 0; count < 5; count++) await (await Holder.next(worker, 'child')).suspend(text);
    await until(() => stream.ledger.asking().length === 5);
    expect(stream.sealed.length).toBeGreaterThan(1);
  });
});

test('a task without steps is sealed only beyond a record, and keeps its inputs and their ids', async () => {
  const hub = await start();
  const answer = (inputId, questionNumber = 0) =>
    hub.call(Broker.method.sendInput, {
      ...TASK,
      inputId,
      questionNumber,
      content: textContent(inputId.repeat(2000)),
    });
  const chunks = Array.from({ length: 500 }, () => textContent('x'.repeat(500)));
  let holder = await begin(hub);
  const numbers = [];
  for (const [round, id] of ['a', 'b', 'c', 'd', 'e'].entries()) {
    for (let count = 0; count < 2; count++) expect(await write(holder, { chunks })).toBeUndefined();
    if (round === 1) expect(await storedUploads(hub)).toEqual([]);
    await settle(holder, (agent, lease) => agent.suspend(lease, { question: textContent('more?') }));
    numbers.push((await answer(id, await holder.questionAt(hub))).number);
    holder = await holder.next();
  }
  expect(streamOf(hub).sealedTotals.inputCount).toBeGreaterThan(2);
  expect(holder.continuation.inputs).toEqual(['a', 'b', 'c', 'd', 'e'].map((id) => id.repeat(2000)));
  expect(await answer('a')).toMatchObject({ number: numbers[0], duplicate: true });
  await holder.complete();
  await archived(hub);
  expect(await answer('b')).toMatchObject({ number: numbers[1], duplicate: true });
  expect(await output(hub)).toHaveLength(5001);
});

describe('limits', () => {
  test('limits.journalBytes refuses a step permanently, repeated chunks only later, and the rest stays readable', async () => {
    const hub = await start({ limits: { journalBytes: '1500KiB' } });
    const holder = await begin(hub);
    expect(await writeSteps(holder, 20)).toMatchObject({
      stored: 14,
      limit: 'limits.journalBytes',
      message: expect.stringContaining('raise the limit'),
    });
    const chunks = [{ ...textContent('x'.repeat(250 * KIB)), step: 's0', repeated: true }];
    for (let count = 0; count < 23; count++) expect(await write(holder, { chunks })).toBeUndefined();
    expect((await write(holder, { chunks })).message).toContain('may repeat at most');
    await reject(holder);
    expect((await journal(hub)).slice(0, 28)).toEqual(expected(14));
  });

  test("a journal that exceeds its namespace's quota fails", async () => {
    const namespacesFile = nats.file('namespaces: [{ name: default, limits: { queuedBytes: 1500000 } }]');
    const hub = await start({ auth: { namespacesFile } });
    expect(await writeSteps(await begin(hub), 40)).toMatchObject({ limit: 'namespaces.queuedBytes' });
  });

  test('writes wait while the blob store is down', async () => {
    const hub = await start();
    const holder = await begin(hub);
    const down = jest.spyOn(hub.broker.log.blobs, 'create').mockReturnValue({
      write: (_chunks, done) => setImmediate(() => done(new HubError('unavailable', 'the disk is away'))),
    });
    expect(await writeSteps(holder, 10)).toBeUndefined();
    await until(async () => (await holder.write(stepWrite(10))).message.includes('the disk is away'));
    down.mockRestore();
    expect(await writeSteps(holder, 5, 10)).toBeUndefined();
    expect(await journal(hub, holder)).toEqual(expected(15));
  });

  test('without a blob store, a journal ends with its log record', async () => {
    const hub = await start();
    hub.broker.log.blobs = undefined;
    expect(await writeSteps(await begin(hub), 20)).toMatchObject({
      stored: 10,
      message: expect.stringContaining('no blob store'),
    });
  });
});

describe('blobs', () => {
  test('readers of output need no results, damage is DATA_LOSS, and an ended task has what is left', async () => {
    const hub = await start({ data: { ...FILE_LOG, cacheBytes: '1MiB' } });
    const holder = await begin(hub);
    await writeSteps(holder, 15);
    const [{ events }] = streamOf(hub).sealed;
    const ref = { id: events.id, size: BigInt(events.size), sha256: Buffer.from(events.sha256, 'base64') };
    await expect(download(hub, { ref })).rejects.toMatchObject({ code: status.NOT_FOUND });
    await until(() => hub.broker.ownerOf(MAILBOX).offload.sealer.pendingBlobs.length === 0);
    for (const path of blobFiles(hub, 's1')) writeFileSync(path, readFileSync(path).fill('?', 50, 51));
    await expect(journal(hub, holder)).rejects.toMatchObject({
      code: status.DATA_LOSS,
      message: expect.stringMatching(/uploads\/s1-\S+ has a checksum mismatch/),
    });
    await holder.complete();
    await archived(hub);
    expect(await output(hub)).toEqual([...expected(15, false), 'end']);
    expect((await journal(hub)).slice(0, 4)).toEqual(expected(2, false));
    for (const path of blobFiles(hub, 'e1')) rmSync(path);
    await hub.restart();
    const { events: page } = await hub.call(Broker.method.readJournal, TASK);
    expect(shown(page)).toEqual(['incomplete end']);
  });

  test('take the large step results of a short journal when it ends, so that the history can drop them', async () => {
    const hub = await start({
      retention: SHORT_GRACE,
      history: { maxBytes: '1MiB' },
      limits: { taskBytes: '4MiB' },
    });
    const holder = await begin(hub);
    await writeSteps(holder, 12);
    expect(await storedUploads(hub)).toEqual([]);
    await holder.complete();
    await archived(hub);
    await until(() => blobFiles(hub, 's1').length === 0);
    await hub.restart();
    expect(await journal(hub)).toEqual([...expected(12, false), 'end']);
  });

  test('stay with a dead letter, and end with their task if the history omits its payloads', async () => {
    const hub = await start({ retention: SHORT_GRACE, history: { enabled: true, omitPayloads: [MAILBOX] } });
    const holder = await begin(hub);
    await writeSteps(holder, 15);
    await reject(holder);
    await collected(hub);
    await hub.call(Admin.method.replayDeadLetters, { mailbox: MAILBOX });
    const again = await holder.next();
    expect(await journal(hub, again)).toEqual(expected(15));
    await again.agent.drop();
    await hub.call(Broker.method.cancelTask, TASK);
    // The owner holds the record for a minute, unless its quota is short.
    jest.spyOn(hub.broker.ownerOf(MAILBOX).streams.quota, 'fill', 'get').mockReturnValue(0.9);
    await until(async () => (await storedUploads(hub)).length === 0);
  });

  test.each(['backup', 'import'])('%s carries them', async (command) => {
    const [source, target] = [await start(), await start()];
    const first = await begin(source);
    await writeSteps(first, 15);
    await fallAsleep(first);
    const file = join(source.dir, 'backup');
    if (command === 'import') await source.stop();
    else expect(await cli(source, 'backup', file)).toMatchObject({ code: 0 });
    const args = command === 'import' ? ['import', '--data-dir', source.dir] : ['restore', file];
    expect(await cli(target, ...args)).toMatchObject({ code: 0 });
    await target.call(Broker.method.wakeTask, TASK);
    const second = await take(target);
    expect(await journal(target, second)).toEqual(expected(15));
    if (command === 'import') return;
    await second.complete();
    await archived(target);
    const third = await start({ retention: SHORT_GRACE });
    expect(await cli(target, 'backup', `${file}2`)).toMatchObject({ code: 0 });
    expect(await cli(third, 'restore', `${file}2`)).toMatchObject({ code: 0 });
    await collected(third);
    expect(await journal(third)).toEqual([...expected(15), 'end']);
  });
});
