import { expect, test } from '@jest/globals';
import { SeededRandom } from '../../support/random.ts';
import { GENERATORS, planOf } from './cases.ts';
import { Deployment } from './deployment.ts';
import { editable, edited, editsFor } from './edits.ts';
import type { Dialect } from './generator.ts';
import { randomProgram } from './generator.ts';
import type { Mutation } from './interrupter.ts';
import { combined } from './interrupter.ts';
import { HELD_CHANGES, STEP_STOPS_ASKING, STOPS_CANCELLING } from './known-cases.ts';
import { CHANGE_BUGS } from './planted-bugs.ts';
import type { Block, Program } from './program.ts';
import { plainStep } from './program.ts';
import type { Rig } from './rig.ts';
import { testTogether, TIMEOUT_MS } from './together.ts';
import type { Trial } from './trial.ts';
import { checkRules } from './trial.ts';

const CHANGES_PER_SEED = 5;
const ASK: Block = [{ do: 'ask', timeoutMs: 0 }];
const DEADLINE: Block = [{ do: 'sleep', ms: 3_600_000 }];
const AT_FIRST_WAIT = { chance: () => true };

/** Defines the tests of one interpreter in which the code of a task changes. */
export function describeEdits(
  rig: () => Rig,
  dialect: Dialect,
  seeds: readonly number[],
  plantsBugs: boolean,
): void {
  /** Runs one task for each kind of edit. */
  function runEdited(seed: number): Promise<Trial>[] {
    const random = new SeededRandom(seed);
    const program = editable(randomProgram(seed, dialect, 0));
    return editsFor(program).map((edit, index) => {
      const after = edited(program, edit, random);
      const mode = (seed + index) % 2 === 0 ? 'rollback' : 'mixed';
      const mutation = new Deployment(program, after, mode, new SeededRandom(random.below(1e9)));
      return rig().run({ program, edited: after, points: [], mutation });
    });
  }

  function runChanged(seed: number): Promise<Trial>[] {
    return Array.from({ length: CHANGES_PER_SEED }, (_, index) =>
      rig().run(planOf(GENERATORS.changes(seed * CHANGES_PER_SEED + index, dialect))),
    );
  }

  async function checkRandom(run: (seed: number) => Promise<Trial>[]): Promise<void> {
    const trials: Trial[] = [];
    for (let at = 0; at < seeds.length; at += 4)
      trials.push(...(await Promise.all(seeds.slice(at, at + 4).flatMap(run))));
    checkRules(trials);
  }

  async function deployAtFirstWait(program: Program, after: Program, wakes = false): Promise<Trial> {
    const mutation = new Deployment(program, after, 'rollback', AT_FIRST_WAIT);
    const trial = await rig().run({ program, edited: after, points: [], mutation, wakes });
    checkRules([trial]);
    return trial;
  }

  async function dropQuestion(dropped: number): Promise<void> {
    const [program, after] = [[ASK, ASK], [ASK, ASK].with(dropped, [])].map((branches): Program => ({
      hasKeys: true,
      body: [{ do: 'all', cancels: false, branches }, plainStep('pay')],
    }));
    const { notes, questions } = (await deployAtFirstWait(program!, after!)).evidence;
    expect(notes.find(({ kind }) => kind === 'begins')!.facts).toHaveLength(new Set(questions).size);
  }

  async function dropRacingQuestion(): Promise<void> {
    const racing = (kind: 'race' | 'all', first: Block): Program => ({
      hasKeys: true,
      body: [{ do: kind, cancels: false, branches: [first, DEADLINE] }, plainStep('pay')],
    });
    const { notes } = (await deployAtFirstWait(racing('race', ASK), racing('all', []), true)).evidence;
    expect(notes.find(({ kind }) => kind === 'begins')!.facts).toEqual([expect.stringMatching(/^\.0\?0/)]);
  }

  async function editIdleParent(): Promise<void> {
    const delegate = plainStep('delegate', { body: [{ do: 'request', fails: false }] });
    const charging = (name: string): Program => ({
      hasKeys: true,
      body: [
        plainStep('charge', { name }),
        { do: 'race', cancels: false, branches: [[delegate], DEADLINE] },
        { do: 'outage' },
        plainStep('end'),
      ],
    });
    const [program, after] = [charging('charge'), charging('renamed')];
    const deployment = new Deployment(program, after, 'rollback', AT_FIRST_WAIT);
    const watch: Mutation = { delivery: (_delivery, run) => void (run === 2 && deployment.chooseCode()) };
    const mutation = combined(watch, deployment);
    const subtasks = { do: 'ask', ms: 3000 } as const;
    const trial = await rig().run({ program, edited: after, points: [], mutation, subtasks });
    checkRules([trial]);
    expectHold(trial);
  }

  async function renameAfterCancelledSleep(): Promise<void> {
    const paying = (name: string): Program => ({
      hasKeys: true,
      body: [
        { do: 'race', cancels: true, branches: [[plainStep('quote')], DEADLINE] },
        plainStep('reserve'),
        { do: 'all', cancels: false, branches: [[plainStep('pay', { name, body: ASK })], ASK] },
        plainStep('end'),
      ],
    });
    await deployAtFirstWait(paying('pay'), paying('renamed'));
  }

  const heldChanges = Object.entries({
    ...HELD_CHANGES,
    ...(dialect.canCancel && { 'the new code does not cancel a sleep': STOPS_CANCELLING }),
  }).map(
    ([title, change]) =>
      [
        `a task is held until the rollback, if ${title}`,
        async (): Promise<void> => {
          const trial = await rig().run(planOf(change));
          checkRules([trial]);
          expectHold(trial);
          expect(trial.evidence.lastRun).toBeGreaterThan(2);
        },
      ] as const,
  );

  testTogether({
    'no effect gets two keys, if handlers are edited while their tasks wait': () => checkRandom(runEdited),
    'a success has the effects of one code, whenever the code changes': () => checkRandom(runChanged),
    ...Object.fromEntries(heldChanges),
    async 'a task fails if its step no longer asks the answered question'() {
      const trial = await rig().run(planOf(STEP_STOPS_ASKING));
      checkRules([trial]);
      expect(trial.evidence.lastRun).toBe(0);
    },
    'a task is held if the new code drops the first of two questions, and that one is answered': () =>
      dropQuestion(0),
    'a task is held if the new code drops the second of two questions, and that one is answered': () =>
      dropQuestion(1),
    'an answer wins its race after a rollback, although the new code has seen only the sleep':
      dropRacingQuestion,
    'a parent is held if it was edited while its step awaited a clerk, beside a deadline': editIdleParent,
    ...(dialect.canCancel && {
      'a renamed step beside a question is held, although an earlier race has cancelled a sleep':
        renameAfterCancelledSleep,
    }),
  });

  if (!plantsBugs) return;
  test.each(Object.entries(CHANGE_BUGS))(
    'the oracle detects the planted bug: %s',
    async (_, bug) => {
      const plan = planOf(HELD_CHANGES[bug.shownIf]);
      const { violations } = await rig().run({ ...plan, mutation: combined(plan.mutation, bug) });
      expect(violations).toContainEqual(expect.stringContaining(bug.breaks));
    },
    TIMEOUT_MS,
  );
}

function expectHold({ evidence }: Trial): void {
  expect(evidence.warnings).toContainEqual(expect.stringMatching(/^held: /));
}
