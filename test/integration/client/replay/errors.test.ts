/** The retries, timeouts, errors and results of steps, and cleanups. */
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import type { HubError, StepError, TaskContext } from '../../../../src/client/index.ts';
import { PermanentError, upload } from '../../../../src/client/index.ts';
import { until } from '../../../support/inbox.ts';
import { fail, HOUR, ONCE, QUICK, Scene, success } from './fixture.ts';

const scene = new Scene();

describe('a compensation', () => {
  function booking(effects: string[], failures: number, isNested = false) {
    return async ({ step }: TaskContext) => {
      const charge = () => step('charge', () => (failures-- > 0 ? fail() : effects.push('charge')));
      await step('hold', () => effects.push('hold'));
      await (isNested ? step('checkout', charge, { retry: false }) : charge()).catch(async (error) => {
        await step('release', () => effects.push('release'));
        throw error;
      });
    };
  }

  test('does not run for an error that a retry overcomes', async () => {
    const effects: string[] = [];
    expect(await scene.run(booking(effects, 2), { steps: QUICK })).toMatchObject({
      ...success(undefined),
      attempts: 1,
    });
    expect(effects).toEqual(['hold', 'charge']);
  });

  test.each([false, true])(
    'follows a final error, whose replay needs a confirmation (nested: %s)',
    async (isNested) => {
      const effects: string[] = [];
      const ending = await scene.run(booking(effects, 5, isNested), { steps: QUICK });
      expect([ending, effects]).toMatchObject([
        { outcome: 'failed', attempts: 1, warnings: [] },
        ['hold', 'release'],
      ]);
      await expect(scene.replay()).rejects.toMatchObject({ code: 'precondition' });
      expect(await scene.replay(true)).toMatchObject({ outcome: 'succeeded' });
      expect(effects).toEqual(['hold', 'release', 'charge']);
    },
  );

  test('inside a step needs a confirmation too', async () => {
    const book = booking([], 3);
    await scene.run((context) => context.step('tool', () => book(context)), { steps: QUICK });
    await expect(scene.replay()).rejects.toMatchObject({ code: 'precondition' });
    expect(await scene.replay(true)).toMatchObject({ outcome: 'succeeded' });
  });

  test.each([
    ['the handler', (book) => book],
    ['a step', (book) => (context) => context.step('tool', () => book(context), QUICK)],
  ])('makes the error of a step without retry final in %s', async (_, around) => {
    const effects: string[] = [];
    const ending = await scene.run(around(booking(effects, 1)), { steps: ONCE });
    expect([ending, effects]).toMatchObject([
      { outcome: 'failed', attempts: 1, warnings: [] },
      ['hold', 'release'],
    ]);
    await expect(scene.replay()).rejects.toMatchObject({ code: 'precondition' });
    expect(await scene.replay(true)).toMatchObject({ outcome: 'succeeded' });
  });

  test('after a failed sub-task needs a confirmation too', async () => {
    let isFixed = false;
    await scene.hub.work(scene.child, () => isFixed || Promise.reject(new PermanentError('declined')));
    const ending = await scene.run(({ request, step }) =>
      request({ to: scene.child }).finally(() => step('release', () => {})),
    );
    expect(ending).toMatchObject({ outcome: 'failed', warnings: [] });
    isFixed = true;
    await expect(scene.replay()).rejects.toMatchObject({ code: 'precondition' });
    expect(await scene.replay(true)).toMatchObject(success(true));
  });
});

test('a confirmed replay runs a failed step again whose error the handler has reported and replaced', async () => {
  let calls = 0;
  const ending = await scene.run(({ step }) =>
    step('sync', () => (++calls === 1 ? fail() : 'synced'), ONCE).catch(() =>
      step('report', () => {}).then(() => fail('own')),
    ),
  );
  expect(ending).toMatchObject({ outcome: 'failed', error: 'own' });
  await expect(scene.replay()).rejects.toMatchObject({ code: 'precondition' });
  expect(await scene.replay(true)).toMatchObject(success('synced'));
});

