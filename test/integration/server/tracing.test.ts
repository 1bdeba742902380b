import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { trace } from '@opentelemetry/api';
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import { resourceFromAttributes } from '@opentelemetry/resources';
import { BasicTracerProvider, BatchSpanProcessor } from '@opentelemetry/sdk-trace-base';
import type { Hub, ReceivedTask } from '../../../src/client/index.ts';
import { Broker, connect, RetryLater } from '../../../src/client/index.ts';
import { EventBus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import type { SentSpan } from '../../support/obs/otlp.ts';
import { OtlpReceiver } from '../../support/obs/otlp.ts';

const { start } = brokers();
const { start: startCluster } = clusters();
const hubs: Hub[] = [];
const providers: BasicTracerProvider[] = [];
let receiver: OtlpReceiver;

beforeEach(async () => {
  receiver = await OtlpReceiver.start();
});

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  await Promise.all(providers.splice(0).map((provider) => provider.shutdown()));
  await receiver.close();
});

/** The tracer provider of a separate service. */
function program(name: string): BasicTracerProvider {
  const exporter = new OTLPTraceExporter({ url: `http://${receiver.address}/v1/traces` });
  const provider = new BasicTracerProvider({
    resource: resourceFromAttributes({ 'service.name': name }),
    spanProcessors: [new BatchSpanProcessor(exporter, { scheduledDelayMillis: 50 })],
  });
  providers.push(provider);
  return provider;
}

async function hubOf({ embedded }: TestBroker, traced?: string): Promise<Hub> {
  const tracer = traced === undefined ? {} : { tracer: program(traced).getTracer('test') };
  const hub = await connect({
    address: `127.0.0.1:${embedded.grpcPort}`,
    agent: traced ?? 'nobody',
    logger: false,
    ...tracer,
  });
  hubs.push(hub);
  return hub;
}

function one(spans: readonly SentSpan[], name: string): SentSpan {
  const found = spans.filter((span) => span.name === name);
  expect(found.map((span) => span.name)).toEqual([name]);
  return found[0]!;
}

describe('a request through two brokers', () => {
  let server: NatsServer;

  beforeAll(async () => {
    server = await NatsServer.start();
  });

  afterAll(() => server.remove());

  test('is one trace across the requester, both brokers and the worker', async () => {
    const cluster = await startCluster(server, 2, { shards: 4, tracing: { endpoint: receiver.address } });
    await until(() => cluster.served.join() === '2,2');
    const owner = cluster.ownerOf('clerk')!;
    const other = cluster.brokers.find((broker) => broker !== owner)!;
    const worker = await hubOf(other, 'clerk');
    await worker.work('clerk', (task) => `${task.text()} is done`);
    const requester = await hubOf(other, 'asker');
    const result = await requester.request({ to: 'clerk', type: 'file', payload: 'it' });
    expect(result.text()).toBe('it is done');

    const spans = await receiver.whenSent(5);
    expect(new Set(spans.map(({ traceId }) => traceId)).size).toBe(1);
    const request = one(spans, 'request task:file');
    const publish = one(spans, 'publish task:file');
    const accept = one(spans, 'accept task:file');
    const deliver = one(spans, 'deliver task:file');
    const process = one(spans, 'process task:file');
    expect([request.from, publish.from, process.from]).toEqual(['asker', 'asker', 'clerk']);
    expect([accept.from, deliver.from]).toEqual([other.broker.id, owner.broker.id]);
    expect(request.parent).toBe('');
    expect(publish.parent).toBe(request.spanId);
    expect([accept.parent, deliver.parent, process.parent]).toEqual(Array(3).fill(publish.spanId));
    expect(process.links).toEqual([publish.spanId]);
    expect(request.links).toEqual([process.spanId]);
    expect(process.attributes).toMatchObject({
      'messaging.system': 'agenthub',
      'messaging.operation.type': 'process',
      'messaging.destination.name': 'clerk',
      'messaging.message.id': result.taskId,
    });
  });
});

