import { describe, expect, test } from '@jest/globals';
import { pickByFreeCapacity, loadScore, type LoadMetrics } from '../../../../src/core/placement/load.ts';
import fc from '../../../support/fast-check.ts';

const idle: LoadMetrics = { activeAgents: 0, tasksPerSecond: 0, cpu: 0, memory: 0, eventLoopUtilization: 0 };
const capacity = { activeAgents: 1000, tasksPerSecond: 200_000, cpu: 2, memory: 4e9 };

describe('loadScore', () => {
  test.each<[string, Partial<LoadMetrics>, number]>([
    ['nothing', {}, 0],
    ['agents', { activeAgents: 500 }, 0.5],
    ['tasks', { tasksPerSecond: 50_000 }, 0.25],
    ['CPU', { cpu: 1.5 }, 0.75],
    ['memory', { memory: 1e9 }, 0.25],
    ['the event loop', { eventLoopUtilization: 0.9 }, 0.9],
    ['the most utilized resource', { activeAgents: 100, cpu: 1.5, memory: 1e9 }, 0.75],
    ['an overcommitted resource, capped at 1', { memory: 5e9 }, 1],
  ])('the load score is the used share of %s', (_, load, score) => {
    expect(loadScore({ ...idle, ...load }, capacity)).toBeCloseTo(score);
  });

  test('the load score ignores resources without a known limit', () => {
    const load = { ...idle, activeAgents: 5, cpu: 1 };
    expect(loadScore(load, { ...capacity, activeAgents: 0 })).toBe(0.5);
  });

  test('the load score is between 0 and 1, and monotonic in each metric', () => {
    const amount = fc.double({ min: 0, max: 1e12, noNaN: true });
    const load = fc.record({
      activeAgents: amount,
      tasksPerSecond: amount,
      cpu: amount,
      memory: amount,
      eventLoopUtilization: fc.double({ min: 0, max: 1, noNaN: true }),
    });
    const member = fc.constantFrom('activeAgents', 'tasksPerSecond', 'cpu', 'memory');
    fc.assert(
      fc.property(load, member, amount, (load, member, more) => {
        const score = loadScore(load, capacity);
        expect(score).toBeGreaterThanOrEqual(0);
        expect(score).toBeLessThanOrEqual(1);
        const busier = loadScore({ ...load, [member]: load[member] + more }, capacity);
        expect(busier).toBeGreaterThanOrEqual(score);
      }),
    );
  });
});

describe('pickByFreeCapacity', () => {
  const brokers = [
    { id: 'busy', loadScore: 0.75 },
    { id: 'idle', loadScore: 0 },
    { id: 'full', loadScore: 1 },
  ];

  test('a broker is picked in proportion to its free capacity', () => {
    const chosen = Array.from(
      { length: 1000 },
      (_, number) => pickByFreeCapacity(brokers, number / 1000)!.id,
    );
    const count = (id: string): number => chosen.filter((one) => one === id).length;
    expect(count('busy')).toBeGreaterThan(180);
    expect(count('idle')).toBeGreaterThan(3 * count('busy'));
    expect(count('full')).toBeLessThan(20);
  });

  test('a full broker is picked if there is no other, and none if there are no brokers', () => {
    expect(pickByFreeCapacity([brokers[2]!], 0.999)?.id).toBe('full');
    expect(pickByFreeCapacity([], 0)).toBeUndefined();
  });
});
