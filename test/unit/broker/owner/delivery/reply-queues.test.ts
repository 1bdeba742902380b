import { describe, expect, test } from '@jest/globals';
import type { SimClient } from '../../../../support/sim/fakes/sim-brokers.ts';
import { SimBrokers } from '../../../../support/sim/fakes/sim-brokers.ts';

const RESULTS = [{ attachment: 1, mailbox: 'reply:ann', window: 1 }];

/**
 * A session of ann at one of three brokers has requested two results, and holds the first. Another session of ann also
 * reads results.
 */
function setUp(where: 'owner' | 'gateway') {
  const world = new SimBrokers(6);
  world.start('a', 'b', 'c');
  const owner = world.ownerOf('reply:ann');
  const gateway = world.otherThan(owner);
  const requester = { owner, gateway }[where].connect({ hello: { incarnation: 1 }, attach: RESULTS });
  world.clock.advance(100);
  const tasks = ['1', '2'].map((id) => ({ id, to: 'clerk', requester: 'ann' }));
  requester.send({ publish: [{ batch: 1n, tasks }] });
  const worker = owner.connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'clerk', window: 10 }],
  });
  world.clock.advance(100);
  worker.send({ settle: [{ batch: 1n, settlements: worker.deliveries.map(({ lease }) => ({ lease })) }] });
  world.clock.advance(100);
  const other = owner.connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'reply:ann', window: 10 }],
  });
  world.clock.advance(3000);
  expect([requester.deliveries.length, other.deliveries.length]).toEqual([1, 0]);
  return { world, owner, gateway, third: world.otherThan(owner, gateway), asker: requester, other };
}

const countOf = ({ deliveries }: SimClient): number => deliveries.length;

describe.each(['owner', 'gateway'] as const)('the reply queue of a session at the %s', (where) => {
  test('results go to another session of the agent when their session stops reading them', () => {
    const { world, asker: requester, other } = setUp(where);
    requester.send({ detach: [{ attachment: 1 }] });
    world.clock.advance(3000);
    expect(countOf(other)).toBe(1);
  });

  test('results are kept for their session while their shard moves', () => {
    const { world, owner, third, asker: requester, other } = setUp(where);
    third.broker.cluster.move(owner.broker.shardOf('reply:ann'), third.broker.id, () => {});
    world.until(() => third.broker.ownerOf('reply:ann') !== undefined);
    world.clock.advance(3000);
    requester.send({ settle: [{ batch: 1n, settlements: [{ lease: requester.deliveries[0]!.lease }] }] });
    world.clock.advance(100);
    expect([countOf(requester), countOf(other)]).toEqual([2, 0]);
  });

  test.each(['owner', 'gateway', 'third'] as const)(
    'results are kept for their session while it moves to the %s',
    (to) => {
      const fixture = setUp(where);
      const { world, asker: requester, other } = fixture;
      requester.disconnect();
      world.clock.advance(3000);
      const hello = {
        incarnation: 2,
        sessionId: requester.welcome!.sessionId,
        inFlight: requester.deliveries.map(({ lease }) => lease),
        attachmentsComplete: true,
      };
      const attach = [{ attachment: 2, mailbox: 'ann', window: 1 }, ...RESULTS];
      const back = fixture[to].connect({ hello, attach });
      world.clock.advance(3000);
      back.send({ settle: [{ batch: 1n, settlements: [{ lease: requester.deliveries[0]!.lease }] }] });
      world.clock.advance(100);
      expect([countOf(back), countOf(other)]).toEqual([1, 0]);
    },
  );
});
