/** Every run of a handler gets its outcomes in the same order. */
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import type { HubError, StepError, TaskContext } from '../../../../src/client/index.ts';
import { PermanentError, RetryLater, TaskFailedError } from '../../../../src/client/index.ts';
import { idempotencyKeyOf } from '../../../../src/client/steps/step-ids.ts';
import { until } from '../../../support/inbox.ts';
import { CONTINUE, fail, HOUR, ONCE, Scene, success } from './fixture.ts';

const scene = new Scene();

test.each(['the handler', 'a step'])('a race in %s has the same winner after a suspension', async (place) => {
  const winners: string[] = [];
  const decided = Promise.withResolvers<string>();
  async function race({ step, sleep }: TaskContext): Promise<void> {
    winners.push(await Promise.race([step('a', () => decided.promise), step('b', () => 'b')]));
    decided.resolve('a');
    await sleep(HOUR);
  }
  await scene.start((context) =>
    place === 'a step' ? context.step('outer', () => race(context)) : race(context),
  );
  await scene.untilState('delayed');
  await scene.hub.wake(scene.task);
  expect(await scene.ending()).toMatchObject(success(undefined));
  expect(winners).toEqual(['b', 'b']);
});

test.each(['load', 'pay'])(
  'branches without keys keep their steps after "%s" has failed an attempt',
  async (flaky) => {
    const paid: string[] = [];
    const overtaken = Promise.withResolvers<void>();
    const ending = await scene.run(({ step, attempt }) =>
      Promise.all(
        ['ann', 'bob'].map(async (name) => {
          const check = (at: string) => name === 'ann' && at === flaky && attempt === 1 && fail();
          await step('load', () => name === 'ann' && overtaken.promise.then(() => check('load')), ONCE);
          return step('pay', () => (overtaken.resolve(), check('pay'), paid.push(name), name), ONCE);
        }),
      ),
    );
    expect(ending).toMatchObject({ ...success(['ann', 'bob']), attempts: 2 });
    expect(paid).toEqual(['bob', 'ann']);
  },
);

test('the steps that a replayed error has caused do not look like a changed handler', async () => {
  await scene.run(async ({ step, sleep }) => {
    const value = await step('import', () => (scene.runs === 1 ? fail() : 'imported'), ONCE).catch(
      async (error) => {
        await Promise.all([step('mail', () => {}), step('page', () => {})]);
        throw error;
      },
    );
    await Promise.all([step('index', () => {}), step('cache', () => {})]);
    await sleep(1);
    return value;
  });
  expect(await scene.replay(true)).toMatchObject(success('imported'));
});

test('a handler may skip concurrent steps because of its saved state', async () => {
  const ending = await scene.run(async ({ step, save, state }) => {
    const both = (...names: string[]) => Promise.all(names.map((name) => step(name, () => name)));
    return state
      ? both('c', 'd')
      : both('a', 'b')
          .then(save)
          .then(() => fail());
  });
  expect(ending).toMatchObject(success(['c', 'd']));
});

test('the idempotency key has the namespace, in every attempt', async () => {
  await scene.connect({ namespace: 'acme' });
  const keys: string[] = [];
  const { value } = await scene.run(({ step, attempt, acceptedAtMs }) =>
    step(
      'pay',
      ({ idempotencyKey }) => (keys.push(idempotencyKey), attempt === 1 ? fail() : acceptedAtMs),
      ONCE,
    ),
  );
  const [{ id } = fail()] = await scene.hub.steps(scene.task);
  const key = idempotencyKeyOf({ ...scene.task, acceptedAtMs: value as number, namespace: 'acme' }, id);
  expect(keys).toEqual([key, key]);
});

