/** The warning for a replay that runs a new step, and leaves out one that had succeeded. */
import { expect, test } from '@jest/globals';
import type { TaskContext } from '../../../../src/client/index.ts';
import { PermanentError, RetryLater } from '../../../../src/client/index.ts';
import { ROLE } from '../../../../src/client/steps/outages.ts';
import { replayFromStep } from '../../../support/clients/step-replay.ts';
import { fail, ONCE, QUICK, Scene, success } from './fixture.ts';

type Code = (context: TaskContext) => unknown;

const scene = new Scene();
const nothing = () => {};

/** A handler whose runs call the parts one after the other. */
const inTurn =
  (...parts: Code[]): Code =>
  async (context) => {
    await parts[scene.runs - 1]!(context);
    if (scene.runs < parts.length) throw new RetryLater(1);
    return 'done';
  };

/** Each word is a name, or a name and a key with a colon between them. */
const steps =
  (calls: string, options = {}): Code =>
  async ({ step }) => {
    for (const [name, key] of calls.split(' ').map((call) => call.split(':')))
      await step(name!, nothing, { key, ...options });
  };

const doneWith = (warnings: string[]) => ({ ...success('done'), warnings });

test('the warning names both steps', async () => {
  expect(await scene.run(inTurn(steps('load charge:7'), steps('load pay ship')))).toMatchObject(
    doneWith(['unreached']),
  );
  const { replayWarnings } = (await scene.hub.getTask({ ...scene.task, includeHistory: true }))!;
  expect(replayWarnings[0]!.message).toBe(
    'step("pay") has run, but step("charge") with the key "7", which had succeeded in an earlier run, was not ' +
      'called; check whether an effect was repeated (see "Steps that a replay leaves out")',
  );
});

test.each<[string, string, string[]]>([
  ['charge', 'charge:7', ['unreached']],
  ['charge:7', 'charge', ['unreached']],
  ['send send', 'send report', ['unreached']],
  ['send send', 'send send send', []],
  ['a b', 'c b a', []],
  ['a b', 'b', []],
  ['notify:1', 'notify:2 ship', []],
])('"%s" and then "%s" gives %j', async (first, second, warnings) => {
  expect(await scene.run(inTurn(steps(first), steps(second)))).toMatchObject(doneWith(warnings));
});

test.each<[string, string[]]>([
  ['charge, pay wait, pay wait', ['unreached']],
  ['load charge, load pay wait, load pay wait ship', ['unreached']],
  ['charge, pay wait, pay wait wait, pay wait wait', ['unreached']],
  ['a b, b wait, b wait', []],
  ['a, a b, b', []],
  ['a, a b, b wait, b wait', []],
  ['a, b a wait, b a wait', []],
  ['a, a b wait, b wait', ['early_return']],
])('the runs "%s" give %j', async (runs, warnings) => {
  const parts = runs.split(', ').map((calls): Code => async ({ step, sleep }) => {
    for (const name of calls.split(' ')) await (name === 'wait' ? sleep(1) : step(name, nothing));
  });
  expect(await scene.run(inTurn(...parts))).toMatchObject(doneWith(warnings));
  const { replayWarnings } = (await scene.hub.getTask({ ...scene.task, includeHistory: true }))!;
  for (const { message } of replayWarnings.filter(({ kind }) => kind === 'unreached'))
    expect(message).toContain('step("pay") has run, but step("charge")');
});

test('the inner steps of this run do not count as omitted', async () => {
  const order: Code = (context) => context.step('order', () => steps('charge ship')(context));
  expect(await scene.run(inTurn(order))).toMatchObject(doneWith([]));
});

test('an adapter must repeat its keys', async () => {
  const role = { [ROLE]: 'framework' };
  const ending = await scene.run(inTurn(steps('refund:1', role), steps('refund:2', role)));
  expect(ending).toMatchObject(doneWith(['unreached']));
});

const upload: Code = async ({ step, emit }) => {
  await step(scene.runs > 1 ? 'mirror' : 'origin', nothing);
  // A failed try with output ends its run.
  await emit('uploading');
  return scene.runs > 1 ? 'done' : fail();
};

test.each<[string, Code, string[]]>([
  ['a step without retry', (context) => context.step('upload', () => upload(context), ONCE), ['unreached']],
  ['the next try of a step', (context) => context.step('upload', () => upload(context), QUICK), []],
  [
    'a step inside the next try',
    (context) => context.step('publish', () => context.step('upload', () => upload(context), ONCE), QUICK),
    [],
  ],
])('%s calls other steps', async (_, handler, warnings) => {
  expect(await scene.run(handler)).toMatchObject(doneWith(warnings));
});

test('a handler with a saved state may omit steps', async () => {
  const first: Code = ({ step, save }) => step('load', nothing).then(() => save('loaded'));
  expect(await scene.run(inTurn(first, steps('ship')))).toMatchObject(doneWith([]));
});

test('a replay from a step may take another path', async () => {
  const plans = ['refund', 'replace'];
  await scene.run(async ({ step }) => {
    await step('load', nothing);
    await step(await step('plan', () => plans.shift()!), nothing);
    if (plans.length > 0) throw new PermanentError('the plan is wrong');
    return 'done';
  });
  await replayFromStep(scene.hub, scene.task, 'plan');
  await scene.untilState('succeeded');
  expect(await scene.warnings()).toEqual([]);
});

test('a compensation need not be repeated', async () => {
  const ending = await scene.run(async ({ step }) => {
    await step('reserve', nothing);
    try {
      return await step('ship', () => (scene.runs > 1 ? 'done' : fail()), ONCE);
    } catch (error) {
      await step('apologize', nothing);
      throw error;
    }
  });
  expect(ending).toMatchObject(doneWith(['discarded']));
});

test('an omitted concurrent step only changes the order', async () => {
  const first: Code = async ({ step }) => {
    const prefetched = Promise.withResolvers<void>();
    const searching = step('search', () => prefetched.promise);
    await step('prefetch', nothing);
    prefetched.resolve();
    await searching;
  };
  expect(await scene.run(inTurn(first, steps('search answer')))).toMatchObject(doneWith(['changed']));
});

test('the steps of a callback need not be repeated', async () => {
  await scene.hub.work(scene.child, (_task, { ask }) => ask('Which?'));
  const first: Code = ({ request, step }) =>
    request({ to: scene.child }, { onQuestion: () => step('choose', () => 'this') });
  const second: Code = async (context) => {
    await first(context);
    await context.step('report', nothing);
  };
  expect(await scene.run(inTurn(first, second))).toMatchObject(doneWith([]));
});
