/**
 * Runs the simulations. `SIM=keys,mixed` selects some of them. `SEED=17` selects one seed, `SEEDS=100` the first hundred,
 * `SEEDS=1001-2000` a range, and `SEEDS=1001-` as many as `make nightly` runs.
 */
import { describe, test } from '@jest/globals';
import { IS_FULL_FORM } from '../support/full-form.ts';
import type { Simulation } from '../support/sim/simulations.ts';
import { SIMULATIONS } from '../support/sim/simulations.ts';
import { simulationThreads } from '../support/sim/threads.ts';

const SEEDS_PER_TEST = 100;
const TIMEOUT_MS = 600_000;

const { SIM = '', SEED = '', SEEDS = '' } = process.env;
const names = (SIM === '' ? Object.keys(SIMULATIONS) : SIM.split(',')) as (keyof typeof SIMULATIONS)[];
const inThread = simulationThreads();

function selectedSeeds({ short, nightly }: Simulation['seeds']): [first: number, last: number] {
  if (SEED !== '') return [Number(SEED), Number(SEED)];
  if (SEEDS === '') return [1, IS_FULL_FORM ? short : Math.ceil(short / 4)];
  const [first, last] = SEEDS.split('-').map(Number);
  if (SEEDS.endsWith('-')) return [first, first + nightly - 1];
  return last === undefined ? [1, first] : [first, last];
}

for (const name of names) {
  if (!Object.hasOwn(SIMULATIONS, name))
    throw new Error(`there is no simulation "${name}"; SIM can be: ${Object.keys(SIMULATIONS).join(', ')}`);
  const { title, seeds } = SIMULATIONS[name];
  const [from, to] = selectedSeeds(seeds);
  describe(`${name}: ${title}`, () => {
    for (let first = from; first <= to; first += SEEDS_PER_TEST) {
      const last = Math.min(to, first + SEEDS_PER_TEST - 1);
      const run = () => inThread('runSeeds', name, first, last);
      test.concurrent(`all invariants hold (seeds ${first} to ${last})`, run, TIMEOUT_MS);
    }
  });
}
