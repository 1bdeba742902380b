import { describe, expect, test } from '@jest/globals';
import fc from 'fast-check';
import type { BrokerLoad } from '../../../../src/core/placement/session-affinity.ts';
import { preferredBroker, overflow } from '../../../../src/core/placement/session-affinity.ts';

describe('the home of a session', () => {
  test.each([
    ['is the broker that has most to do with it', { a: 1, b: 3 }, 'b'],
    ['is any of those that have as much, if this one has nothing to do with it', { a: 2, b: 2 }, 'a'],
    ['is here if others have little more to do with it', { self: 2, a: 1, b: 4 }, undefined],
    ['is elsewhere if that is worth a reconnect', { self: 2, a: 1, b: 4.1 }, 'b'],
    ['is nowhere if nobody has', {}, undefined],
  ])('%s', (_, ties, home) => {
    expect(preferredBroker('self', new Map(Object.entries(ties)))).toBe(home);
  });
});

const berth = (id: string, sessions: number, loadScore = 0): BrokerLoad => ({ id, sessions, loadScore });

describe('sessions overflow', () => {
  test('to the broker that has fewest', () => {
    expect(overflow('round-robin', berth('self', 90), [berth('a', 30), berth('b', 0)])).toEqual({
      to: 'b',
      share: 50 / 90,
    });
  });

  test('to the broker with the lowest load, whatever sessions it has', () => {
    const others = [berth('a', 0, 0.5), berth('b', 900, 0.1)];
    expect(overflow('capacity', berth('self', 10, 0.9), others)).toMatchObject({ to: 'b' });
  });

  test('not for small differences, not alone, and not if they shall stay', () => {
    expect(overflow('owner', berth('self', 11), [berth('a', 10)])).toBeUndefined();
    expect(overflow('capacity', berth('self', 10, 0.3), [berth('a', 0, 0.2)])).toBeUndefined();
    expect(overflow('owner', berth('self', 11), [])).toBeUndefined();
    expect(overflow('stay', berth('self', 1000), [berth('a', 0)])).toBeUndefined();
  });

  test('so that in the end all have about as many, and nobody moves any more', () => {
    fc.assert(
      fc.property(fc.array(fc.nat(500), { minLength: 2, maxLength: 8 }), (counts) => {
        const brokers = counts.map((sessions, index) => berth(`b${index}`, sessions));
        for (let round = 0; round < 200; round++) {
          for (let self = 0; self < brokers.length; self++) {
            const others = brokers.filter((_, index) => index !== self);
            const excess = overflow('owner', brokers[self]!, others);
            if (!excess) continue;
            const moving = Math.ceil(brokers[self]!.sessions * excess.share * 0.1);
            const to = brokers.findIndex(({ id }) => id === excess.to);
            brokers[self] = berth(`b${self}`, brokers[self]!.sessions - moving);
            brokers[to] = berth(`b${to}`, brokers[to]!.sessions + moving);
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
