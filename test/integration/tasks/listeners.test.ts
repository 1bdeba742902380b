import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect, RetryLater } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { Agent } from '../../support/clients/agent.ts';
import { Inbox, until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

let nats: NatsServer;
let cluster: TestCluster;

beforeAll(async () => {
  nats = await NatsServer.start();
  // A new owner gives no task to a listener for the grace period.
  cluster = new TestCluster(nats, { shards: 2, session: { graceMs: 1000 } });
  for (let count = 0; count < 2; count++) await cluster.add();
  await until(() => cluster.served.every((shards) => shards === 1));
}, 60_000);

afterAll(async () => {
  await cluster.remove();
  await nats.remove();
});

// Each mailbox has the same owner in both runs, so one of them relays the listener.
describe.each([0, 1])('a listener at broker %i', (broker) => {
  function open(namespace = 'acme'): Promise<Hub> {
    const address = `127.0.0.1:${cluster.brokers[broker]!.embedded.grpcPort}`;
    return connect({ address, namespace, logger: false });
  }

  async function listen(hub: Hub, mailbox: string, options: Parameters<Hub['listen']>[2] = {}) {
    const heard = new Inbox<string>();
    await hub.listen(mailbox, (task) => heard.push(task.text()), options);
    return heard;
  }

  /** Waits until the owner of the mailbox has had the chance to deliver the task. */
  async function publishAndWait(hub: Hub, to: string, payload: string): Promise<() => Promise<unknown>> {
    const { id } = await hub.publish({ to, payload, delay: 1500 });
    const state = async () => (await hub.getTask({ mailbox: to, id }))?.state;
    await until(async () => ![undefined, 'delayed'].includes(await state()));
    return state;
  }

  test('leaves the tasks of a restarting worker in the mailbox, and gets each once', async () => {
    const to = 'type:refund';
    await using hub = await open();
    const heard = await listen(hub, to);
    const former = await hub.work(to, () => 'refunded');
    await hub.request({ to, payload: 'before' });
    await former.close();

    const request = hub.request({ to, payload: 'during' });
    expect(await (await publishAndWait(hub, to, 'later'))()).toBe('queued');
    let runs = 0;
    await hub.work(to, () => (runs++ === 0 ? Promise.reject(new RetryLater(1)) : 'refunded'));
    expect((await request).text()).toBe('refunded');
    await hub.request({ to, payload: 'after' });
    expect(await heard.take(4)).toEqual(['before', 'during', 'later', 'after']);
  });

  test('ends a task if it consumes, and other listeners get that task too', async () => {
    await using hub = await open();
    await using stranger = await open('default');
    const foreign = await listen(stranger, 'diary', { consume: true });
    const observed = await listen(hub, 'diary');
    const consumed = await listen(hub, 'diary', { consume: true });
    const state = await publishAndWait(hub, 'diary', 'entry');
    expect([await consumed.next(), await observed.next()]).toEqual(['entry', 'entry']);
    await until(async () => (await state()) === 'delivered');
    expect(foreign.pending).toEqual([]);
  });

  test('answers a request with an empty result if it consumes', async () => {
    await using hub = await open();
    const to = `minutes-${broker}`;
    await listen(hub, to, { consume: true });
    const result = await hub.request({ to, payload: 'entry' }, { timeoutMs: 4000 });
    expect([result.outcome, result.text()]).toEqual(['delivered', '']);
    await hub.work(`${to}-parent`, async (_task, context) => (await context.request({ to })).outcome);
    expect((await hub.request({ to: `${to}-parent` })).text()).toBe('delivered');
  });

  test('is no stream of the event bus, even if its session has the incarnation 0', async () => {
    await using hub = await open('default');
    const agent = await Agent.connect(cluster.brokers[broker]!, { incarnation: 0 });
    const [observed, consumed] = [`watched-${broker}`, `taken-${broker}`];
    const mailboxes = ['a', 'b'].flatMap((suffix) => [observed + suffix, consumed + suffix]);
    agent.send({
      attach: mailboxes.map((mailbox, at) => ({
        attachment: at + 1,
        mailbox,
        listener: true,
        consume: at % 2 === 1,
      })),
    });
    for (const suffix of ['a', 'b']) {
      expect((await hub.request({ to: consumed + suffix }, { timeoutMs: 4000 })).outcome).toBe('delivered');
      expect(await (await publishAndWait(hub, observed + suffix, 'entry'))()).toBe('queued');
    }
  });

  test('gets no second copy of a task that a worker has left to a consuming listener', async () => {
    await using hub = await open();
    const observed = await listen(hub, 'notes');
    const worker = await hub.work('notes', () => Promise.reject(new RetryLater(500)));
    await hub.publish({ to: 'notes', payload: 'first' });
    expect(await observed.next()).toBe('first');
    await worker.close();
    const consumed = await listen(hub, 'notes', { consume: true });
    expect(await consumed.next()).toBe('first');
    await hub.publish({ to: 'notes', payload: 'second' });
    expect(await observed.next()).toBe('second');
  });

  test('does not end a task of a type that no consuming listener accepts', async () => {
    const to = `log-${broker}`;
    await using hub = await open();
    const observed = await listen(hub, to);
    await listen(hub, to, { consume: true, types: ['audit'] });
    const state = await publishAndWait(hub, to, 'other');
    await hub.publish({ to, type: 'audit', payload: 'audit' });
    expect(await observed.next()).toBe('audit');
    expect(await state()).toBe('queued');
  });

  test('is a recipient of broadcasts, and serves its mailbox, only if it consumes', async () => {
    await using hub = await open(`radio-${broker}`);
    await listen(hub, 'observed');
    const consumed = await listen(hub, 'consumed', { consume: true });
    expect(await hub.publish({ to: '*', payload: 'news' })).toMatchObject({ recipients: 1 });
    expect(await consumed.next()).toBe('news');
    const { mailboxes } = await hub.call(Admin.method.listMailboxes, {});
    const served = mailboxes.filter(({ listeners }) => listeners > 0);
    expect(served.map(({ mailbox }) => mailbox)).toEqual(['consumed']);
  });
});
