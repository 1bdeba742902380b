/** Waits together with each other, with steps and with sub-tasks. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import { z } from 'zod';
import type { HubError, TaskContext } from '../../../../src/client/index.ts';
import { senderOf } from '../../../../src/client/index.ts';
import { until } from '../../../support/inbox.ts';
import { CONTINUE, fail, HOUR, Scene, success } from './fixture.ts';

const scene = new Scene();

describe('a race', () => {
  test.each<[string, (context: TaskContext) => Promise<unknown>]>([
    ['a sleep', ({ sleep }) => sleep(50).then(() => 'won')],
    ['a step', ({ step }) => step('work', () => 'won')],
    ['a timeout', ({ ask }) => ask('Now?', { answer: {}, timeoutMs: -1 }).catch(() => 'won')],
  ])('is won by %s', async (_what, winner) => {
    const ending = await scene.run((context) =>
      Promise.race([context.receive('never'), context.sleep(HOUR), winner(context)]),
    );
    expect(ending).toMatchObject(success('won'));
  });

  test('is won by the first of two inputs that come while no worker runs', async () => {
    const handler = ({ receive }: TaskContext) => Promise.race([receive('yes'), receive('no')]);
    const worker = await scene.start(handler);
    await scene.untilState('suspended');
    await worker.close();
    await scene.send('no', 'first');
    await scene.send('yes', 'second');
    await scene.work(handler);
    expect(await scene.ending()).toMatchObject(success('first'));
  });

  test('is won by a sub-task that ends after the suspension', async () => {
    await scene.start(({ request, sleep }) => Promise.race([sleep(HOUR), request({ to: scene.child })]));
    await scene.untilState('delayed');
    await scene.hub.work(scene.child, () => 'won');
    expect(await scene.ending()).toMatchObject(success('won'));
  });

  test('does not keep the handler from its own slow I/O afterwards', async () => {
    const ending = await scene.run(async ({ step, sleep, emit }) => {
      const loser = sleep(HOUR);
      await Promise.race([loser, step('quick', () => {})]);
      await emit('a');
      // The first run ends its I/O only after the SDK has given up the loser.
      if (scene.runs === 1) await loser.catch(() => delay(20));
      await emit('b');
      return step('last', () => emit('c'));
    });
    expect(ending).toMatchObject({ ...success(undefined), text: 'abc' });
  });

  test('whose loser is cancelled gives the input of the loser to the next receive', async () => {
    await scene.publish();
    await scene.send('stop', 'stop');
    await scene.send('m', 'one', 'two');
    await scene.work(async ({ receive, sleep }) => {
      const race = new AbortController();
      const [first, loser] = [receive('stop'), receive('m', { signal: race.signal })];
      const winner = await Promise.race([first, loser]);
      race.abort();
      const values = [
        winner,
        await receive('m'),
        await receive('m'),
        await loser.catch(({ code }: HubError) => code),
      ];
      await sleep(1);
      return values;
    });
    expect(await scene.ending()).toMatchObject(success(['stop', 'one', 'two', 'cancelled']));
  });

  test('fails if its abandoned receive would swallow the next input', async () => {
    const ending = await scene.run(async ({ receive, sleep }) => {
      for (let round = 0; round < 2; round++) await Promise.race([receive('m'), sleep(1)]);
    });
    expect(ending).toMatchObject({
      attempts: 1,
      error: expect.stringContaining('an earlier one is pending'),
    });
  });

  test('may be read by two consumers, or by calls that are awaited later', async () => {
    await scene.publish();
    await scene.send('m', ...'abcdef');
    await scene.work(async ({ receive, step }) => {
      const consume = async () => [await receive('m'), await receive('m')];
      const first = (await Promise.all([consume(), consume()])).flat();
      const early = receive('m');
      await step('work', () => {});
      return [...first, ...(await Promise.all([early, receive('m')]))].sort().join('');
    });
    expect(await scene.ending()).toMatchObject(success('abcdef'));
  });
});

test('a wait suspends the task only when it is awaited', async () => {
  const ending = await scene.run(async ({ receive, step }) => {
    const reply = receive('reply');
    await delay(50);
    await step('invite', () => scene.send('reply', 'accepted'));
    return reply;
  });
  expect(ending).toMatchObject(success('accepted'));
});

test('a sleep ends although the handler is never quiet', async () => {
  const ending = await scene.run(async ({ sleep }) => {
    const timer = sleep(30);
    while (await Promise.race([timer, delay(1, true)]));
  });
  expect(ending).toMatchObject(success(undefined));
});

test('a recorded answer wins over a deadline that has passed, and over a signal', async () => {
  await scene.start(({ ask }) =>
    ask('Ok?', {
      answer: {},
      ...(scene.runs === 1 ? { timeoutMs: HOUR } : { timeoutMs: -5, signal: AbortSignal.abort() }),
    }),
  );
  await scene.answer('yes');
  expect(await scene.ending()).toMatchObject(success('yes'));
});

test('takeInputs returns the same inputs in every run, and skips those that its schema refuses', async () => {
  const ending = await scene.run(async ({ takeInputs, step, sleep }) => {
    const take = () => takeInputs('steer', { answer: z.number() });
    const before = await take();
    await step('model', () => scene.send('steer', 1, 'wrong', 2));
    const lists = [before, await take(), await take()];
    await step('model', () => scene.send('steer', 3));
    await sleep(1);
    return [...lists, await take()];
  });
  expect([ending, scene.runs]).toMatchObject([{ ...success([[], [1, 2], [], [3]]), warnings: ['input'] }, 2]);
});

test.each([{ type: 'boolean' }, z.coerce.boolean()])(
  'an early refusal as text stays a refusal: %#',
  async (answer) => {
    await scene.publish();
    await scene.send('approval', 'do not pay', 'false', 'false');
    await scene.work(async ({ receive, takeInputs, sleep }) => {
      const answers = [await receive('approval', { answer }), await takeInputs('approval', { answer })];
      await sleep(50);
      return answers;
    });
    expect(await scene.ending()).toMatchObject({ value: [false, [false]], warnings: ['input'] });
  },
);

test('a wrong schema is reported, and no question is asked', async () => {
  const ending = await scene.run(({ ask }) => ask('How much?', { answer: { maximun: 5 } }));
  expect(ending.error).toMatch('did you mean maximum?');
});

test('an agent receives more than 100 messages, and asks again for one that its schema refuses', async () => {
  const ending = await scene.run(async ({ receive, step }) => {
    let sum = 0;
    for (let turn = 0; turn < 120; turn++) {
      if (turn % 40 === 0) await step('prompt', () => scene.send('m', 1, ...Array<number>(40).fill(2)));
      sum += await receive('m', { answer: z.number().refine((number) => number % 2 === 0) });
    }
    return sum;
  });
  expect(ending).toMatchObject({ ...success(240), warnings: ['input', 'input', 'input'] });
});

test('a refusal stays false, and has a sender only after it was returned', async () => {
  await scene.publish();
  await scene.send('approval', false);
  await scene.work(async ({ receive }) => {
    const approval = receive('approval', { answer: z.boolean() });
    expect(() => senderOf(approval)).toThrow('has returned this answer');
    return [await approval, senderOf(approval).answeredBy];
  });
  expect(await scene.ending()).toMatchObject(success([false, 'loopback']));
});

test('a loop that catches every error of a wait does not spin', async () => {
  let errors = 0;
  await scene.start(async ({ receive }) => {
    while (errors < 1_000) await receive('m').catch(() => errors++);
  });
  await scene.untilState('suspended');
  expect(errors).toBeLessThan(10);
});

test('a handler that uses suspend beside ask is not muted, and its inputs lack the answers of ask', async () => {
  await scene.start(async ({ ask, suspend, inputs, emit }) => {
    if (inputs.length > 0) return emit(`inputs: ${inputs.map((input) => input.text()).join()}`);
    await ask('First?', { answer: {} });
    suspend('Second?');
  });
  await scene.answer('1');
  await until(async () => (await scene.hub.getTask(scene.task))!.question?.content?.text() === 'Second?');
  await scene.answer('2');
  expect(await scene.ending()).toMatchObject({ outcome: 'succeeded', text: 'inputs: 2' });
});

describe('inside a step', () => {
  test('the body runs again with its key, but without its inner steps and its output', async () => {
    const keys: string[] = [];
    await scene.start(async ({ step, ask, emit, attempt }) => {
      await emit('a');
      const value = await step('tool', async ({ idempotencyKey }) => {
        keys.push(idempotencyKey);
        await emit('b');
        const draft = await step('draft', () => emit('c').then(() => scene.runs));
        const answer = await ask(`Send ${draft}?`, { answer: {} });
        await emit('d');
        return [draft, answer];
      });
      return attempt === 1 ? fail() : value;
    });
    await scene.answer('yes');
    expect(await scene.ending()).toMatchObject({ ...success([1, 'yes']), text: 'abcd' });
    expect(keys).toEqual([keys[0], keys[0]]);
  });

  test('with onChange: continue, a question that changes fails the task', async () => {
    await scene.start(
      ({ step, ask }) => step('tool', () => ask(`Send ${scene.runs}?`, { answer: {} })).catch(() => 'caught'),
      CONTINUE,
    );
    await scene.answer('yes');
    expect(await scene.ending()).toMatchObject({
      attempts: 1,
      error: expect.stringContaining('in an inner step'),
    });
  });

  test('the end of the body withdraws its waits, and a step that only waits does not delay the end of the task', async () => {
    const ending = await scene.run(async ({ step, receive, sleep }) => {
      await step('poll', () => Promise.race([receive('m'), sleep(1)]));
      await step('send', () => scene.send('m', 'hello'));
      return Promise.race([step('nap', () => sleep(HOUR)), receive('m')]);
    });
    expect(ending).toMatchObject(success('hello'));
  });
});

describe('onQuestion', () => {
  test('answers each question once, also while a step runs', async () => {
    const answered = Promise.withResolvers<void>();
    await scene.work(async ({ ask, step }) => {
      const [first] = await Promise.all([
        ask('a', { answer: {} }).finally(answered.resolve),
        step('work', () => answered.promise),
      ]);
      return [first, ...(await Promise.all([ask('b', { answer: {} }), ask('c', { answer: {} })]))];
    });
    const asked: string[] = [];
    const result = await scene.hub.request(
      { to: scene.task.mailbox },
      { onQuestion: ({ content }) => (asked.push(content.text()), content.text().toUpperCase()) },
    );
    expect([result.json(), asked.toSorted()]).toEqual([
      ['A', 'B', 'C'],
      ['a', 'b', 'c'],
    ]);
  });

  test("can pass a child's equal questions on with ask", async () => {
    await scene.hub.work(scene.child, async (_task, { ask }) => [
      await ask('Colour?', { answer: {} }),
      await ask('Colour?', { answer: {} }),
    ]);
    await scene.start(async ({ request, ask, sleep }) => {
      const result = await request(
        { to: scene.child },
        { onQuestion: ({ content }) => ask(content, { answer: {} }) },
      );
      await sleep(1);
      return result;
    });
    await scene.answer('red');
    await scene.answer('blue');
    expect(await scene.ending()).toMatchObject(success(['red', 'blue']));
  });

  test('loses its wait when the request ends', async () => {
    const [forwarded, abort] = [Promise.withResolvers(), new AbortController()];
    await scene.hub.work(scene.child, (_task, { ask }) => ask('Colour?', { answer: {} }));
    const ending = await scene.run(async ({ request, ask }) => {
      const onQuestion = () =>
        Promise.all([
          ask('Colour?', { answer: {} }).catch(({ code }: HubError) => forwarded.resolve(code)),
          Promise.resolve().then(() => abort.abort()),
        ]);
      await request({ to: scene.child }, { onQuestion, signal: abort.signal }).catch(() => {});
      return forwarded.promise;
    });
    expect(ending).toMatchObject(success('cancelled'));
  });
});

describe('a suspension', () => {
  test.each(['the handler', 'a step'])(
    'ends a loop in %s that catches every error, and frees its slot',
    async (place) => {
      let errors = 0;
      async function loop({ receive }: TaskContext): Promise<unknown> {
        while (errors < 1_000) {
          const message = await receive('m').catch(() => void errors++);
          if (message !== undefined) return message;
        }
        return fail('the loop spins');
      }
      await scene.start(
        (context) => (place === 'a step' ? context.step('loop', () => loop(context)) : loop(context)),
        { concurrency: 1 },
      );
      await scene.answer('hello');
      expect(await scene.ending()).toMatchObject(success('hello'));
    },
  );

  test('runs no step of a finally block, and does not warn about it', async () => {
    const closedIn: number[] = [];
    await scene.start(({ ask, step }) =>
      ask('Ok?', { answer: {} }).finally(() =>
        delay(5).then(() => step('close', () => closedIn.push(scene.runs))),
      ),
    );
    await scene.answer('yes');
    expect([await scene.ending(), closedIn]).toMatchObject([success('yes'), [2]]);
  });

  test('warns about a branch that was still working', async () => {
    await scene.start(({ ask, step }) =>
      Promise.all([
        ask('Ok?', { answer: {} }),
        scene.untilState('suspended').then(() => step('late', () => {})),
      ]),
    );
    await until(async () => (await scene.warnings()).length > 0);
    expect(await scene.warnings()).toEqual(['late']);
  });

  test.each(['throw', 'strict'])(
    'does not end a process whose unhandled rejections %s, as any other does',
    async (mode) => {
      const program = `
      const { connect } = await import(${JSON.stringify(new URL('../../../../src/client/index.ts', import.meta.url))});
      const hub = await connect({ address: '${scene.address}', env: {} });
      process.stdin.on('data', () => Promise.reject(new Error('a bug of the program')));
      await hub.work('${scene.task.mailbox}', async (_task, { receive }) => {
        const [a, b] = ['a', 'b'].map(async (name) => await receive(name));
        return [await a, await b];
      });`;
      using worker = spawn(process.execPath, [
        `--unhandled-rejections=${mode}`,
        '--input-type=module',
        '-e',
        program,
      ]);
      const ended = Promise.all([text(worker.stderr), once(worker, 'exit')]);
      await scene.publish();
      for await (const { kind } of scene.hub.events(scene.task)) if (kind === 'question') break;
      await scene.send('a', 1);
      await scene.send('b', 2);
      expect(await scene.ending()).toMatchObject(success([1, 2]));
      worker.stdin.write('\n');
      expect(await ended).toEqual([expect.stringContaining('a bug of the program'), [1, null]]);
    },
  );
});
