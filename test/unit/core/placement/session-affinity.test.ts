import { describe, expect, test } from '@jest/globals';
import type { BrokerLoad } from '../../../../src/core/placement/session-moves.ts';
import { overflow } from '../../../../src/core/placement/session-moves.ts';
import { NO_TRAFFIC, preferredBroker, roleOf } from '../../../../src/core/placement/session-affinity.ts';
import fc from '../../../support/fast-check.ts';
import { SessionModel } from '../../../support/fixtures/session-model.ts';

describe('preferredBroker', () => {
  test.each([
    ['a session prefers the broker with the highest affinity', { a: 1, b: 3 }, 'b'],
    ['a session without affinity to this broker prefers the first of equal brokers', { a: 2, b: 2 }, 'a'],
    [
      'a session stays if no broker has more than twice the affinity of this one',
      { self: 2, a: 1, b: 4 },
      undefined,
    ],
    [
      'a session moves if a broker has more than twice the affinity of this one',
      { self: 2, a: 1, b: 4.1 },
      'b',
    ],
    ['a session without any affinity has no preferred broker', {}, undefined],
  ])('%s', (_, affinities, preferred) => {
    expect(preferredBroker('self', new Map(Object.entries(affinities)))).toBe(preferred);
  });
});

const loadOf = (id: string, sessions: number, loadScore = 0): BrokerLoad => ({ id, sessions, loadScore });

describe('overflow', () => {
  test('excess sessions go to the broker with the fewest sessions', () => {
    expect(overflow('round-robin', loadOf('self', 90), [loadOf('a', 30), loadOf('b', 0)])).toEqual({
      to: 'b',
      share: 50 / 90,
    });
  });

  test('in capacity mode, excess sessions go to the broker with the lowest load', () => {
    const others = [loadOf('a', 0, 0.5), loadOf('b', 900, 0.1)];
    expect(overflow('capacity', loadOf('self', 10, 0.9), others)).toMatchObject({ to: 'b' });
  });

  test('no sessions move for a small imbalance, without other brokers, or in stay mode', () => {
    expect(overflow('owner', loadOf('self', 11), [loadOf('a', 10)])).toBeUndefined();
    expect(overflow('capacity', loadOf('self', 10, 0.3), [loadOf('a', 0, 0.2)])).toBeUndefined();
    expect(overflow('owner', loadOf('self', 11), [])).toBeUndefined();
    expect(overflow('stay', loadOf('self', 1000), [loadOf('a', 0)])).toBeUndefined();
  });

  test('repeated rebalancing converges, so that no sessions move any more', () => {
    fc.assert(
      fc.property(fc.array(fc.nat(500), { minLength: 2, maxLength: 8 }), (counts) => {
        const brokers = counts.map((sessions, index) => loadOf(`b${index}`, sessions));
        for (let round = 0; round < 200; round++) {
          for (let self = 0; self < brokers.length; self++) {
            const others = brokers.filter((_, index) => index !== self);
            const excess = overflow('owner', brokers[self]!, others);
            if (!excess) continue;
            const moving = Math.ceil(brokers[self]!.sessions * excess.share * 0.1);
            const to = brokers.findIndex(({ id }) => id === excess.to);
            brokers[self] = loadOf(`b${self}`, brokers[self]!.sessions - moving);
            brokers[to] = loadOf(`b${to}`, brokers[to]!.sessions + moving);
          }
        }
        for (const self of brokers) {
          const others = brokers.filter(({ id }) => id !== self.id);
          expect(overflow('owner', self, others)).toBeUndefined();
        }
      }),
    );
  });
});