describe('retry', () => {
  test.each([
    [1, undefined, 1],
    [2, undefined, 2],
    [1, QUICK.retry, 3],
  ])('under maxAttempts %d, the option %j gives %d tries', async (maxAttempts, retry, expected) => {
    let tries = 0;
    await scene.publish({ maxAttempts });
    await scene.work(({ step }) => step('mail', () => fail(String(++tries)), { retry }));
    expect([await scene.ending(), tries]).toMatchObject([{ outcome: 'failed' }, expected]);
  });

  test.each<[string, (signal: AbortSignal, context: TaskContext) => unknown, number]>([
    ['stops', (signal) => delay(HOUR, 0, { signal }), 3],
    ['goes on', () => new Promise(() => {}), 1],
    ['succeeds too late', () => delay(100), 1],
    ['has an inner step that goes on', (_, { step }) => step('inner', () => new Promise(() => {})), 1],
  ])('a timeout of a body that %s', async (_, body, expected) => {
    let tries = 0;
    const ending = await scene.run((context) =>
      context.step('pay', ({ signal }) => (tries++, body(signal, context)), { ...QUICK, timeoutMs: 20 }),
    );
    expect([ending, tries]).toMatchObject([{ outcome: 'failed', attempts: 1 }, expected]);
  });

  test('long delays free the worker, and the count, the key and inner steps survive them', async () => {
    const tries: unknown[][] = [];
    await scene.start(({ step }) =>
      step(
        'outer',
        async ({ attempt, isLastAttempt, idempotencyKey }) => {
          tries.push([attempt, isLastAttempt, idempotencyKey, await step('inner', () => attempt)]);
          fail();
        },
        { retry: { maxAttempts: 3, backoffMs: HOUR } },
      ).catch(({ final }: StepError) => final),
    );
    for (const count of [1, 2]) {
      await until(() => tries.length === count);
      await scene.untilState('delayed');
      await scene.hub.wake(scene.task);
    }
    expect(await scene.ending()).toMatchObject(success(true));
    expect(tries).toEqual([1, 2, 3].map((attempt) => [attempt, attempt === 3, tries[0]![2], 1]));
  });

  test('the next try in the process keeps inner results and inputs, and repeats the inner step that has failed', async () => {
    await scene.publish();
    await scene.send('m', 'first', 'second');
    await scene.work(({ step, receive }) =>
      step(
        'outer',
        async ({ attempt }) => [
          ...(await Promise.all([step('kept', () => attempt), receive('m')])),
          await step('flaky', () => (attempt < 3 ? fail() : attempt), ONCE),
        ],
        QUICK,
      ),
    );
    expect(await scene.ending()).toMatchObject({ ...success([1, 'first', 3]), attempts: 1 });
  });

  test.each([
    [3, 'start try 3'],
    [4, 'start '],
  ])('readers lose the output of failed tries if try %d would succeed', async (good, text) => {
    const ending = await scene.run(async ({ step, emit }) => {
      await emit('start ');
      await step(
        'model',
        ({ attempt }) => emit(`try ${attempt}`).then(() => attempt === good || fail()),
        QUICK,
      ).catch(() => {});
    });
    expect(ending).toMatchObject({ ...success(undefined), text, attempts: 1 });
  });

  test('readers lose the output of the last try, also if the handler writes nothing more', async () => {
    const ending = await scene.run(({ step, emit }) =>
      step('model', () => emit('half').then(() => fail()), { retry: 1 }).catch(() => 'sorry'),
    );
    expect(ending).toMatchObject({ ...success('sorry'), text: '' });
  });

  test('a step overrides its worker, which overrides the connection, and a PermanentError is final at once', async () => {
    await scene.connect({ steps: { retry: 9, timeoutMs: 1 } });
    const tries = [0, 0, 0];
    const ending = await scene.run(
      async ({ step }) => {
        const steps = [
          step('a', ({ signal }) => (tries[0]!++, delay(HOUR, 0, { signal }))),
          step('b', () => (tries[1]!++, fail()), { retry: false }),
          step('c', () => (tries[2]!++, Promise.reject(new PermanentError('no')))),
        ];
        return Promise.all(steps.map((one) => one.catch(({ type, final }: StepError) => `${type} ${final}`)));
      },
      { steps: QUICK },
    );
    expect([ending, tries]).toMatchObject([
      success(['StepTimeout true', 'Error false', 'PermanentError true']),
      [3, 1, 1],
    ]);
  });
});

