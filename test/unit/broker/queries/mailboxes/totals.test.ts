import { expect, test } from '@jest/globals';
import { attached, mailboxTotals, oldestHeld } from '../../../../../src/broker/queries/mailboxes/totals.ts';
import { SimBrokers } from '../../../../support/sim/fakes/sim-brokers.ts';

const SHARDS = 4;

/** A broker with a busy worker, an idle worker, a listener, and a mailbox without attachments. */
function setUp() {
  const world = new SimBrokers(SHARDS);
  const [gateway] = world.start('a');
  const attach = [
    { attachment: 1, mailbox: 'busy', window: 1 },
    { attachment: 2, mailbox: 'idle', window: 5 },
    { attachment: 3, mailbox: 'idle', listener: true },
  ];
  const client = gateway!.connect({ hello: { incarnation: 1 }, attach });
  const tasks = ['busy', 'busy', 'nobody', 'nobody', 'nobody'].map((to) => ({ to, type: 'review' }));
  client.send({ publish: [{ batch: 1n, tasks }] });
  world.clock.advance(2000);
  let turns = 0;
  const soon = (run: () => void): void => {
    turns++;
    setImmediate(run);
  };
  return { owners: gateway!.broker.owners, pace: { now: () => world.clock.now(), soon }, turns: () => turns };
}

test('queued tasks are counted by the reason why they wait', async () => {
  const { owners, pace } = setUp();
  expect(await mailboxTotals(owners, pace)).toMatchObject({
    queued: 4,
    active: 1,
    backlog: 0,
    unserved: 3,
    unservedMailboxes: 1,
    oldestUnservedSeconds: expect.closeTo(2, 1),
  });
  expect([...(await oldestHeld(owners, pace, (type) => type))]).toEqual([['review', expect.closeTo(2, 1)]]);
});

test('attachments are counted with the credit of the workers', async () => {
  const { owners, pace } = setUp();
  expect(await attached(owners, pace)).toEqual({ workers: 2, listeners: 1, usedCredit: 1, freeCredit: 5 });
});

test('counting yields to the event loop between shards', async () => {
  const { owners, pace, turns } = setUp();
  await Promise.all([attached(owners, pace), oldestHeld(owners, pace, String)]);
  expect(turns()).toBe(2 * SHARDS);
});
