import { describe, expect, test } from '@jest/globals';
import { readHeartbeat, writeHeartbeat } from '../../../src/wire/documents/cluster-documents.ts';
import { SimCluster } from '../../support/sim/fakes/sim-cluster.ts';

/** Three brokers whose clocks agree. */
function threeBrokers(seed = 1) {
  const world = new SimCluster({ seed });
  const members = world.join('a', 'b', 'c');
  return {
    world,
    members,
    skewSeconds: () => members.map(({ cluster }) => Math.round(cluster.clockSkewMs() / 1000)),
    warnings: () =>
      members.map(({ warnings }) => warnings.filter(({ message }) => message.startsWith('clock skew'))),
  };
}

describe('clock skew', () => {
  test.each([
    ['a minute slow', -60_000, [60, 0, 0], [1, 0, 0]],
    ['a minute fast', 60_000, [0, 60, 60], [0, 1, 1]],
    ['slow, but within a second', -900, [1, 0, 0], [0, 0, 0]],
  ])('if one clock is %s, the slower brokers report that', (_, skewMs, seconds, warned) => {
    const { world, members, skewSeconds, warnings } = threeBrokers();
    members[0]!.life.skewMs = skewMs;
    world.clock.advance(1000);
    expect(skewSeconds()).toEqual(seconds);
    expect(warnings().map(({ length }) => length)).toEqual(warned);
  });

  test('the warning names the other broker, and is repeated every minute until the clock is corrected', () => {
    const { world, members, skewSeconds, warnings } = threeBrokers();
    members[2]!.life.skewMs = 5000;
    world.clock.advance(90_000);
    members[2]!.life.skewMs = 0;
    world.clock.advance(11_000);
    expect(skewSeconds()).toEqual([0, 0, 0]);
    world.clock.advance(60_000);
    const fields = { broker: 'c', behindMs: expect.closeTo(5000, -1) };
    expect(warnings()[0]).toMatchObject([{ fields }, { fields }]);
  });

  test('a few delayed heartbeats do not hide a skew', () => {
    const { world, members, skewSeconds } = threeBrokers();
    members[0]!.life.skewMs = -3000;
    world.clock.advance(1000);
    world.bus.delayMs = () => 4000;
    world.clock.advance(8000);
    expect(skewSeconds()).toEqual([3, 0, 0]);
  });

  test.each([1, 2, 3])('paused processes and a slow bus are no skew (seed %d)', (seed) => {
    const { world, members, warnings } = threeBrokers(seed);
    world.bus.repeats = 0.2;
    for (let round = 0; round < 20; round++) {
      const delayMs = world.random.chance(0.5) ? 1 : 20_000;
      world.bus.delayMs = () => world.random.float() * delayMs;
      for (const { life } of members) life[world.random.chance(0.3) ? 'pause' : 'resume']();
      world.clock.advance(world.random.float() * 10_000);
      expect(members.map(({ cluster }) => cluster.clockSkewMs())).toEqual([0, 0, 0]);
    }
    expect(warnings().flat()).toEqual([]);
  });

  test('a broker whose heartbeats have no time is live, and is left out of the comparison', () => {
    const { world, members, skewSeconds } = threeBrokers();
    const released = world.bus.end('released', world.clock);
    world.bus.sent = (from, subject, bytes) => {
      if (from !== 'c' || subject !== 'pulse') return;
      released.publish(subject, writeHeartbeat({ ...readHeartbeat(bytes), id: 'released', at: undefined }));
    };
    members[0]!.life.skewMs = -60_000;
    world.clock.advance(5000);
    expect(members[1]!.cluster.isLive('released')).toBe(true);
    expect(skewSeconds()).toEqual([60, 0, 0]);
  });
});
