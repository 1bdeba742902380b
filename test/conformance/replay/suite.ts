import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { TestBroker } from '../../support/brokers/broker.ts';
import { planOf } from './cases.ts';
import { describeEdits } from './edit-suite.ts';
import { replayable } from './edits.ts';
import { FAILING_HANDLERS, whenCallRunsAgain } from './failing-handlers.ts';
import { randomProgram } from './generator.ts';
import { INTERPRETERS } from './interpreters.ts';
import { RIGHT_HANDLERS } from './known-cases.ts';
import { PLANTED_BUGS } from './planted-bugs.ts';
import { startRig } from './process-rig.ts';
import { plainStep } from './program.ts';
import type { Rig } from './rig.ts';
import { ASKING_STEP, checkStepReplay, KEPT_CLEANUP } from './step-replay.ts';
import { testTogether, TIMEOUT_MS } from './together.ts';
import type { Trial } from './trial.ts';
import { checkRules } from './trial.ts';

const SEEDS_PER_BUG = 40;

const range = (first: number, last = first): number[] =>
  Array.from({ length: last - first + 1 }, (_, index) => first + index);

/**
 * Defines the tests of all interpreters. `HANDLER_SEEDS=17` or `HANDLER_SEEDS=100-200` selects other programs. A seed fixes the
 * program, but not the timing.
 */
export function describeRandomHandlers(seeds: string, form: 'short' | 'full'): void {
  const [first, last] = (process.env['HANDLER_SEEDS'] ?? seeds).split('-').map(Number);

  // The simulations run further seeds and the planted bugs in TypeScript.
  const interpreters = Object.entries(INTERPRETERS).filter(
    ([name]) => form === 'short' || name !== 'TypeScript',
  );

  describe.each(interpreters)('%s', (_name, interpreter) => {
    let broker: TestBroker;
    let rig: Rig;
    let close: () => Promise<void>;

    beforeAll(async () => {
      broker = new TestBroker({ delivery: { backoffInitialMs: '1ms', backoffMaxMs: '5ms' } });
      await broker.start();
      ({ rig, close } = await startRig(broker.embedded.grpcPort, await interpreter.prepare(broker.dir)));
    }, TIMEOUT_MS);

    afterAll(async () => {
      await close();
      await broker.remove();
    });

    test.each(range(first!, last))(
      'the handler of seed %i keeps all rules, wherever it is interrupted',
      async (seed) => {
        const trials = await rig.runAtAllPoints(randomProgram(seed, interpreter));
        checkRules(trials);
        expect(trials.filter(({ traffic }) => traffic.crashedRuns.size > 0).length).toBeGreaterThan(2);
      },
      TIMEOUT_MS,
    );

    async function checkDeadLetters(seed: number): Promise<void> {
      const program = replayable(randomProgram(seed, interpreter));
      const deadLetters = { maxAttempts: 1, maxReplays: 10 };
      const trials = await Promise.all(
        [2, 3, 4, 5].map((point) =>
          rig.run({ program, points: [point, 2 * point + 1, 4 * point], mutation: {}, deadLetters }),
        ),
      );
      checkRules(trials);
      expect(trials[0]!.evidence.replays).not.toEqual([]);
    }

    const rightHandlers = Object.entries(RIGHT_HANDLERS).map(
      ([title, right]) =>
        [
          `a handler with ${title} keeps all rules`,
          async () => checkRules([await rig.run(planOf(right))]),
        ] as const,
    );

    testTogether({
      ...Object.fromEntries(rightHandlers),
      async 'random handlers keep all rules, if their dead letters are replayed'() {
        for (const seed of range(first!, last)) await checkDeadLetters(seed);
      },
      async 'after a replay from their first step, handlers keep all rules of a new task'() {
        const programs = range(first!, last).map((seed) => randomProgram(seed, interpreter));
        await Promise.all(
          [ASKING_STEP, KEPT_CLEANUP, ...programs].map((program) => checkStepReplay(rig, program)),
        );
      },
      async 'a step without a retry option gets no more tries than its task has attempts'() {
        const program = { hasKeys: true, body: [plainStep('mail', { failures: 9, hasDefaultRetry: true })] };
        for (const maxAttempts of [1, 2]) {
          const trial = await rig.run({
            program,
            points: [],
            mutation: {},
            deadLetters: { maxAttempts, maxReplays: 0 },
          });
          checkRules([trial]);
          expect(trial.evidence.notes.filter(({ kind }) => kind === 'begins')).toHaveLength(maxAttempts);
        }
      },
    });

    describeEdits(() => rig, interpreter, range(first!, last), form === 'full');

    test(
      'the call of each failing handler runs again when the table says',
      async () => {
        const observed = FAILING_HANDLERS.map(async (handler) => ({
          ...handler,
          expected: await whenCallRunsAgain(rig, handler),
        }));
        expect(await Promise.all(observed)).toEqual(FAILING_HANDLERS);
      },
      TIMEOUT_MS,
    );

    test('a failing call inside a step needs a confirmation, if a sub-task has followed it', async () => {
      const handlers = FAILING_HANDLERS.filter(
        ({ reaction, throws }) => reaction === 'sub-task' && throws !== 'permanent',
      );
      const observed = await Promise.all(handlers.map((handler) => whenCallRunsAgain(rig, handler, true)));
      expect(observed).toEqual(handlers.map(() => expect.stringMatching(/^confirmed replay/)));
    });

    if (form === 'short') return;
    test.each(Object.entries(PLANTED_BUGS))(
      'the oracle detects the planted bug: %s',
      async (_, bug) => {
        const shows = ({ violations }: Trial): boolean =>
          violations.some((one) => one.startsWith(bug.breaks));
        let isDetected = false;
        for (const seed of range(1, SEEDS_PER_BUG))
          isDetected ||= (await rig.runAtAllPoints(randomProgram(seed, interpreter), bug, shows)).some(shows);
        expect(isDetected).toBe(true);
      },
      TIMEOUT_MS,
    );
  });
}