describe('a changed handler that may continue', () => {
  async function deploy(before: (context: TaskContext) => unknown, after: (context: TaskContext) => unknown) {
    const worker = await scene.start(before);
    await scene.untilState('suspended');
    await worker.close();
    await scene.hub.answer(scene.task, 'go');
    await scene.work(after, CONTINUE);
  }

  const sequence =
    (names: string) =>
    async ({ step, ask }: TaskContext) => {
      const results: unknown[] = [];
      for (const group of names.split(' '))
        results.push(...(await Promise.all([...group].map((name) => step(name, () => name + scene.runs)))));
      await ask('Go?', { answer: {} });
      return results.join(' ');
    };

  test.each([
    ['a b c', 'c n a', 'c1 n2 a1', ['changed']],
    ['a bc', 'n a bc', 'n2 a1 b1 c1', ['changed']],
    ['a bc', 'cn', 'c1 n2', ['changed']],
  ])('keeps the results of "%s" as "%s"', async (before, after, value, warnings) => {
    await deploy(sequence(before), sequence(after));
    expect(await scene.ending()).toMatchObject({ value, warnings });
  });

  test('does not give the record of a removed sleep to the next one', async () => {
    const rest = ({ ask, sleep }: TaskContext) => ask('Go?', { answer: {} }).then(() => sleep(HOUR));
    await deploy((context) => context.sleep(1).then(() => rest(context)), rest);
    await until(async () => (await scene.hub.getTask(scene.task))!.state === 'delayed');
    expect(await scene.warnings()).toEqual(['changed']);
  });
});

describe('sub-tasks', () => {
  test('a race keeps its winner, although the handler has no step', async () => {
    const decided = Promise.withResolvers<string>();
    const winners: string[] = [];
    await scene.hub.work(scene.child, (task) => (task.text() === 'slow' ? decided.promise : task.text()));
    const ending = await scene.run(async ({ request, attempt }) => {
      const offers = ['slow', 'fast'].map((payload) => request({ to: scene.child, payload }));
      winners.push((await Promise.race(offers)).text());
      decided.resolve('slow');
      await Promise.all([...offers, request({ to: scene.child, payload: 'order' })]);
      if (attempt === 1) fail();
    });
    expect([ending, winners]).toMatchObject([success(undefined), ['fast', 'fast']]);
  });

  test('a plain fan-out begins no journal', async () => {
    await scene.hub.work(scene.child, (task) => task);
    const ending = await scene.run(async ({ request }) => {
      await request({ to: scene.child });
      await Promise.all([1, 2, 3].map((payload) => request({ to: scene.child, payload })));
      return (await scene.hub.getTask(scene.task))!.hasSteps;
    });
    expect(ending).toMatchObject(success(false));
  });

  test('a timeout and a failure are equal in later runs, and a result wins over a deadline that has passed', async () => {
    const late = Promise.withResolvers<string>();
    const seen: unknown[][] = [];
    await scene.hub.work(scene.child, (task) =>
      task.text() === 'bad' ? Promise.reject(new PermanentError('bad')) : late.promise,
    );
    const ending = await scene.run(async ({ request, sleep }) => {
      const outcomeOf = (payload: string, timeoutMs?: number) =>
        request({ to: scene.child, payload }, { timeoutMs }).then(
          (result) => result.text(),
          (error: HubError) => [
            error.code,
            error.message,
            error instanceof TaskFailedError && { ...error.result, payload: 0 },
          ],
        );
      const timedOut = await outcomeOf('slow', scene.runs === 1 ? 20 : HOUR);
      late.resolve('done');
      seen.push([timedOut, await outcomeOf('bad'), await outcomeOf('quick', scene.runs === 1 ? HOUR : -1)]);
      await sleep(1);
    });
    expect(ending).toMatchObject(success(undefined));
    const text = expect.any(String);
    expect(seen[0]).toMatchObject([['deadline', text, false], ['aborted', text, { error: 'bad' }], 'done']);
    expect(seen[1]).toEqual(seen[0]);
    expect((await scene.events()).map(({ kind }) => kind)).not.toContain('step');
  });
});

