import { describe, expect, test } from '@jest/globals';
import { namedPartition, withPartition } from '../../../../src/core/placement/partition-id.ts';
import type { Distribution, PartitionOwner } from '../../../../src/core/placement/suggestion.ts';
import {
  NO_DISTRIBUTION,
  partitionsOf,
  rebalanced,
  SHARES,
  withOwners,
} from '../../../../src/core/placement/suggestion.ts';
import { SeededRandom } from '../../../support/random.ts';

describe('an id', () => {
  test.each([
    [withPartition('9f2c61d07b3e-1a', 3), 3],
    ['9f2c61d07b3e5a10_747970653a6f6372~p0', 0],
    ['9f2c61d07b3e-1a~p255@2026-01-01T00:00:00Z', 255],
    ['9f2c61d07b3e-1a', undefined],
    ['order-17~p3', undefined],
    ['child-of-9f2c61d07b3e-1a~p3', undefined],
    ['9f2c61d07b3e-1a~p3-child', undefined],
    ['9f2c61d07b3e-1a~p3~p4', undefined],
    ['9f2c61d07b3e-1a~p03', undefined],
    ['9f2c61d07b3e-1a~p1000', undefined],
    ['9f2c61d07b3e-1a~p3\n', undefined],
  ])('%j names the partition %s', (id, number) => {
    expect(namedPartition(id)).toBe(number);
  });
});

/** The brokers `b0`, `b1` and so on with these loads. Each owns the partition with its number. */
function ownersOf(loads: readonly number[], hasWorkers = (_partition: number) => true): PartitionOwner[] {
  return loads.map((load, partition) => ({
    broker: `b${partition}`,
    partition,
    load,
    hasWorkers: hasWorkers(partition),
  }));
}

function countsOf({ shares }: Distribution, owners: readonly PartitionOwner[]): number[] {
  return owners.map(({ broker }) => shares.filter((holder) => holder === broker).length);
}

describe('the suggestion of a gateway', () => {
  test.each([
    ['has workers itself', 'b1', [0, 1, 2, 3], [0, 32, 0, 0]],
    ['knows of no workers', 'b1', [], [0, 32, 0, 0]],
    ['has no workers', 'b1', [0, 3], [16, 0, 0, 16]],
    ['owns no partition', 'b9', [], [8, 8, 8, 8]],
  ])('that %s', (_, gateway, workers: number[], counts) => {
    const owners = ownersOf([0, 0, 0, 0], (partition) => workers.includes(partition));
    expect(countsOf(withOwners(NO_DISTRIBUTION, gateway, owners), owners)).toEqual(counts);
  });

  test('lists one partition once, several with equal ones adjacent, and none without owners', () => {
    const suggest = (gateway: string, owners: PartitionOwner[]) =>
      partitionsOf(withOwners(NO_DISTRIBUTION, gateway, owners), owners).join('');
    expect(suggest('b1', ownersOf([0, 0]))).toBe('1');
    expect(suggest('b9', ownersOf([0, 0]))).toBe('0'.repeat(16) + '1'.repeat(16));
    expect(suggest('b1', [])).toBe('');
  });

  test.each([
    ['is calm, and the others are idle', [0.8, 0, 0], [32, 0, 0]],
    ['is full, like the others', [1, 0.9, 0.9], [32, 0, 0]],
    ['is full, and one other broker has room', [1, 0.1, 0.7], [22, 10, 0]],
    ['is idle, and another broker is full', [0.1, 1, 0.1], [32, 0, 0]],
  ])('that %s', (_, loads, counts) => {
    const owners = ownersOf(loads);
    const after = rebalanced(withOwners(NO_DISTRIBUTION, 'b0', owners), owners, { float: () => 0.5 });
    expect(countsOf(after, owners)).toEqual(counts);
  });

  test('takes back only the shares of a broker that is gone', () => {
    const owners = ownersOf([1, 0, 0]);
    const before = rebalanced(withOwners(NO_DISTRIBUTION, 'b0', owners), owners, new SeededRandom(1));
    const [own, second, third] = countsOf(before, owners);
    expect(Math.min(second!, third!)).toBeGreaterThan(0);
    expect(countsOf(withOwners(before, 'b0', owners.slice(0, 2)), owners)).toEqual([
      own! + third!,
      second,
      0,
    ]);
  });
});

/** The part of a task's work that stays at its gateway. */
const GATEWAY_SHARE = 0.2;
/** How much of a change a reported load still lacks after one round. */
const LAG = 0.25;

/** Gateways that all decide at once, from loads that lag, saturate, and have noise. Work is in units of one broker. */
class Model {
  /** The work that is published at each gateway. Those beyond `background` own no partition. */
  traffic: number[];
  distributions: Distribution[];
  private readonly background: number[];
  private readonly random: SeededRandom;
  private reported: number[];

  constructor(traffic: number[], background: number[], random: SeededRandom) {
    this.traffic = traffic;
    this.background = background;
    this.random = random;
    this.reported = background;
    this.distributions = traffic.map((_, at) => withOwners(NO_DISTRIBUTION, `b${at}`, ownersOf(background)));
  }

  get demand(): number[] {
    const demand = this.background.map((work, at) => work + GATEWAY_SHARE * this.traffic[at]!);
    this.distributions.forEach(({ shares }, gateway) => {
      for (const broker of shares)
        demand[Number(broker.slice(1))]! += ((1 - GATEWAY_SHARE) * this.traffic[gateway]!) / SHARES;
    });
    return demand;
  }

  /** Returns the work that has changed its broker. */
  run(rounds: number): number {
    const { random } = this;
    let moved = 0;
    for (let round = 0; round < rounds; round++) {
      this.reported = this.demand.map((work, at) => LAG * this.reported[at]! + (1 - LAG) * Math.min(1, work));
      const owners = ownersOf(
        this.reported.map((load) => Math.min(1, load * (0.97 + 0.06 * random.float()))),
      );
      this.distributions = this.distributions.map((before, gateway) => {
        const after = rebalanced(before, owners, random);
        const changed = after.shares.filter((broker, at) => broker !== before.shares[at]);
        moved += (changed.length * this.traffic[gateway]!) / SHARES;
        return after;
      });
    }
    return moved;
  }
}

describe('gateways that decide at once', () => {
  test('spread one heavy publisher over the cluster, and return when it calms down', () => {
    const model = new Model([3, 0, 0, 0], [0, 0, 0, 0], new SeededRandom(1));
    model.run(10);
    expect(Math.max(...model.demand)).toBeLessThan(1);
    model.traffic[0] = 0.5;
    model.run(3);
    expect(new Set(model.distributions[0]!.shares)).toEqual(new Set(['b0']));
  });

  test('settle under any steady load, without an overloaded broker', () => {
    for (let seed = 1; seed <= 40; seed++) {
      const random = new SeededRandom(seed);
      const owners = 2 + random.below(7);
      const background = Array.from({ length: owners }, () => 0.3 * random.float());
      const weights = Array.from({ length: owners + random.below(8) }, () => random.float() ** 4);
      const scale = (owners * (0.2 + 0.4 * random.float())) / weights.reduce((sum, one) => sum + one);
      const model = new Model(
        weights.map((weight) => Math.min(2, weight * scale)),
        background,
        random,
      );
      model.run(30);
      const total = model.traffic.reduce((sum, work) => sum + work);
      // Noise may still cause a correction, but no oscillation.
      expect(model.run(20) / total).toBeLessThan(0.05);
      expect(Math.max(...model.demand)).toBeLessThan(1);
    }
  });
});
