/** The overview reports what stops tasks, and nothing for programs that work as intended. */
import { describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect, OUTAGE_RETRY, RetryLater } from '../../../src/client/index.ts';
import type { Settings, TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import type { Reply } from '../../support/clients/http-api.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

type Json = Reply['json'];

const YEARLY = { cron: '0 0 1 7 *' };
const never = (): Promise<never> => new Promise(() => {});
const single = brokers();

function addressOf({ embedded }: TestBroker): string {
  return `127.0.0.1:${embedded.grpcPort}`;
}

async function open(settings?: Settings) {
  const broker = await single.start(settings);
  const hub: Hub = await connect({ address: addressOf(broker), agent: 'ann', env: {}, logger: false });
  const http = new HttpClient(broker.embedded.httpPort);
  return { broker, hub, http, [Symbol.asyncDispose]: () => hub.close({ graceMs: 0 }) };
}

async function overviewWhen(http: HttpClient, isReady: (overview: Json) => boolean): Promise<Json> {
  let overview: Json;
  await until(async () => isReady((overview = (await http.get('/v1/overview')).json)));
  return overview;
}

/** The names of the affected mailboxes, for each reason that has any. */
function findings({ attention }: Json): Record<string, string[]> {
  const named = Object.entries<Json>(attention).map(([reason, { top }]) => [
    reason,
    top.map(({ mailbox }: Json) => mailbox),
  ]);
  return Object.fromEntries(named.filter(([, mailboxes]) => mailboxes.length > 0));
}

async function cli(broker: TestBroker, ...args: string[]): Promise<string> {
  return (await new TestTerminal().run(...args, '--broker', addressOf(broker))).stdout;
}

describe('mailboxes', () => {
  test('tasks whose type no worker accepts, and a throttle of 0, need attention', async () => {
    await using own = await open();
    const { hub, http } = own;
    await hub.work('docs', never, { types: ['pdf'], concurrency: 1, window: 1 });
    await hub.publishBatch(['pdf', 'pdf', 'tiff', 'tiff', 'png'].map((type) => ({ to: 'docs', type })));
    await http.get('/v1/throttles/mail*?limit=0', { method: 'PUT' });
    await hub.work('mail', () => 'sent');
    await hub.publish({ to: 'mail' });

    const overview = await overviewWhen(http, ({ totals }) => totals.queued === 5);
    expect(findings(overview)).toEqual({ unaccepted: ['docs'], stopped: ['mail'] });
    expect(overview.attention.unaccepted.top).toEqual([
      { mailbox: 'docs', tasks: 3, types: ['png', 'tiff'] },
    ]);
    expect(overview.attention.stopped.tasks).toBe(1);
  });

  test('the outage of a service needs attention', async () => {
    await using own = await open();
    const { hub, http } = own;
    const call = (): Promise<never> =>
      Promise.reject(Object.assign(new Error('overloaded'), { status: 503 }));
    await hub.work('model', (_, { step }) =>
      step('model', call, { retry: { ...OUTAGE_RETRY, maxAttempts: 1 } }),
    );
    await hub.publishBatch(Array.from({ length: 6 }, () => ({ to: 'model' })));
    const overview = await overviewWhen(http, ({ attention }) => attention.outage.mailboxes > 0);
    expect(findings(overview)).toEqual({ outage: ['model'] });
  });

  test('programs that work as intended raise nothing, and a pause only itself', async () => {
    await using own = await open();
    const { hub, http } = own;
    const options = { types: ['pdf'], concurrency: 1, window: 1 };
    for (const mailbox of ['paused', 'later', 'limited', 'busy']) await hub.work(mailbox, never, options);
    await hub.work('busy', never, { ...options, types: ['tiff'] });
    await hub.work('patient', () => Promise.reject(new RetryLater(600_000, { holdMailbox: true })));
    await hub.pause('paused');
    await http.get('/v1/throttles/paused?limit=0', { method: 'PUT' });
    await http.get('/v1/throttles/limited?limit=1&limit=1/1h', { method: 'PUT' });
    await hub.publishBatch([
      { to: 'paused', type: 'tiff' },
      { to: 'later', type: 'tiff', delay: 3_600_000 },
      { to: 'later', type: 'tiff', repeat: YEARLY },
      ...['pdf', 'pdf'].map((type) => ({ to: 'limited', type })),
      ...['pdf', 'tiff', 'pdf', 'tiff'].map((type) => ({ to: 'busy', type })),
      { to: 'patient' },
      { to: 'scaled-to-zero', delay: 3_600_000 },
      { to: 'scaled-to-zero', repeat: YEARLY },
    ]);
    const overview = await overviewWhen(http, ({ totals }) => totals.running === 3 && totals.queued >= 7);
    expect([findings(overview), overview.problems]).toEqual([{ paused: ['paused'] }, []]);
    expect(overview.totals.queued).toBe(7);
  });

  test('schedules and results are not listed as queued tasks', async () => {
    await using own = await open();
    const { broker, hub, http } = own;
    await hub.publish({ to: 'reports', repeat: YEARLY, requester: '' });
    await http.publish('extract');
    await hub.work('extract', () => 'done');
    await until(async () => (await http.get('/v1/mailboxes?prefix=dead:')).json.mailboxes.length > 0);

    expect((await http.get('/v1/mailboxes?prefix=reports')).json.mailboxes).toMatchObject([
      { queued: 0, delayed: 0, schedules: 1 },
    ]);
    const table = await cli(broker, 'mailboxes');
    expect(table).toMatch(/^MAILBOX +QUEUED +DELAYED +RUNNING +SCHEDULES +RESULTS +DEAD/);
    expect(table).toMatch(/^reports +0 +0 +0 +1 +0 +0 /m);
    expect(table).toMatch(/\nextract \(kept results\) +0 +0 +0 +0 +1 +0 .*\n$/);
    expect(JSON.parse(await cli(broker, 'mailboxes', 'dead:', '-o', 'json'))).toMatchObject([
      { mailbox: 'dead:reply:extract', queued: 1, results: 1 },
    ]);
  });
});

describe('brokers', () => {
  test('the only broker needs attention while it is drained', async () => {
    await using own = await open();
    const { broker, http } = own;
    const drain = `/v1/brokers/${broker.broker.id}/drain`;
    await http.post(drain);
    expect((await http.get('/v1/overview')).json.problems).toEqual([
      { kind: 'drained', brokers: [broker.broker.id] },
    ]);
    await http.get(drain, { method: 'DELETE' });
    await overviewWhen(http, ({ problems }) => problems.length === 0);
  });

  test('a task at a drained broker does not ask for a worker, which could not connect', async () => {
    await using own = await open();
    const { broker, hub, http } = own;
    await hub.publish({ to: 'docs', id: 'a' });
    await http.post(`/v1/brokers/${broker.broker.id}/drain`);
    await until(async () => /draining/.test(await cli(broker, 'task', 'why', 'a')));
  });

  test('a broker that refuses tasks for lack of memory needs attention', async () => {
    const { broker, embedded } = await single.start({ limits: { memoryHighWaterBytes: '64MiB' } });
    const { problems } = (await new HttpClient(embedded.httpPort).get('/v1/overview')).json;
    expect(problems).toEqual([{ kind: 'memoryFull', brokers: [broker.id] }]);
  });

  test('a lost broker and an outage of NATS need attention, and a planned stop does not', async () => {
    const nats = await NatsServer.start();
    const cluster = new TestCluster(nats, { shards: 4 });
    try {
      const [first, second] = [await cluster.add(), await cluster.add()];
      const http = new HttpClient(first.embedded.httpPort);
      const kindsOf = ({ problems }: Json): string[] => problems.map(({ kind }: Json) => kind);
      await http.post(`/v1/brokers/${second.broker.id}/drain`);
      await until(() => cluster.served.join() === '4,0');
      expect(kindsOf((await http.get('/v1/overview')).json)).not.toContain('drained');
      await second.stop();

      const victim = await cluster.addProcess('victim');
      await until(() => first.broker.owners.length === 2);
      await victim.end('SIGKILL');
      const { problems } = await overviewWhen(http, (overview) => kindsOf(overview).includes('lost'));
      expect(problems).toContainEqual({ kind: 'lost', brokers: [expect.stringMatching(/^victim-/)] });

      await nats.kill();
      await overviewWhen(http, (overview) => kindsOf(overview).includes('cutOff'));
      await nats.start();
    } finally {
      await cluster.remove();
      await nats.remove();
    }
  }, 90_000);
});
