import { describe, expect, test } from '@jest/globals';
import { assign, UNASSIGNED } from '../../../../src/core/placement/assignment.ts';
import { NO_RULES } from '../../../../src/core/placement/pools.ts';
import { ShardBalancer } from '../../../../src/core/placement/shard-balancer.ts';
import { evenOut, holdingsOf } from '../../../../src/core/placement/shard-moves.ts';
import fc from '../../../support/fast-check.ts';
import { LoadModel } from '../../../support/fixtures/load-model.ts';

/** A settled cluster with four shards per broker. The arguments are the demands for the first shards of each broker. */
function clusterWith(...demands: number[][]): LoadModel {
  const model = new LoadModel(demands.length, 4 * demands.length);
  model.run(10);
  demands.forEach((own, broker) => load(model, `b${broker}`, own));
  return model;
}

function load(model: LoadModel, broker: string, demands: number[]): void {
  demands.forEach((demand, at) => (model.demand[model.shardsOf(broker)[at]!] = demand));
}

function movedShards(before: readonly string[], after: readonly string[]): number {
  return after.filter((owner, shard) => owner !== before[shard]).length;
}

describe('evenOut', () => {
  test('it never raises the highest work, moves no pinned shard, and balancing by count keeps its result', () => {
    const shardArbitrary = fc.record({ work: fc.nat(100), pin: fc.nat(30) });
    fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 7 }),
        fc.array(shardArbitrary, { size: 'medium' }),
        (count, shards) => {
          const ids = Array.from({ length: count }, (_, index) => `b${index}`);
          const members = ids.map((id) => ({ id, version: '1.0.0', draining: false }));
          const pins = Object.fromEntries(
            shards.flatMap(({ pin }, at) => (pin < count ? [[at, ids[pin]!]] : [])),
          );
          const work = shards.map((shard) => shard.work);
          const size = { shards: shards.length };
          const before = assign({ ...UNASSIGNED, pins }, members, size);
          const after = evenOut(before, ids, work);
          const [was, is] = [before, after].map(({ owners }) =>
            Math.max(...holdingsOf(owners, ids, work).map((holding) => holding.work)),
          );
          expect(is).toBeLessThanOrEqual(was!);
          expect(after.owners).toMatchObject(Object.assign([...after.owners], pins));
          expect(assign(after, members, size)).toEqual(after);
        },
      ),
    );
  });
});

