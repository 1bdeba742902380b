import { describe, expect, test } from '@jest/globals';
import fc from 'fast-check';
import type { BrokerLoad } from '../../../../src/core/placement/session-moves.ts';
import { overflow } from '../../../../src/core/placement/session-moves.ts';
import { preferredBroker } from '../../../../src/core/placement/session-affinity.ts';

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
