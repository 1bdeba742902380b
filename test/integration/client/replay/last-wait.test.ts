/** What counts as the last wait of a handler, and what happens to a handler that does not get back to that wait. */
import { beforeEach, describe, expect, test } from '@jest/globals';
import { Admin, Broker } from '../../../../src/client/index.ts';
import { until } from '../../../support/inbox.ts';
import { fail, HOUR, ONCE, Scene, success } from './fixture.ts';

const SLOWLY = { retry: { maxAttempts: 2, backoffMs: HOUR } };
const scene = new Scene();
let effects: string[];
beforeEach(() => void (effects = []));

const does = (effect: string) => () => void effects.push(effect);
const inHandler = (code) => code;
const inStep = (code) => (context) => context.step('tool', () => code(context));
const SCOPES = [
  ['the handler', inHandler],
  ['a step', inStep],
] as const;

describe('an early return', () => {
  const refund = (isNew) => async (context) => {
    if (!(await isNew(context))) return 'already handled';
    await context.step('mark', does('mark'));
    await context.ask('Refund?', { answer: {} });
    return 'refunded';
  };
  const isUnmarked = () => effects.length === 0;

  test.each([
    [...SCOPES[0], 'the handler has returned without repeating step("mark"); to continue'],
    [...SCOPES[1], 'failed'],
  ])('does not succeed in %s', async (_, scope, expected) => {
    await scene.start(scope(refund(isUnmarked)));
    await scene.answer(true);
    expect((await scene.holdOrEnd()).replace('dead', 'failed')).toContain(expected);
  });

  test('is held after a failed attempt without any wait', async () => {
    await scene.start(async ({ step }) => {
      if (!isUnmarked()) return 'already handled';
      await step('mark', does('mark'));
      return step('pay', () => fail(), ONCE);
    });
    expect(await scene.holdOrEnd()).toContain('has returned without repeating step("mark")');
  });

  test('is held if it omits a reaction to an error outside steps, which may be a compensation', async () => {
    await scene.start(async ({ step }) => {
      await step('reserve', () => 'seat');
      return scene.runs > 1 ? 'booked' : step('release', does('release')).then(() => fail());
    });
    expect(await scene.holdOrEnd()).toContain('has returned without repeating step("release")');
  });

  test('does not happen if a step has the decision', async () => {
    await scene.start(refund(({ step }) => step('status', isUnmarked)));
    await scene.answer(true);
    expect(await scene.ending()).toMatchObject(success('refunded'));
  });

  test('is not confused with an error', async () => {
    await scene.start(refund(() => scene.runs !== 2 || fail()));
    await scene.answer(true);
    expect(await scene.ending()).toMatchObject(success('refunded'));
  });
});

describe('a delay between tries', () => {
  const invoice = (first, isFixed) => async (context) => {
    await first(context);
    if (isFixed) await context.step('convert', does('convert'));
    return context.step('save', () => (isFixed ? 'saved' : fail()), SLOWLY);
  };

  async function failAndReplay(worker, fixed) {
    await scene.untilState('delayed');
    await scene.hub.wake(scene.task);
    await scene.ending();
    await worker.close();
    await scene.work(fixed);
    await scene.hub.call(Admin.method.replayDeadLetters, { mailbox: scene.task.mailbox });
    return scene.holdOrEnd();
  }

  test('is no wait, so a fix may add a step', async () => {
    const read = ({ step }) => step('read', does('read'));
    const worker = await scene.start(invoice(read, false));
    expect(await failAndReplay(worker, invoice(read, true))).toBe('succeeded');
    expect([await scene.ending(), effects]).toMatchObject([success('saved'), ['read', 'convert']]);
  });

  test('does not end the protection by an earlier question', async () => {
    const approve = (name) => (context) =>
      context.step(name, does('charge')).then(() => context.ask('Go?', { answer: {} }));
    const worker = await scene.start(invoice(approve('charge'), false));
    await scene.answer(true);
    expect(await failAndReplay(worker, invoice(approve('pay'), true))).toMatch(/^step\("pay"\)/);
  });
});

describe('a parent that only awaits sub-tasks', () => {
  const CHILDREN = {
    asks: ({ ask }) => ask('Ship?', { answer: {} }),
    sleeps: ({ sleep }) => sleep(HOUR),
    delegates: (context) => child(context, 'asks'),
    retries: ({ step }) => step('call', () => fail(), SLOWLY),
  };
  const child = ({ request }, payload) => request({ to: scene.child, payload });
  const parent = (charge, review) => async (context) => {
    await child(context, charge);
    await child(context, review);
    return 'shipped';
  };
  const serveChildren = () =>
    scene.hub.work(scene.child, (task, context) => (CHILDREN[task.text()] ?? does(task.text()))(context));

  async function deploy(handler) {
    await scene.connect();
    await serveChildren();
    return scene.work(handler);
  }

  async function runUntilIdle(handler) {
    await scene.publish();
    await deploy(handler);
    const { mailbox, id: taskId } = scene.task;
    await until(async () => {
      const { events } = await scene.hub.call(Broker.method.readJournal, { mailbox, taskId });
      const { tasks } = (await scene.hub.taskTree(scene.task))!;
      const hasMarker = events.some(
        ({ event }) => event.case === 'handOver' && event.value.id.startsWith('idle/'),
      );
      return hasMarker && tasks.slice(1).some(({ state }) => state === 'suspended' || state === 'delayed');
    });
  }

  test.each([
    ['asks', ...SCOPES[0]],
    ['asks', ...SCOPES[1]],
    ['sleeps', ...SCOPES[0]],
    ['delegates', ...SCOPES[0]],
  ])('is held after a change if its child %s, in %s', async (review, _, scope) => {
    await runUntilIdle(scope(parent('40', review)));
    await deploy(scope(parent('40 EUR', review)));
    expect(await scene.holdOrEnd()).toMatch(/^request\(/);
    await deploy(scope(parent('40', review)));
    const waiting = (await scene.hub.taskTree(scene.task))!.tasks.at(-1)!;
    await (review === 'sleeps' ? scene.hub.wake(waiting) : scene.hub.answer(waiting, true));
    expect([await scene.ending(), effects]).toMatchObject([{ value: 'shipped', warnings: ['held'] }, ['40']]);
  });

  test('is held if the waiting sub-task itself is reworded', async () => {
    await runUntilIdle(parent('40', 'asks'));
    await deploy(parent('40', 'Please ask.'));
    expect([await scene.holdOrEnd(), effects]).toEqual([expect.stringMatching(/^request\(/), ['40']]);
  });

  test.each([
    ['makes a new call', ({ step }) => step('notify', () => 'done')],
    ['returns', () => 'done'],
  ])('continues if it has done its own I/O beside the request, and then %s', async (_, next) => {
    const handler = (io) => async (context) => {
      child(context, 'asks').catch(() => {});
      await io;
      return next(context);
    };
    await runUntilIdle(handler(new Promise(() => {})));
    await deploy(handler(undefined));
    expect(await scene.ending()).toMatchObject(success('done'));
  });

  test('does not count the delay between the tries of its child', async () => {
    await scene.publish();
    await deploy(parent('40', 'retries'));
    const query = { mailbox: scene.task.mailbox, taskId: scene.task.id, explain: true };
    await until(async () => (await scene.hub.taskTree(scene.task))!.tasks.at(-1)!.waitsFor === 'sleep');
    const { wait } = await scene.hub.call(Broker.method.getTask, query);
    expect(wait).toMatchObject({ chain: [{ mailbox: scene.child }], handlerWaits: false });
  });
});