describe('a broker with a tracing endpoint', () => {
  const CALLER = { traceId: '4bf92f3577b34da6a3ce929d0e0e4736', spanId: '00f067aa0ba902b7' };
  const metadata = { traceparent: `00-${CALLER.traceId}-${CALLER.spanId}-01`, tracestate: 'vendor=1' };

  async function workOn(broker: TestBroker): Promise<ReceivedTask[]> {
    const got: ReceivedTask[] = [];
    const worker = await hubOf(broker);
    await worker.work('clerk', (task) => void got.push(task));
    return got;
  }

  test('continues the trace of a call, and propagates it to the worker in the task', async () => {
    const broker = await start({ tracing: { endpoint: receiver.address } });
    const got = await workOn(broker);
    const tasks = [{ to: 'clerk', type: 'file', headers: { tenant: 'a' } }];
    await broker.call(Broker.method.publish, { tasks }, metadata);
    const spans = await receiver.whenSent(2);
    const publish = one(spans, 'publish task:file');
    const deliver = one(spans, 'deliver task:file');
    expect([publish.traceId, publish.parent]).toEqual([CALLER.traceId, CALLER.spanId]);
    expect([deliver.traceId, deliver.parent]).toEqual([CALLER.traceId, publish.spanId]);
    expect(got[0]!.headers).toEqual({
      tenant: 'a',
      traceparent: `00-${CALLER.traceId}-${publish.spanId}-01`,
      tracestate: 'vendor=1',
    });
  });

  test('continues the trace of an event bus call, whose tasks have no headers', async () => {
    const broker = await start({ tracing: { endpoint: receiver.address } });
    const got = await workOn(broker);
    const task = {
      taskId: 't1',
      taskType: 'file',
      requesterAgentId: 'asker',
      responderAgentId: 'clerk',
    };
    await broker.call(EventBus.method.publishTask, { task }, metadata);
    const publish = one(await receiver.whenSent(2), 'publish task:file');
    expect(publish).toMatchObject({ traceId: CALLER.traceId, parent: CALLER.spanId });
    expect(got[0]!.headers).toMatchObject({ traceparent: `00-${CALLER.traceId}-${publish.spanId}-01` });
  });

  test('does not change a task that has its own traceparent', async () => {
    const broker = await start({ tracing: { endpoint: receiver.address } });
    const got = await workOn(broker);
    const headers = { traceparent: `00-${CALLER.traceId}-${CALLER.spanId}-01` };
    await broker.call(Broker.method.publish, { tasks: [{ to: 'clerk', headers }] });
    const accept = one(await receiver.whenSent(2), 'accept task');
    expect(accept).toMatchObject({ traceId: CALLER.traceId, parent: CALLER.spanId });
    expect(got[0]!.headers).toEqual(headers);
  });

  test('traces tasks that are published in a session', async () => {
    const hub = await hubOf(await start({ tracing: { endpoint: receiver.address } }));
    const { id } = await hub.publish({ to: 'clerk', type: 'file' });
    const { outcomes } = await hub.publishBatch([{ to: 'clerk' }, { to: 'clerk' }]);
    expect(outcomes.map(({ error }) => error)).toEqual([undefined, undefined]);
    const spans = await receiver.whenSent(3);
    expect(one(spans, 'publish task:file').attributes['messaging.message.id']).toBe(id);
  });

  test('marks the span of a refused publish with the error', async () => {
    const broker = await start({ tracing: { endpoint: receiver.address } });
    const tasks = [
      { to: 'clerk', type: 'file' },
      { to: 'reply:clerk', type: 'file' },
    ];
    const { ack } = await broker.call(Broker.method.publish, { tasks });
    expect(ack!.refused.map(({ index }) => index)).toEqual([1]);
    const spans = await receiver.whenSent(2);
    expect(spans.map(({ name, status }) => [name, status])).toEqual([
      ['publish task:file', 2],
      ['publish task:file', 0],
    ]);
  });

  test("respects the caller's sampling decision, and applies its ratio to new traces", async () => {
    const broker = await start({ tracing: { endpoint: receiver.address, ratio: 0 } });
    const got = await workOn(broker);
    const dropped = { traceparent: `00-${CALLER.traceId}-${CALLER.spanId}-00` };
    const kept = { traceparent: `00-${CALLER.traceId}-${CALLER.spanId}-01` };
    await broker.call(Broker.method.publish, { tasks: [{ to: 'clerk', type: 'a' }] });
    await broker.call(Broker.method.publish, { tasks: [{ to: 'clerk', type: 'b' }] }, dropped);
    await broker.call(Broker.method.publish, { tasks: [{ to: 'clerk', type: 'c' }] }, kept);
    const spans = await receiver.whenSent(2);
    expect(spans.map(({ name }) => name)).toEqual(['publish task:c', 'deliver task:c']);
    // The worker also gets the decision not to sample.
    expect(got.map(({ headers }) => headers['traceparent']!.slice(-2))).toEqual(['00', '00', '01']);
  });
});

describe('a client', () => {
  test('traces with the globally registered provider', async () => {
    const broker = await start();
    trace.setGlobalTracerProvider(program('asker'));
    try {
      const hub = await hubOf(broker);
      await hub.publish({ to: 'clerk', type: 'file' });
      await hub.publishBatch([
        { to: 'clerk', type: 'file' },
        { to: 'clerk', type: 'print' },
      ]);
      const spans = await receiver.whenSent(2);
      expect(
        spans.map(({ name, attributes }) => [name, attributes['messaging.batch.message_count']]),
      ).toEqual([
        ['publish task:file', undefined],
        ['publish task', 2],
      ]);
    } finally {
      trace.disable();
    }
  });

  test('adds no headers to its tasks if no provider is registered', async () => {
    const broker = await start();
    const hub = await hubOf(broker);
    const { id } = await hub.publish({ to: 'clerk' });
    const task = await hub.getTask({ mailbox: 'clerk', id, includeTask: true });
    expect(task!.task!.headers).toEqual({});
  });

  test('marks the span of a failed task with the error', async () => {
    const broker = await start();
    const hub = await hubOf(broker, 'clerk');
    await hub.work('clerk', () => {
      throw new Error('no paper');
    });
    await hub.publish({ to: 'clerk', type: 'print', maxAttempts: 1 });
    const spans = await receiver.whenSent(2);
    expect(one(spans, 'process task:print').status).toBe(2);
  });
});

