/** Journals of both replay versions during the rolling upgrade from release 0.3.0. */
import { expect } from '@jest/globals';
import type { Hub, ReceivedTask, TaskContext } from '../../../src/client/index.ts';
import { poll } from '../polling.ts';
import type { BrokerProcess } from '../sandbox.ts';
import { end, untilState } from '../task-views.ts';
import { CURRENT, REPLAY_1_RELEASE as release } from '../versions.ts';
import type { Order } from './order.ts';
import type { Shop } from './shop.ts';

type OrdersByEnd = Record<'whileMixed' | 'atOldWorker' | 'atNewWorker', Order[]>;

/** The orders of one program. Call the methods in their order. The requester has the SDK of the release. */
export class JournalUpgrade {
  private readonly shop: Shop;
  private readonly requester: Hub;
  private readonly orders: OrdersByEnd;

  constructor(shop: Shop, requester: Hub) {
    this.shop = shop;
    this.requester = requester;
    const orders = () => shop.orders(requester);
    this.orders = { whileMixed: orders(), atOldWorker: orders(), atNewWorker: orders() };
  }

  /** An old worker begins journals while all brokers are old. */
  before(released: BrokerProcess): Promise<void> {
    return this.shop.begin(release, released, [...this.orders.whileMixed, ...this.orders.atNewWorker]);
  }

  /** Workers continue journals through the broker of the other version. A new worker still begins old journals. */
  async whileMixed(released: BrokerProcess, upgraded: BrokerProcess): Promise<void> {
    const { shop, orders } = this;
    await Promise.all([
      shop.advance(CURRENT, released, orders.whileMixed),
      shop.begin(CURRENT, upgraded, orders.atOldWorker),
    ]);
    await shop.expectOldJournalsToEnd(release, upgraded, orders.whileMixed);
  }

  /** Old journals end at both kinds of worker. New journals wait for a new worker. Call {@link replayEnabled} first. */
  async after(broker: BrokerProcess): Promise<void> {
    const { shop, orders } = this;
    const endAtOldWorker = async (): Promise<void> => {
      await shop.advance(CURRENT, broker, orders.atOldWorker);
      await shop.expectOldJournalsToEnd(release, broker, orders.atOldWorker);
    };
    await Promise.all([
      endAtOldWorker(),
      shop.expectOldJournalsToEnd(CURRENT, broker, orders.atNewWorker),
      this.runNewJournals(broker),
    ]);
  }

  private async runNewJournals(broker: BrokerProcess): Promise<void> {
    const { shop, requester } = this;
    const orders = shop.orders(requester);
    await shop.begin(CURRENT, broker, orders);
    await using old = shop.worker(release, broker, orders);
    for (const order of orders) {
      order.answerQuestion();
      await old.during(poll(async () => (await requester.getTask(order))?.waitsFor === 'old-workers'));
    }
    await shop.expectNewJournalsToEnd(broker, orders);
  }
}

/** Resolves when a client of this checkout knows that all brokers support replay version 2. */
export async function replayEnabled(hub: Hub): Promise<void> {
  const to = 'replay-probe';
  await hub.work(to, (_, { takeInputs }) => takeInputs('probe').catch(() => 'refused'));
  await poll(async () => (await hub.request({ to })).text() === '[]');
}

/** Checks that a new journal, which waits for a new worker, does not delay the old journal behind it in its mailbox. */
export async function expectOldJournalsToOvertake(current: Hub, released: Hub): Promise<void> {
  const mailbox = 'both-versions';
  const handler = (_: ReceivedTask, { ask }: TaskContext) => ask('OK?');
  for (const [id, hub] of Object.entries({ new: current, old: released })) {
    const worker = await hub.work(mailbox, handler);
    await hub.publish({ to: mailbox, id, retain: true, requester: '' });
    await untilState(hub, { mailbox, id }, 'suspended');
    await worker.close();
  }
  for (const id of ['new', 'old']) await released.answer({ mailbox, id }, id);
  await released.work(mailbox, handler);
  expect((await end(released, { mailbox, id: 'old' })).text()).toBe('old');
  expect(await released.getTask({ mailbox, id: 'new' })).toMatchObject({ waitsFor: 'old-workers' });
  await current.work(mailbox, handler);
  expect((await end(released, { mailbox, id: 'new' })).text()).toBe('new');
}
