import { expect, test } from '@jest/globals';
import type { Link } from '../../../src/cluster/link.ts';
import { Links } from '../../../src/cluster/links.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { SeededRandom } from '../../support/random.ts';
import { ProcessClock } from '../../support/sim/fakes/process-clock.ts';
import { SimBus } from '../../support/sim/fakes/sim-bus.ts';

/** A link from a gateway to an owner that is suspended while a message is on its way. */
function linkToStalledOwner(isLive: (broker: string) => boolean) {
  const time = new VirtualClock();
  const random = new SeededRandom(1);
  const bus = new SimBus(random, () => 1);
  const ownerClock = new ProcessClock(time);
  const seen = { closes: 0, receivedBytes: 0 };
  let link: Link | undefined;
  const ignore = { opened() {}, received() {}, drained() {}, closed() {} };
  const listeners = {
    edge: { ...ignore, opened: (opened) => void (link = opened), closed: () => void seen.closes++ },
    owner: { ...ignore, received: (_link, _bytes, start, end) => void (seen.receivedBytes += end - start) },
  };
  const start = (self, clock) =>
    new Links({ self, bus: bus.end(self, clock), clock, random, logger: silent, isLive }, listeners);
  start('owner', ownerClock);
  start('gateway', time).connect('owner');
  time.advance(5);
  ownerClock.pause();
  link!.writer.u32(1);
  link!.touch();
  return { time, ownerClock, seen };
}

test.each([
  ['live', 6000, 0],
  ['live', 7000, 1],
  ['not live', 1500, 0],
  ['not live', 2500, 1],
])('a link to a broker that is %s and silent for %i ms closes %i times', (state, silentMs, closes) => {
  const { time, seen } = linkToStalledOwner((broker) => broker === 'owner' && state === 'live');
  time.advance(silentMs);
  expect(seen.closes).toBe(closes);
});

test('a link to a slow broker continues when that broker responds', () => {
  const { time, ownerClock, seen } = linkToStalledOwner(() => true);
  time.advance(5000);
  ownerClock.resume();
  time.advance(20_000);
  expect(seen).toEqual({ closes: 0, receivedBytes: 4 });
});

test('a link to a slow broker closes as soon as that broker counts as dead', () => {
  let isLive = true;
  const { time, seen } = linkToStalledOwner(() => isLive);
  time.advance(3000);
  expect(seen.closes).toBe(0);
  isLive = false;
  time.advance(500);
  expect(seen.closes).toBe(1);
});