test('what a body does after its timeout has no effect', async () => {
  const [resumed, refused] = [Promise.withResolvers<void>(), Promise.withResolvers<HubError>()];
  const ending = await scene.run(async ({ step, emit }) => {
    const body = () =>
      resumed.promise.then(() => emit('late')).then(() => step('late', () => {}).catch(refused.resolve));
    await step('slow', body, { timeoutMs: 1, ...ONCE }).catch(() => resumed.resolve());
    return (await refused.promise).code;
  });
  expect(ending).toMatchObject({ ...success('precondition'), text: '' });
  expect(await scene.hub.steps(scene.task)).toMatchObject([{ name: 'slow', state: 'failed' }]);
});

test("an error has the same fields in every run, and a body's own abort is an error like any other", async () => {
  const seen: unknown[] = [];
  await scene.run(async ({ step, sleep }) => {
    const body = () => delay(1, undefined, scene.runs === 1 ? { signal: AbortSignal.abort() } : {});
    seen.push(await step('call', body, ONCE).catch((error: unknown) => error));
    await sleep(1);
  });
  const fields = { code: 'ABORT_ERR' };
  const error = { type: 'AbortError', ...fields, fields, cause: { name: 'AbortError', ...fields } };
  expect(seen).toMatchObject([error, error]);
});

describe('paid work does not fail for', () => {
  test('a cut emoji', async () => {
    const cut = '🙂'.slice(0, 1);
    await scene.hub.work(scene.child, (task) => task.text() + cut);
    await scene.start(async ({ step, emit, ask, request }) => {
      const stored = await step('shorten', () => cut);
      await emit(cut);
      await ask(cut, { answer: {} });
      return [stored === cut, (await request({ to: scene.child, payload: cut })).text()];
    });
    await scene.answer('ok');
    expect(await scene.ending()).toMatchObject({ ...success([true, '\uFFFD\uFFFD']), text: '\uFFFD' });
  });

  test('a large result of a step or a sub-task', async () => {
    const large = 'x'.repeat(scene.hub.limits.taskBytes + 1);
    await scene.hub.work(scene.child, () => large);
    const ending = await scene.run(async ({ step, request, sleep }) => {
      const result = await request({ to: scene.child });
      const [text, bytes] = [
        await step('text', () => large),
        await step('file', () => upload(new Blob(['ab']))),
      ];
      await sleep(1);
      return [result.text() === large, Object.keys(result.headers), text === large, [...bytes]];
    });
    expect(ending).toMatchObject(success([true, [], true, [97, 98]]));
  });
});

describe('a cleanup', () => {
  test('runs once after a cancellation, apart from an equal sub-task', async () => {
    const payloads: string[] = [];
    await scene.hub.work(scene.child, (task) => void payloads.push(task.text()));
    await scene.start(async ({ cleanup, request, sleep, ask }) => {
      await cleanup({ to: scene.child, payload: 'invoice' }, { on: ['succeeded'] });
      await cleanup({ to: scene.child, payload: 'vm' });
      await request({ to: scene.child, payload: 'vm' });
      await sleep(1);
      await ask('Keep it?', { answer: {} });
    });
    await scene.untilState('suspended');
    expect(payloads).toEqual(['vm']);
    await scene.hub.cancel(scene.task);
    await until(() => payloads.length > 1);
    expect(payloads).toEqual(['vm', 'vm']);
  });

  test.each([[[]], [['dead']]])('refuses the outcomes %j', async (on) => {
    const ending = await scene.run(({ cleanup }) => cleanup({ to: scene.child }, { on: on as never }));
    expect(ending).toMatchObject({
      attempts: 1,
      error: expect.stringContaining('on must have one or more of'),
    });
  });
});
