import { describe, expect, test } from '@jest/globals';
import { Registration } from '../../../src/cluster/registration.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { SeededRandom } from '../../support/random.ts';
import { SimCluster } from '../../support/sim/fakes/sim-cluster.ts';
import { SimStore } from '../../support/sim/fakes/sim-store.ts';

/** A registration without a watch. */
function register(): { clock: VirtualClock; store: SimStore; registration: Registration } {
  const clock = new VirtualClock();
  const random = new SeededRandom(1);
  const store = new SimStore(clock, random);
  const registration = new Registration({
    key: 'member.a',
    store: store.end(clock),
    clock,
    random,
    logger: silent,
    registered() {},
    refused() {},
  });
  return { clock, store, registration };
}

describe('a registration', () => {
  test('a write whose response was lost is found in the store, and not repeated', () => {
    const { clock, store, registration } = register();
    store.lostAnswers = 1;
    registration.set('one');
    clock.advance(1000);
    store.lostAnswers = 0;
    expect(registration.current).toBe(false);
    clock.advance(5000);
    expect(registration.current).toBe(true);
    expect(store.writes).toBe(1);
  });

  test('the latest document overwrites that of another writer', () => {
    const { clock, store, registration } = register();
    store.write('member.a', 'foreign');
    registration.set('one');
    registration.set('two');
    clock.advance(5000);
    expect(store.entries.get('member.a')?.value).toBe('two');
  });

  test('leaving removes the document even if a write was in flight', () => {
    const { clock, store, registration } = register();
    let left = false;
    registration.set('one');
    registration.leave(() => (left = true));
    clock.advance(100);
    expect(left).toBe(true);
    expect(store.entries.size).toBe(0);
    expect(store.writes).toBe(2);
  });
});

describe('a broker that was removed many times', () => {
  test('gets shards at once after each pause', () => {
    const world = new SimCluster({ shards: 4 });
    const [, b] = world.join('a', 'b');
    for (let pause = 0; pause < 8; pause++) {
      b!.life.pause();
      // Its earlier pauses give it more time.
      world.clock.advance(pause === 0 ? 3000 : 6000);
      expect(world.counts).toEqual({ a: 4 });
      b!.life.resume();
      expect(world.until(() => world.counts.b === 2)).toBeLessThan(1000);
      world.clock.advance(1000);
    }
  });

  test.each([20, 40, 80])('gets shards at once after a partition of %i s', (seconds) => {
    const world = new SimCluster({ shards: 4 });
    const members = world.join('a', 'b');
    const registered = (): boolean => members.every(({ cluster }) => cluster.isRegistered);
    world.bus.cut('a', 'b');
    world.clock.advance(seconds * 1000);
    world.until(() => !registered());
    world.bus.heal();
    expect(world.until(() => registered() && world.counts.b === 2)).toBeLessThan(1000);
  });
});
