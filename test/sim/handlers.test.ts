/** The real step logic in `make test`. seeds.test.ts runs more seeds. */
import { describe, expect, test } from '@jest/globals';
import { SIMULATIONS } from '../support/sim/simulations.ts';
import { simulationThreads } from '../support/sim/threads.ts';

const TIMEOUT_MS = 600_000;

const [inThread, inOtherThread] = [simulationThreads(), simulationThreads()];

describe.each([
  ['handlers', 40],
  ['handler-changes', 5],
  ['handler-replays', 5],
] as const)('%s', (name, seeds) => {
  test(SIMULATIONS[name].title, () => inThread('runSeeds', name, 1, seeds), TIMEOUT_MS);

  test.each([3, 1])('seed %i has the same trace in a thread that has run other seeds', async (seed) => {
    const trace = await inThread('traceOf', name, seed);
    expect(trace.length).toBeGreaterThan(100);
    expect(await inOtherThread('traceOf', name, seed)).toEqual(trace);
  });
});