describe('mistakes', () => {
  const failure = (text: string) => ({
    outcome: 'failed',
    attempts: 1,
    error: expect.stringContaining(text),
  });

  test.each([
    [false, failure('give each a key')],
    [true, success(undefined)],
  ])('overlapping steps of one name after I/O, with keys: %s', async (hasKeys, expected) => {
    const pay = ({ step }: TaskContext, key: string, ms: number) =>
      delay(ms).then(() => step('pay', () => delay(100), { key: hasKeys ? key : '' }));
    const ending = await scene.run(async (context) => {
      await Promise.all([pay(context, 'a', 1), pay(context, 'b', 20)]).catch(() => {});
    });
    expect(ending).toMatchObject(expected);
  });

  test('one branch may start such steps between its I/O', async () => {
    const ending = await scene.run(async ({ step }) => {
      const first = step('upload', () => delay(100, 'a'));
      await delay(1);
      return Promise.all([first, step('upload', () => 'b')]);
    });
    expect(ending).toMatchObject(success(['a', 'b']));
  });

  test.each([
    ['ask', 'a', failure('may swap their answers')],
    ['ask', 'b', success(undefined)],
    ['receive', 'a', failure('may swap their answers')],
    ['receive', 'b', success(undefined)],
  ] as const)('%s of "a", and of "%s" in another branch after I/O', async (method, second, expected) => {
    const ending = await scene.run(async (context) => {
      const wait = (name: string, ms: number) => delay(ms).then(() => context[method](name, { answer: {} }));
      await Promise.race([wait('a', 1), wait(second, 20), context.step('end', () => delay(100))]);
    });
    expect(ending).toMatchObject(expected);
  });

  test('one key for two different sub-tasks', async () => {
    const paid: string[] = [];
    await scene.hub.work(scene.child, (task) => void paid.push(task.text()));
    const ending = await scene.run(async ({ request }) => {
      for (const payload of ['10', '10', '25'])
        await request({ to: scene.child, payload }, { key: 'order' }).catch(() => {});
    });
    expect([ending, paid]).toMatchObject([failure('key "order" is used by two different sub-tasks'), ['10']]);
  });

  test('a question without the option answer', async () => {
    const ending = await scene.run(({ ask }) =>
      (ask as (question: string) => Promise<unknown>)(String('Pay?')).catch(() => 'caught'),
    );
    expect(ending).toMatchObject(failure('ask() needs the option answer'));
  });

  test('a question that was asked without it is held, and continues once its answer fits the added schema', async () => {
    const asks = (options: object) => (context: TaskContext) =>
      context.ask.call(undefined, 'Pay?', options as never);
    const first = await scene.start(asks({ answer: {} }));
    await scene.untilState('suspended');
    await first.close();
    await scene.answer('no');
    const second = await scene.work(asks({}));
    expect(await scene.holdOrEnd()).toContain('needs the option answer');
    await second.close();
    await scene.work(asks({ answer: { type: 'boolean' } }));
    await scene.answer(false);
    expect(await scene.ending()).toMatchObject({ value: false, warnings: ['held', 'input'] });
  });

  test.each([
    [false, ['changed']],
    [1, []],
  ])('a branch on the class of a cause, with retry: %s', async (retry, warnings) => {
    const ending = await scene.run(async ({ step, sleep }) => {
      await step('charge', () => Promise.reject(new RangeError('declined')), { retry }).catch(
        ({ cause }: StepError) => step(cause instanceof RangeError ? 'remind' : 'close', () => {}),
      );
      await sleep(1);
    }, CONTINUE);
    expect(ending).toMatchObject({ outcome: 'succeeded', warnings });
  });

  test('a timer of the process as the signal of a wait', async () => {
    const ending = await scene.run(({ ask }) =>
      ask('Ok?', { answer: {}, signal: AbortSignal.timeout(HOUR) }),
    );
    expect(ending).toMatchObject(failure('use the option timeoutMs'));
  });

  test('a step after a caught RetryLater does not start', async () => {
    const ending = await scene.run(async ({ step, sleep }) => {
      await step('a', () => scene.runs > 1 || Promise.reject(new RetryLater(1))).catch(() =>
        step('b', () => 'b'),
      );
      await sleep(1);
    });
    expect(ending).toMatchObject({ outcome: 'succeeded', warnings: [] });
    expect((await scene.hub.steps(scene.task)).map(({ name }) => name)).toEqual(['a', '']);
  });
});
