/** Every run of a handler gets its outcomes in the same order. */
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import type { HubError, StepError, TaskContext } from '../../../../src/client/index.ts';
import { PermanentError, RetryLater, TaskFailedError } from '../../../../src/client/index.ts';
import { idempotencyKeyOf } from '../../../../src/client/steps/step-ids.ts';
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

test('the steps that a discarded error has caused do not look like a changed handler', async () => {
  const ending = await scene.run(async ({ step, sleep, attempt }) => {
    const value = await step('import', () => (attempt === 1 ? fail() : 'imported'), ONCE).catch(
      async (error) => {
        await Promise.all([step('mail', () => {}), step('page', () => {})]);
        throw error;
      },
    );
    await Promise.all([step('index', () => {}), step('cache', () => {})]);
    await sleep(1);
    return value;
  });
  expect(ending).toMatchObject({ value: 'imported', warnings: ['discarded'] });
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
      await ask('Go?');
      return results.join(' ');
    };

  test.each([
    ['a b c', 'c n a', 'c1 n2 a1', ['diverged']],
    ['a bc', 'n a bc', 'n2 a1 b1 c1', ['diverged', 'changed']],
    ['a bc', 'cn', 'c1 n2', ['diverged', 'changed']],
  ])('keeps the results of "%s" as "%s"', async (before, after, value, warnings) => {
    await deploy(sequence(before), sequence(after));
    expect(await scene.ending()).toMatchObject({ value, warnings });
  });

  test('does not give the record of a removed sleep to the next one', async () => {
    const rest = ({ ask, sleep }: TaskContext) => ask('Go?').then(() => sleep(HOUR));
    await deploy((context) => context.sleep(1).then(() => rest(context)), rest);
    await scene.untilState('delayed');
    expect(await scene.warnings()).toEqual(['changed', 'diverged']);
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

describe('warnings', () => {
  test.each([
    [false, ['keys']],
    [true, []],
  ])('overlapping steps of one name after I/O, with keys: %s', async (hasKeys, warnings) => {
    const second = Promise.withResolvers<void>();
    const ending = await scene.run(({ step }) =>
      Promise.all([
        step('pay', () => second.promise, { key: hasKeys ? 'a' : '' }),
        delay(1).then(() => step('pay', () => second.resolve(), { key: hasKeys ? 'b' : '' })),
      ]),
    );
    expect(ending).toMatchObject({ outcome: 'succeeded', warnings });
  });

  test.each([
    ['ask', 'a', ['keys']],
    ['ask', 'b', []],
    ['receive', 'a', ['keys']],
    ['receive', 'b', []],
  ] as const)('%s of "a", and after I/O of "%s"', async (method, second, warnings) => {
    const ending = await scene.run(async (context) => {
      const first = context[method]('a');
      await delay(1);
      await Promise.race([first, context[method](second), context.step('end', () => {})]);
    });
    expect(ending).toMatchObject({ outcome: 'succeeded', warnings });
  });

  test.each([
    [false, ['changed', 'diverged']],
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
    await scene.start(({ ask }) => ask('Ok?', { signal: AbortSignal.timeout(HOUR) }));
    await scene.untilState('suspended');
    expect(await scene.warnings()).toEqual(['unrecorded']);
  });

  test('a step after a caught RetryLater', async () => {
    const ending = await scene.run(({ step }) =>
      step('a', () => Promise.reject(new RetryLater(1))).catch(() => step('b', () => 'b')),
    );
    expect(ending).toMatchObject({ value: 'b', warnings: ['unrecorded'] });
  });
});
