import { describe, expect, test } from '@jest/globals';
import type { ErrorCode } from '../../../src/std/errors.ts';
import type { SimMember } from '../../support/sim/fakes/sim-cluster.ts';
import { SimCluster } from '../../support/sim/fakes/sim-cluster.ts';

/** Moves a shard, and returns the outcome. */
function move(
  world: SimCluster,
  member: SimMember,
  shard: number,
  broker: string,
): ErrorCode | 'done' | undefined {
  let outcome: ErrorCode | 'done' | undefined;
  member.cluster.move(shard, broker, (error) => (outcome = error?.code ?? 'done'));
  expect(outcome).toBeUndefined();
  world.clock.advance(5000);
  return outcome;
}

describe('moving a shard by hand', () => {
  test('a move pins the shard to the broker, and rebalances the others', () => {
    const world = new SimCluster({ shards: 8 });
    const [a, b] = world.join('a', 'b');
    expect(move(world, b!, 0, 'b')).toBe('done');
    expect(world.owners[0]).toBe('b');
    expect(world.counts).toEqual({ a: 4, b: 4 });
    expect(a!.cluster.pinned(0)).toBe('b');
    world.join('c');
    expect(world.owners[0]).toBe('b');
  });

  test('a pin applies while its broker is live and not draining', () => {
    const world = new SimCluster({ shards: 4 });
    const [a, b] = world.join('a', 'b');
    move(world, a!, 0, 'b');
    b!.cluster.drain(true);
    world.clock.advance(100);
    expect(world.owners[0]).toBe('a');
    b!.cluster.drain(false);
    world.clock.advance(100);
    expect(world.owners[0]).toBe('b');
    b!.stop();
    world.clock.advance(100);
    expect(world.owners[0]).toBe('a');
    expect(a!.cluster.pinned(0)).toBeUndefined();
  });

  test('unpin removes the pin without moving the shard', () => {
    const world = new SimCluster({ shards: 4 });
    const [a] = world.join('a', 'b');
    move(world, a!, 0, 'b');
    const { owners } = world;
    let done = false;
    a!.cluster.unpin(0, (error) => (done = error === undefined));
    world.clock.advance(100);
    expect(done).toBe(true);
    expect(a!.cluster.pinned(0)).toBeUndefined();
    expect(world.owners).toEqual(owners);
  });

  test('a move is refused for an unknown shard, an unknown broker or a draining broker', () => {
    const world = new SimCluster({ shards: 4 });
    const [a, b] = world.join('a', 'b');
    b!.cluster.drain(true);
    world.clock.advance(100);
    expect(move(world, a!, 4, 'a')).toBe('invalid');
    expect(move(world, a!, 0.5, 'a')).toBe('invalid');
    expect(move(world, a!, 0, 'x')).toBe('not_found');
    expect(move(world, a!, 0, 'b')).toBe('precondition');
  });

  test('a move fails if the store does not respond', () => {
    const world = new SimCluster({ shards: 4 });
    const [a] = world.join('a', 'b');
    a!.store.connect(false);
    expect(move(world, a!, 0, 'b')).toBe('unavailable');
  });

  test('concurrent moves by several brokers all take effect', () => {
    for (let seed = 1; seed <= 10; seed++) {
      const world = new SimCluster({ seed, shards: 8 });
      const all = world.join('a', 'b', 'c');
      let done = 0;
      all.forEach((member, shard) => {
        member.cluster.move(shard, member.id, (error) => {
          expect(error).toBeUndefined();
          done++;
        });
      });
      world.until(() => done === 3);
      world.clock.advance(1000);
      expect(world.owners.slice(0, 3)).toEqual(['a', 'b', 'c']);
    }
  });
});
