import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { TestBroker } from '../../support/brokers/broker.ts';
import { SeededRandom } from '../../support/random.ts';
import { Deployment } from './deployment.ts';
import { editable, edited, EDITS } from './edits.ts';
import { FAILING_HANDLERS, whenCallRunsAgain } from './failing-handlers.ts';
import { randomProgram } from './generator.ts';
import { INTERPRETERS } from './interpreters.ts';
import type { Mutation } from './interrupter.ts';
import { FORGETS_POSITIONS, PLANTED_BUGS } from './planted-bugs.ts';
import type { Block, Program } from './program.ts';
import { plainStep } from './program.ts';
import type { Rig } from './rig.ts';
import { startRig } from './rig.ts';
import type { Trial } from './trial.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const TIMEOUT_MS = 600_000;
const SEEDS_PER_BUG = 40;

const range = (first: number, last = first): number[] =>
  Array.from({ length: last - first + 1 }, (_, index) => first + index);

function checkRules(trials: readonly Trial[]): void {
  const failed = trials.find(({ violations }) => violations.length > 0);
  if (failed) throw new Error(failed.report());
}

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
        checkRules(trials);
        expect(trials.filter(({ traffic }) => traffic.interruptions > 0).length).toBeGreaterThan(2);
      },
      TIMEOUT_MS,
    );

    test.each(range(first!, last))(
      'the handler of seed %i keeps all rules, if its dead letters are replayed',
      async (seed) => {
        const { hasKeys, body } = randomProgram(seed, interpreter);
        // A dead letter without a finished step would start anew.
        const program = { hasKeys, body: [plainStep('first'), ...body] };
        const deadLetters = { maxAttempts: 1, maxReplays: 10 };
        const trials = await Promise.all(
          [2, 3, 4, 5].map((point) =>
            rig.run({ program, points: [point, 2 * point + 1, 4 * point], mutation: {}, deadLetters }),
          ),
        );
        checkRules(trials);
        expect(trials[0]!.evidence.replays).not.toEqual([]);
      },
      TIMEOUT_MS,
    );

    /** Runs one task for each kind of edit and of deployment. */
    function runEdited(seed: number, bug: Mutation = {}): Promise<Trial[]> {
      const random = new SeededRandom(seed);
      const program = editable(randomProgram(seed, interpreter));
      const trials = Object.values(EDITS).flatMap((edit) =>
        (['rollback', 'mixed'] as const).map((mode) => {
          const after = edited(program, edit, random);
          const { delivery, settlement } = new Deployment(
            program,
            after,
            mode,
            new SeededRandom(random.below(1e9)),
          );
          const mutation: Mutation = {
            settlement,
            delivery: (one, run) => (delivery(one), bug.delivery?.(one, run)),
          };
          return rig.run({ program, edited: after, points: [], mutation });
        }),
      );
      return Promise.all(trials);
    }

    test(
      'no effect gets two keys, if handlers are edited while their tasks wait',
      async () => {
        const warnings: string[] = [];
        for (const seed of range(first!, last)) {
          const trials = await runEdited(seed);
          checkRules(trials);
          warnings.push(...trials.flatMap(({ evidence }) => evidence.warnings));
        }
        expect(warnings).toContainEqual(expect.stringMatching(/^held: /));
      },
      TIMEOUT_MS,
    );

    test.each([0, 1])(
      'a task is held if the new code drops question %i of two, and that one is answered',
      async (dropped) => {
        const questions: Block[] = [0, 1].map(() => [{ do: 'ask', timeoutMs: 0 }]);
        const [program, after] = [questions, questions.with(dropped, [])].map((branches): Program => ({
          hasKeys: true,
          body: [{ do: 'all', cancels: false, branches }, plainStep('pay')],
        }));
        const mutation = new Deployment(program!, after!, 'rollback', { chance: () => true });
        const trial = await rig.run({ program: program!, edited: after!, points: [], mutation });
        checkRules([trial]);
        const { notes, questions: answered } = trial.evidence;
        expect(notes.find(({ kind }) => kind === 'begins')!.facts).toHaveLength(new Set(answered).size);
      },
    );

    test('an answer wins its race after a rollback, although the new code has seen only the sleep', async () => {
      const sleep: Block = [{ do: 'sleep', ms: 3_600_000 }];
      const racing = (kind: 'race' | 'all', first: Block): Program => ({
        hasKeys: true,
        body: [{ do: kind, cancels: false, branches: [first, sleep] }, plainStep('pay')],
      });
      const [program, after] = [racing('race', [{ do: 'ask', timeoutMs: 0 }]), racing('all', [])];
      const mutation = new Deployment(program, after, 'rollback', { chance: () => true });
      const trial = await rig.run({ program, edited: after, points: [], mutation, wakes: true });
      checkRules([trial]);
      expect(trial.evidence.notes.find(({ kind }) => kind === 'begins')!.facts).toEqual([
        expect.stringMatching(/^\.0\?0/),
      ]);
    });

    test('a race with another winner warns, even if all steps have keys', async () => {
      const paying = (vendor: string, branches: Block[]): Program => ({
        hasKeys: true,
        body: [{ do: 'all', cancels: false, branches }, plainStep(vendor), plainStep('end')],
      });
      // The first branch later makes its calls in the opposite order, as behind a semaphore.
      const slow = [plainStep('c', { delaysMs: [200] })];
      const program = paying('ann', [[plainStep('a'), plainStep('b')], slow]);
      const after = paying('bob', [[plainStep('b'), plainStep('a')], slow]);
      const failing = { ...program, body: program.body.toSpliced(-1, 0, { do: 'outage' }) };
      const delivery: Mutation['delivery'] = ({ task }, run) =>
        void (task!.payload = Buffer.from(JSON.stringify(run === 1 ? failing : after)));
      const { evidence } = await rig.run({ program, edited: after, points: [], mutation: { delivery } });
      expect(evidence.warnings).toEqual([expect.stringMatching(/^changed: /)]);
    });

    test.each(FAILING_HANDLERS)(
      'a failing $call, followed by: $reaction, and by the error: $throws, runs again at: $expected',
      async (handler) => expect(await whenCallRunsAgain(rig, handler)).toBe(handler.expected),
    );

    test.each(
      FAILING_HANDLERS.filter(({ reaction, throws }) => reaction === 'sub-task' && throws !== 'permanent'),
    )(
      'a failing $call inside a step, followed by a sub-task and by the error: $throws, needs a confirmation',
      async (handler) => expect(await whenCallRunsAgain(rig, handler, true)).toMatch(/^confirmed replay/),
    );

    if (!plantsBugsIn(name)) return;
    test('an effect gets two keys, if an edited handler need not catch up', async () => {
      const violations = (await runEdited(2, FORGETS_POSITIONS)).flatMap((trial) => trial.violations);
      expect(violations).toContainEqual(expect.stringMatching(/^an effect has one key/));
    });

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