describe('moves by load', () => {
  test('four hot shards of one broker are on four brokers within 20 s, and stay there', () => {
    const model = clusterWith([1, 1, 1, 1], [], [], []);
    model.run(20);
    expect(model.loads).toEqual([1, 1, 1, 1]);
    model.run(600);
    expect(model.moves).toHaveLength(3);
  });

  test.each([
    ['a lightly loaded cluster', [[0.25, 0.25], []]],
    ["a broker's only hot shard", [[2], []]],
    ['a small imbalance', [[0.6, 0.1, 0.1], [0.7]]],
    ['a move that would reverse the imbalance', [[0.45, 0.3], [0.47]]],
    ['brokers that are all saturated', [[1, 1, 1], [1.2]]],
  ])('nothing moves for %s', (_, demands) => {
    const model = clusterWith(...demands);
    model.run(600);
    expect(model.moves).toEqual([]);
  });

  test('a broker that is busy but not saturated waits 20 s', () => {
    const model = clusterWith([0.35, 0.35], []);
    model.run(20);
    expect(model.moves).toEqual([]);
    model.run(1);
    expect(model.moves).toMatchObject([{ from: 'b0', to: 'b1', toUtilization: 0 }]);
  });

  test('a saturated broker gives a shard away although its reports show little gain', () => {
    const model = clusterWith([0.6, 0.6, 0.6], [0.5]);
    model.run(60);
    expect(model.loads).toEqual([1.2, 1.1]);
  });

  test('short bursts move nothing', () => {
    const model = clusterWith([], []);
    model.run(600, (second) => load(model, 'b0', second % 5 < 3 ? [1, 1] : [0, 0]));
    expect(model.moves).toEqual([]);
  });

  test('a shard moves at most once a minute, also if the coordinator keeps changing', () => {
    const model = clusterWith([], []);
    model.balancers.push(new ShardBalancer());
    model.run(600, (second) => {
      if (second % 15 !== 0) return;
      model.balancers.reverse();
      model.demand.fill(0);
      load(model, `b${model.random.below(2)}`, [0.3, 0.3, 0.3, 0.3]);
    });
    const movedAt = new Map();
    for (const { shard, returned, second } of model.moves) {
      for (const one of [shard, returned]) {
        expect(second - (movedAt.get(one) ?? -Infinity)).toBeGreaterThanOrEqual(60);
        movedAt.set(one, second);
      }
    }
    expect(model.moves.length).toBeGreaterThan(8);
  });

  test.each([
    ['runs a release that reports no work', 'b1', () => ({})],
    ['is low on memory', 'b1', (report) => ({ ...report, isLowOnMemory: true })],
    ['suggests its hot shards', 'b0', (report) => ({ ...report, suggested: [0, 1] })],
  ])('nothing moves if a broker %s', (_, broker, distort) => {
    const model = clusterWith([1, 1], []);
    model.distort = (id, report) => (id === broker ? distort(report) : report);
    model.run(60);
    expect(model.moves).toEqual([]);
  });

  test('a broker that is busy only with relaying gives no shard away', () => {
    const model = clusterWith([0.01, 0.01, 0.01], [0.3]);
    model.distort = (id, report) => (id === 'b0' ? { ...report, utilization: 1 } : report);
    model.run(60);
    expect(model.moves).toEqual([]);
  });

  test('a broker without a hot shard gets one, although relaying makes all brokers look saturated', () => {
    const model = clusterWith([1, 1], [1], [1], []);
    model.distort = (_, report) => ({ ...report, utilization: 1 });
    model.run(600);
    expect([model.loads, model.moves.length]).toEqual([[1, 1, 1, 1], 1]);
  });

  test('a broker whose work is cheaper than estimated gets a shard', () => {
    const model = clusterWith([0.5, 0.5], [0.9]);
    model.distort = (id, report) => (id === 'b1' ? { ...report, utilization: 0.2 } : report);
    model.run(10);
    expect(model.moves).toMatchObject([{ from: 'b0', to: 'b1' }]);
  });

  test('a pinned shard stays, and the other hot shard of its broker leaves', () => {
    const model = clusterWith([0.5, 0.6], []);
    model.assignment = { ...model.assignment, pins: { 0: 'b0', 4: 'b1' } };
    model.run(60);
    expect(model.moves).toMatchObject([{ shard: 1, returned: 5 }]);
  });

  test('shards stay in their pool, and those of an abandoned pool are not swapped', () => {
    const pools = ['default', 'gpu', 'abandoned'].map((name, at) => ({ name, first: 4 * at, shards: 4 }));
    const model = new LoadModel(2, 12, { layout: { pools, rules: NO_RULES } });
    model.join(['g0', 'g1'], 'gpu');
    for (const broker of ['b0', 'g1']) load(model, broker, [1, 1]);
    model.run(60);
    expect(model.moves).toMatchObject([
      { from: 'b0', to: 'b1' },
      { from: 'g1', to: 'g0' },
    ]);
    expect(model.byCount()).toEqual(model.assignment);
  });
});

describe('a change of members', () => {
  test('a new broker gets a hot shard at once, without an extra move', () => {
    const model = clusterWith([1, 1], [1]);
    model.run(1);
    const { owners } = model.assignment;
    model.join(['new']);
    expect(model.loads).toEqual([1, 1, 1]);
    expect(movedShards(owners, model.assignment.owners)).toBe(2);
  });

  test('the hot shards of a dead coordinator go to different idle brokers, without an extra move', () => {
    const model = clusterWith([0.4, 0.4], [0.4], [], []);
    model.balancers.push(new ShardBalancer());
    model.run(1);
    const { owners } = model.assignment;
    model.balancers.shift();
    model.leave(['b0']);
    expect(model.loads).toEqual([0.4, 0.4, 0.4]);
    expect(movedShards(owners, model.assignment.owners)).toBe(4);
    expect(model.byCount()).toEqual(model.assignment);
  });
});