describe('a broker with only a trace URL', () => {
  async function setUp() {
    const broker = await start({ console: { traceUrl: 'https://traces.test/{traceId}' } });
    const http = new HttpClient(broker.embedded.httpPort);
    const traceOf = async (path: string) => {
      const header = async () => (await http.get(`${path}?payload=true`)).json.headers?.traceparent;
      await until(async () => (await header()) !== undefined);
      return (await header()).split('-')[1];
    };
    return { hub: await hubOf(broker, 'clerk'), http, traceOf };
  }

  async function spansAfter(hub: Hub): Promise<SentSpan[]> {
    await hub.close();
    await providers[0]!.shutdown();
    return receiver.spans;
  }

  test('keeps all runs and sub-tasks of an untraced request in one trace, with one span for each wait', async () => {
    const { hub, http, traceOf } = await setUp();
    let [tries, passes, ends, child] = [0, 0, 0, ''];
    await hub.work('helper', ({ id }) => void (child = id));
    await hub.work('clerk', async (_task, job) => {
      await job.ask('Go on?', { answer: {} });
      await job.step('plan', () => 1);
      if (++passes === 1) throw new RetryLater(1);
      await job.request({ to: 'helper' });
      const body = async () => {
        await job.receive('paid', { timeoutMs: 1 }).catch((error: Error) => {
          if (error.name !== 'AnswerTimeout') throw error;
        });
        if (++tries === 1) throw new Error('no ink');
      };
      await job.step('print', body, { retry: { backoffMs: 1 } });
      await Promise.all([job.sleep(0), job.sleep(20)]);
      await job.sleep(0);
      if (++ends === 1) throw new Error('no paper');
    });
    const path = await http.publish('clerk', '', 'maxAttempts=1');
    const reaches = (state: string) => until(async () => (await http.get(path)).json.state === state);
    await reaches('suspended');
    const traceId = await traceOf(path);
    await http.post(`${path}/input`, 'yes');
    await reaches('failed');
    expect(await traceOf(path)).toBe(traceId);
    expect((await http.post('/v1/mailboxes/clerk/dead-letters/replay')).text).toContain(':1');
    await reaches('succeeded');
    expect([await traceOf(path), await traceOf(`/v1/mailboxes/helper/tasks/${child}`)]).toEqual([
      traceId,
      traceId,
    ]);

    const spans = await spansAfter(hub);
    expect(new Set(spans.map((span) => span.traceId))).toEqual(new Set([traceId]));
    const waits = spans.filter(({ name }) => name.startsWith('wait'));
    expect(waits.map(({ name, attributes }) => `${name} ${attributes['agenthub.wait.end']}`).sort()).toEqual([
      'wait ask input',
      'wait receive elapsed',
      ...Array(3).fill('wait sleep elapsed'),
    ]);
    expect(spans.find(({ spanId }) => spanId === one(spans, 'wait receive').parent)!.name).toBe('step print');
    expect(await traceOf((await http.post(`${path}/rerun`)).headers.location!)).not.toBe(traceId);
  });

  test('leaves the unfinished task of a changed schedule recognizable', async () => {
    const { hub, http } = await setUp();
    const unfinished = async () => (await http.get('/v1/mailboxes/clerk/tasks/tick')).json.unfinishedRun;
    await hub.publish({ to: 'clerk', id: 'tick', repeat: { cron: '* * * * * *' } });
    await until(async () => (await Array.fromAsync(hub.listTasks({ mailbox: 'clerk' }))).length === 2);
    const run = await unfinished();
    await until(() => Date.now() > Date.parse(run.slice('tick@'.length)) + 1000);
    await hub.publish({ to: 'clerk', id: 'tick', repeat: { cron: '0 0 1 1 *' } });
    expect(await unfinished()).toBe(run);
  });

  test('gives each task of a schedule its own trace', async () => {
    const { hub, traceOf } = await setUp();
    const got: ReceivedTask[] = [];
    await hub.work('clerk', (task) => void got.push(task));
    await hub.publish({ to: 'clerk', id: 'tick', repeat: { cron: '* * * * * *' }, headers: { tenant: 'a' } });
    await until(() => got.length >= 2);
    const spans = await spansAfter(hub);
    expect(new Set(spans.map(({ traceId }) => traceId)).size).toBe(got.length + 1);
    const { id, headers } = got[0]!;
    const span = spans.find(({ attributes }) => attributes['messaging.message.id'] === id)!;
    expect([await traceOf(`/v1/mailboxes/clerk/tasks/${id}`), headers['tenant']]).toEqual([
      span.traceId,
      'a',
    ]);
  });
});
