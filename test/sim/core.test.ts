/** The simulations of `make test`. seeds.test.ts runs all simulations, and takes other seeds. */
import { test } from '@jest/globals';
import { SIMULATIONS } from '../support/sim/simulations.ts';
import { simulationThreads } from '../support/sim/threads.ts';

const SEEDS = 3;
const TIMEOUT_MS = 600_000;

const inThread = simulationThreads();

for (const name of ['worlds', 'clusters', 'keys', 'steps'] as const)
  test(`${name}: ${SIMULATIONS[name].title}`, () => inThread('runSeeds', name, 1, SEEDS), TIMEOUT_MS);
