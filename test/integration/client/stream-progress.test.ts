import { afterEach, expect, test } from '@jest/globals';
import type { Hub, StreamEvent } from '../../../src/client/index.ts';
import { connect, upload } from '../../../src/client/index.ts';
import { toStored } from '../../../src/client/ai-sdk/stored-values.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { eventsIn, follow, HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const hubs: Hub[] = [];

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
});

const { start } = brokers();

/** Starts a worker that reports 10%, then emits `a` and reports 60%, and then ends. Each part waits for `advance`. */
async function reporting() {
  const { embedded } = await start({});
  const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, logger: false });
  hubs.push(hub);
  let gate = Promise.withResolvers<void>();
  await hub.work('w', async function* (_task, job) {
    job.progress(10, 'reading');
    await gate.promise;
    yield 'a';
    job.progress(60, 'writing', { page: 2 });
    await gate.promise;
  });
  const advance = (): void => {
    gate.resolve();
    gate = Promise.withResolvers();
  };
  return { hub, embedded, advance };
}

function summary(event: StreamEvent): string {
  const name = `${event.number} ${event.kind}`;
  return event.kind === 'progress' ? `${name} ${event.progress.percent} ${event.progress.message}` : name;
}

test('a stream with progress has the reports between its events, whose numbers stay', async () => {
  const { hub, advance } = await reporting();
  const stream = hub.stream({ to: 'w' }, { progress: true });
  const seen: string[] = [];
  for await (const event of stream) {
    seen.push(summary(event));
    if (event.kind === 'progress') advance();
  }
  expect(seen).toEqual(['0 progress 10 reading', '1 attempt', '2 output', '2 progress 60 writing', '3 end']);
  const stored = await Array.fromAsync(hub.events(stream, { progress: true }), summary);
  expect(stored).toEqual(['1 attempt', '2 output', '3 end']);
});

test('a reader that resumes gets the latest report, but only if it asks for progress', async () => {
  const { hub, advance } = await reporting();
  const task = await hub.publish({ to: 'w', retain: true });
  const first = hub.events(task, { progress: true });
  for await (const event of first) {
    if (event.kind !== 'progress') continue;
    if (event.progress.percent === 60) break;
    advance();
  }
  const plain = hub.events(task, { after: 1 })[Symbol.asyncIterator]();
  await plain.next();
  const seen: string[] = [];
  for await (const event of hub.events(task, { after: first.cursor, progress: true })) {
    seen.push(summary(event));
    advance();
  }
  expect(seen).toEqual(['2 progress 60 writing', '3 end']);
  expect(await Array.fromAsync(plain, summary)).toEqual(['3 end']);
});

test('server-sent events have progress on request, without an id', async () => {
  const { embedded, advance } = await reporting();
  const http = new HttpClient(embedded.httpPort);
  const headers = { accept: 'text/event-stream', 'idempotency-key': 'a' };
  const post = async (more = {}) =>
    follow(
      await http.open('/v1/mailboxes/w/tasks?progress=true', {
        method: 'POST',
        headers: { ...headers, ...more },
      }),
    );
  const get = async (query: string) => follow(await http.open(`/v1/mailboxes/w/tasks/a/events${query}`));
  const published = await post();
  await until(() => published.text.includes('"percent":10'));
  advance();
  await until(() => published.text.includes('"percent":60'));
  const plain = await get('');
  const resumed = [await get('?after=2&progress=true'), await post({ 'last-event-id': '2' })];
  await until(() => resumed.every(({ text }) => text.includes('"percent":60')));
  advance();
  await Promise.all([published, plain, ...resumed].map(({ closed }) => closed));
  expect(published.text).toMatch(
    /\n\nevent: progress\ndata: \{"percent":60,"message":"writing","executor":"client-[\w-]+","at":"[^"]+","json":\{"page":2\},"contentType":"application\/json"\}\n\n/,
  );
  expect(eventsIn(published.text)).toEqual(eventsIn(plain.text));
  expect(plain.text).not.toContain('progress');
});

test('JSON.stringify writes the data of a report as JSON', async () => {
  const { hub, advance } = await reporting();
  const written: unknown[] = [];
  for await (const event of hub.stream({ to: 'w' }, { progress: true })) {
    if (event.kind !== 'progress') continue;
    written.push(JSON.parse(JSON.stringify(event)));
    advance();
  }
  expect(written).toMatchObject([{ progress: { percent: 10 } }, { progress: { json: { page: 2 } } }]);
});

test.each([
  ['text', 'héllo', '"text":"héllo"'],
  ['JSON', { id: 2n ** 60n + 1n, none: null }, '"json":{"id":1152921504606846977,"none":null}'],
  ['bytes', Buffer.of(255), '"data":"/w=="'],
  ['an upload', upload(Buffer.from('abc')), '"uploaded":true,"size":3'],
  ['nothing', undefined, '"contextId":""'],
])('JSON.stringify writes an end with %s readably', async (_what, value, expected) => {
  const { hub } = await reporting();
  await hub.work('result', () => value);
  const json = JSON.stringify((await Array.fromAsync(hub.stream({ to: 'result' }))).at(-1));
  expect(json).toContain(`${expected}},"incomplete":false}`);
  expect(json).toContain('"outcome":"succeeded"');
  expect(json).not.toContain('payload');
});

test('an end event is stored and refused like a copy without its toJSON', async () => {
  const { hub } = await reporting();
  await hub.work('result', () => 'text');
  const end = (await Array.fromAsync(hub.stream({ to: 'result' }))).at(-1);
  expect(toStored([end])).toEqual(toStored([{ ...end }]));
  await expect(async () => hub.publish({ to: 'w', payload: end })).rejects.toThrow(
    'a received task or result',
  );
});
