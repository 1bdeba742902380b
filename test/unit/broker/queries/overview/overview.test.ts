import { expect, test } from '@jest/globals';
import type { Overview } from '../../../../../src/broker/queries/overview/overview.ts';
import { ClusterOverview } from '../../../../../src/broker/queries/overview/overview.ts';
import { NamespaceQuotas } from '../../../../../src/api/quotas/namespace-quotas.ts';
import { RecentLatencies } from '../../../../../src/obs/sliding-histogram.ts';
import { SimBrokers } from '../../../../support/sim/fakes/sim-brokers.ts';

/** Three brokers on a virtual clock. Those after the first `reporting` lack the RPCs. */
function setUp(reporting = 3) {
  const world = new SimBrokers(6);
  const { clock } = world;
  const brokers = world.start('a', 'b', 'c');
  const [cluster] = brokers.slice(0, reporting).map(({ broker }) => {
    const latencies = new RecentLatencies(clock, broker.metrics);
    const namespaceQuotas = new NamespaceQuotas({ broker, clock });
    const status = { loss: undefined, natsProblems: () => [] };
    return new ClusterOverview({ broker, clock, latencies, namespaceQuotas, status });
  });
  const attach = ['slow', 'flooded'].map((mailbox, index) => ({ attachment: index + 1, mailbox, window: 1 }));
  const client = brokers[0]!.connect({ hello: { incarnation: 1 }, attach });
  let batch = 0n;
  const publish = (to: string, length: number): void =>
    client.send({ publish: [{ batch: ++batch, tasks: Array.from({ length }, () => ({ to })) }] });
  async function settled<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    void promise.finally(() => (isSettled = true));
    while (!isSettled) {
      await new Promise(setImmediate);
      clock.advance(50);
    }
    return promise;
  }
  const overview = (): Promise<Overview> => settled(cluster!.overview(''));
  return { world, clock, publish, overview, flows: () => settled(cluster!.flows('')) };
}

test('a backlog that keeps rising is reported with its rate, and a burst is not', async () => {
  const { clock, publish, overview } = setUp();
  publish('flooded', 100);
  for (let second = 0; second < 45; second++) {
    publish('slow', 2);
    clock.advance(1000);
  }
  const { attention, samples, totals, missingBrokers } = await overview();
  expect(attention.growing).toEqual({
    mailboxes: 1,
    tasks: 89,
    top: [{ mailbox: 'slow', tasks: 89, oldestMs: expect.any(Number), growthPerMinute: 120 }],
  });
  expect([totals.queued, totals.running, missingBrokers]).toEqual([188, 2, []]);
  expect(samples.length).toBeGreaterThanOrEqual(14);
  expect(samples.at(-1)).toMatchObject({ accepted: expect.closeTo(2), completed: 0, running: 2 });
  expect(samples.at(-1)!.queued - samples.at(-2)!.queued).toBe(6);
  clock.advance(15_000);
  expect((await overview()).attention.growing.mailboxes).toBe(0);
});

test('the five mailboxes with the most tasks are named, whichever brokers have them', async () => {
  const { clock, publish, overview } = setUp();
  for (let tasks = 1; tasks <= 30; tasks++) publish(`m${tasks}`, tasks);
  clock.advance(1000);
  const { mailboxes, tasks, top } = (await overview()).attention.unserved;
  expect([mailboxes, tasks]).toEqual([30, 465]);
  expect(top.map(({ mailbox }) => mailbox)).toEqual(['m30', 'm29', 'm28', 'm27', 'm26']);
});

test('a broker that can not report is named, and the flows are truncated', async () => {
  const { overview, flows } = setUp(2);
  expect((await overview()).missingBrokers).toEqual(['c']);
  expect((await flows()).truncated).toBe(true);
});

test('a broker that has died is named until others have taken over its shards', async () => {
  const { world, clock, publish, overview } = setUp();
  for (let index = 0; index < 30; index++) publish(`m${index}`, 1);
  clock.advance(1000);
  world.bus.isolate('c');
  // Without the store, the shards stay assigned to the dead broker.
  for (const { store } of world.brokers) store.connect(false);
  world.brokers[2]!.broker.stop();
  expect((await overview()).missingBrokers).toEqual(['c']);
  for (const { store } of world.brokers.slice(0, 2)) store.connect(true);
  clock.advance(30_000);
  expect(await overview()).toMatchObject({ totals: { queued: 30 }, missingBrokers: [] });
});

test('a stopped broker takes no more samples', async () => {
  const { world, clock, overview } = setUp(1);
  clock.advance(6000);
  const { samples } = await overview();
  world.brokers[0]!.broker.stop();
  clock.advance(9000);
  expect((await overview()).samples).toEqual(samples);
});
