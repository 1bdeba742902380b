import { expect, test } from '@jest/globals';
import { Controller } from '../../../operator/controller/controller.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { SeededRandom } from '../../support/random.ts';
import { flushPromises } from '../../support/operator/scripted-kube.ts';

/** Starts a controller whose reconciliations all fail. `triesWithin` counts those that start in the next `ms`. */
function failing() {
  const clock = new VirtualClock();
  let tries = 0;
  const controller = new Controller({
    clock,
    random: new SeededRandom(1),
    logger: silent,
    reconcile: () => Promise.reject(new Error(`try ${++tries} failed`)),
  });
  controller.start();
  const triesWithin = async (ms: number) => {
    await flushPromises();
    const before = tries;
    clock.advance(ms);
    await flushPromises();
    return tries - before;
  };
  return { controller, triesWithin };
}

test('a reconciliation that keeps failing is retried at least every 10 s', async () => {
  const { controller, triesWithin } = failing();
  controller.enqueue('agents/hub');
  for (let round = 0; round < 12; round++) expect(await triesWithin(10_000)).toBe(1);
  expect(await triesWithin(1000)).toBe(0);
  await controller.stop();
});

test('changes between failures do not lengthen the back-off', async () => {
  const { controller, triesWithin } = failing();
  for (let change = 0; change < 10; change++) {
    controller.enqueue('agents/hub');
    await flushPromises();
  }
  expect(await triesWithin(500)).toBe(1);
  await controller.stop();
});
