import { expect, test } from '@jest/globals';
import { RandomProgram } from '../../support/load/random-program.ts';

const SEEDS = 50;

test('under random faults every promise settles, nothing is done twice, and nothing leaks', async () => {
  const faults: string[] = [];
  for (let seed = 0; seed < SEEDS; seed++) {
    for (const fault of await new RandomProgram(seed).run()) faults.push(`seed ${seed}: ${fault}`);
  }
  expect(faults).toEqual([]);
});