describe('roleOf', () => {
  // The session is at `a`. Shard 0 is at `a`, shard 1 at `b`, shard 2 at the saturated `c`, and shard 3 has no owner.
  const view = { self: 'a', ownerOf: (shard) => 'abc'[shard], utilizationOf: (id) => Number(id === 'c') };
  const OCR = { 'type:ocr~0': 0, 'type:ocr~1': 1 };
  const FREE = { kind: 'free' };
  const SPREAD = { kind: 'spread', capability: 'type:ocr' };
  const boundTo = (broker: string) => ({ kind: 'bound', broker });

  test.each([
    ['a worker belongs at its owner, wherever its results are', { clerk: 1, 'reply:x': 0 }, {}, boundTo('b')],
    ['a worker follows even a saturated owner', { clerk: 2 }, {}, boundTo('c')],
    ['a worker follows its busier mailbox', { idle: 0, busy: 1 }, { received: [0, 50] }, boundTo('b')],
    ['a worker stays while its shard has no owner', { clerk: 3 }, {}, boundTo('a')],
    ['a requester is free', { 'reply:web': 1, 'reply:web#s': 1 }, { published: [0, 999] }, FREE],
    ['a heavy publisher belongs at its only target', {}, { published: [0, 1000] }, boundTo('b')],
    ['a heavy publisher avoids a saturated owner', {}, { published: [0, 0, 5000] }, FREE],
    ['a heavy publisher with several targets is free', {}, { published: [2000, 3000] }, FREE],
    ['an idle mailbox does not hold a busy requester', { inbox: 1 }, { publishedToSplit: 500 }, FREE],
    ['a worker of a split capability is spread', { ...OCR, inbox: 2 }, { received: [0, 500] }, SPREAD],
    ['a worker of two split capabilities counts for one', { 'type:pdf~0': 2, ...OCR }, {}, SPREAD],
    [
      'a busy mailbox outweighs idle partitions',
      { ...OCR, inbox: 2 },
      { received: [0, 0, 500] },
      boundTo('c'),
    ],
  ])('%s', (_, mailboxes, traffic, role) => {
    const spec = { listener: false };
    const attachments = Object.entries(mailboxes).map(([mailbox, shard]) => ({ mailbox, shard, spec }));
    expect(roleOf(attachments, { ...NO_TRAFFIC, ...traffic }, view)).toEqual(role);
  });
});

describe('the session balancers of a cluster', () => {
  test('workers follow their shard in one run, also right after an earlier move', () => {
    const model = new SessionModel(3);
    model.connect(10, 0, { mailbox: 'clerk' });
    for (const owner of [1, 0, 2]) {
      model.moveShard(0, owner);
      model.run(1);
      expect(model.sessions[owner]).toBe(10);
    }
  });

  test('a worker whose tasks come in bursts from several brokers leaves each one once in 30 s', () => {
    const model = new SessionModel(3);
    const bursts = [1, 0, 2, 0, 1, 0, 2, 0, 1, 0].values();
    model.connect(1, 0, { mailbox: 'clerk', received: () => [0, 0, 0].with(bursts.next().value!, 50) });
    expect(model.run(10)).toBe(2);
  });

  test('a client that does not follow is redirected once in ten minutes', () => {
    const model = new SessionModel(2);
    model.connect(1, 1, { mailbox: 'clerk', follows: false });
    expect([model.run(200), model.run(200)]).toEqual([1, 1]);
  });

  test.each(['clerk', 'type:ocr'])('workers of %s that do not follow hold back no others', (mailbox) => {
    const model = new SessionModel(2);
    model.connect(300, 1, { mailbox, follows: false });
    model.connect(5, 1, { mailbox });
    model.connect(240, 0, { mailbox });
    model.run(30);
    expect(model.sessions).toEqual([245, 300]);
  });

  test.each([1, 2, 3])(
    'workers of a split capability spread over its owners, and then stay (seed %i)',
    (seed) => {
      const model = new SessionModel(5, seed);
      model.owners[4] = 0;
      model.connect(6, 0, { mailbox: 'type:ocr' });
      model.connect(2, 4, { mailbox: 'type:ocr' });
      model.run(40);
      expect(model.sessions).toEqual([2, 2, 2, 2, 0]);
      expect(model.run(100)).toBe(0);
    },
  );

  test.each([1, 2, 3])('requesters leave overloaded brokers, and then stay (seed %i)', (seed) => {
    const model = new SessionModel(4, seed);
    model.connect(8, 0, { load: 0.15 });
    model.connect(50, 1, { load: 0.02 });
    model.connect(300, 2, {});
    model.run(100);
    expect(Math.max(...model.loads)).toBeLessThan(0.7);
    expect(model.run(100)).toBe(0);
  });

  test.each([
    ['one heavy requester', 1, 1],
    ['the requesters of a lightly loaded broker', 2, 0.25],
  ])('nothing moves for %s', (_, count, load) => {
    const model = new SessionModel(2);
    model.connect(count, 0, { load });
    expect(model.run(100)).toBe(0);
  });

  test('requesters stay in their pool', () => {
    const model = new SessionModel(2);
    model.pools[1] = 'gpu';
    model.connect(20, 0, { load: 0.05 });
    expect(model.run(20)).toBe(0);
  });

  test('requesters wait while the shards of their broker change', () => {
    const model = new SessionModel(2);
    model.connect(2, 0, { load: 0.5 });
    for (let run = 0; run < 10; run++) {
      model.brokers[0]!.owners = [];
      expect(model.run(2)).toBe(0);
    }
    expect(model.run(1)).toBe(1);
  });
});
