import { expect, test } from '@jest/globals';
import { simulationThreads } from '../support/sim/threads.ts';

const inThread = simulationThreads();

/** These seeds reach the rare methods early. The others run only if a change has altered what the seeds do. */
const HINTS = [6, 6, 11, 2, 8, 8];

test("all invariants hold after an exception from each method of an owner's listener", async () => {
  const others = Array.from({ length: 100 }, (_, index) => index + 1);
  expect(await inThread('throwFromListeners', [...HINTS, ...others])).toEqual([]);
}, 600_000);
