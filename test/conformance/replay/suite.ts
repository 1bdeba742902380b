import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { TestBroker } from '../../support/brokers/broker.ts';
import { randomProgram } from './generator.ts';
import { INTERPRETERS } from './interpreters.ts';
import { PLANTED_BUGS } from './planted-bugs.ts';
import type { Rig } from './rig.ts';
import { startRig } from './rig.ts';
import type { Trial } from './trial.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const TIMEOUT_MS = 600_000;
const SEEDS_PER_BUG = 40;

const range = (first: number, last = first): number[] =>
  Array.from({ length: last - first + 1 }, (_, index) => first + index);

/**
 * Defines the tests of all interpreters. `HANDLER_SEEDS=17` or `HANDLER_SEEDS=100-200` selects other programs. A seed fixes the
 * program, but not the timing.
 */
export function describeRandomHandlers(seeds: string, plantsBugsIn: (interpreter: string) => boolean): void {
  const [first, last] = (process.env['HANDLER_SEEDS'] ?? seeds).split('-').map(Number);

  describe.each(Object.entries(INTERPRETERS))('%s', (name, interpreter) => {
    let broker: TestBroker;
    let rig: Rig;

    beforeAll(async () => {
      broker = new TestBroker({ delivery: { backoffInitialMs: '1ms', backoffMaxMs: '5ms' } });
      await broker.start();
      rig = await startRig(broker.embedded.grpcPort, await interpreter.prepare(broker.dir));
    }, TIMEOUT_MS);

    afterAll(async () => {
      await rig.close();
      await broker.remove();
    });

    test.each(range(first!, last))(
      'the handler of seed %i keeps all rules, wherever it is interrupted',
      async (seed) => {
        const trials = await rig.runAtAllPoints(randomProgram(seed, interpreter));
        const failed = trials.find(({ violations }) => violations.length > 0);
        if (failed) throw new Error(failed.report());
        expect(trials.filter(({ traffic }) => traffic.interruptions > 0).length).toBeGreaterThan(2);
      },
      TIMEOUT_MS,
    );

    if (!plantsBugsIn(name)) return;
    test.each(Object.entries(PLANTED_BUGS))(
      'the oracle detects the planted bug: %s',
      async (_, bug) => {
        const shows = ({ violations }: Trial): boolean =>
          violations.some((one) => one.startsWith(bug.breaks));
        let isDetected = false;
        for (const seed of [bug.hint, ...range(1, SEEDS_PER_BUG)])
          isDetected ||= (await rig.runAtAllPoints(randomProgram(seed, interpreter), bug, shows)).some(shows);
        expect(isDetected).toBe(true);
      },
      TIMEOUT_MS,
    );
  });
}
