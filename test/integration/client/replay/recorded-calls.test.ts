/** A scope makes a new call, or returns, only after it has repeated its recorded calls. */
import { setTimeout as delay } from 'node:timers/promises';
import { beforeEach, describe, expect, test } from '@jest/globals';
import type { RunningStep, TaskContext } from '../../../../src/client/index.ts';
import { PermanentError, RetryLater } from '../../../../src/client/index.ts';
import { ROLE } from '../../../../src/client/steps/outages.ts';
import { replayFromStep } from '../../../support/clients/step-replay.ts';
import { until } from '../../../support/inbox.ts';
import { CONTINUE, fail, HOUR, ONCE, QUICK, Scene, success } from './fixture.ts';

type Code = (context: TaskContext) => unknown;

const scene = new Scene();
const nothing = () => {};
let effects: string[];
beforeEach(() => void (effects = []));

/** A handler whose runs call the parts one after the other. */
const inTurn =
  (...parts: Code[]): Code =>
  async (context) => {
    await (parts[scene.runs - 1] ?? parts.at(-1)!)(context);
    if (scene.runs < parts.length) throw new RetryLater(1);
    return 'done';
  };

/** Each word is `wait`, or a name with an optional key after a colon. A name that begins with `>` is a sub-task's payload. */
const calls =
  (words: string, options = {}): Code =>
  async ({ step, sleep, request }) => {
    for (const word of words.split(' ').filter(Boolean)) {
      const [name = '', key] = word.split(':');
      if (name === 'wait') await sleep(1, { key });
      else if (name.startsWith('>')) await request({ to: scene.child, payload: word }, { key });
      else await step(name, () => void effects.push(word), { key, ...options });
    }
  };

const serveChildren = () => scene.hub.work(scene.child, (task) => void effects.push(task.text()));

async function holdOf(handler: Code): Promise<string> {
  await scene.start(handler);
  return scene.holdOrEnd();
}

test.each([
  [
    'load charge:7 | load pay',
    'step("pay") is new to this task, but the handler has not repeated step("charge") with the key "7"; to continue',
  ],
  ['charge | charge:7', 'step("charge") with the key "7" is new'],
  ['mark pay | mark', 'the handler has returned without repeating step("pay")'],
  ['mark:7 | ', 'the handler has returned without repeating step("mark") with the key "7"'],
  ['pay:1 mail:1 pay:2 mail:2 | pay:1 notify:1', 'step("notify") with the key "1" is new'],
  ['load:1 charge:1 load:2 | load:1 pay:1', 'step("pay") with the key "1" is new'],
  ['>at-1 | >at-2', 'has another payload than in an earlier run; give it a key'],
  ['load >at-1 | load >at-2', 'has another payload than in an earlier run; give it a key'],
  ['load >pay:7 | load pay', 'has not repeated request("type:child-'],
])('the runs "%s" are held before any new effect', async (runs, reason) => {
  await serveChildren();
  const parts = runs.split('|');
  expect(await holdOf(inTurn(...parts.map((part) => calls(part))))).toContain(reason);
  expect(effects.join(' ')).toBe(parts[0]!.trim());
});

test.each([
  ['send send | send send send', 'send send send'],
  ['a b | b a c', 'a b c'],
  ['pay:1 mail:1 | pay:2 log:2 mail:2 report', 'pay:1 mail:1 pay:2 log:2 mail:2 report'],
  ['pay:1 pay:2 | pay:2 report', 'pay:1 pay:2 report'],
  ['l:1 l:2 pay:1 | l:2 l:1 pay:2 mail:2 pay:1 mail:1', 'l:1 l:2 pay:1 pay:2 mail:2 mail:1'],
  ['l:1 l:2 pay:1 | l:1 l:2 pay:2 report', 'l:1 l:2 pay:1 pay:2 report'],
  ['>a:1 | >a:2 >report:3', '>a:1 >a:2 >report:3'],
  ['load >a:1 | load >a:2 report', 'load >a:1 >a:2 report'],
  ['>a >b | >b >a >c', '>a >b >c'],
  ['pay:a wait:a | pay:b wait:b | pay:b wait:b pay:a wait:a', 'pay:a pay:b'],
  ['pay:a wait | pay:b wait pay:a wait | pay:a wait pay:b wait', 'pay:a pay:b'],
])('the runs "%s" finish', async (runs, expected) => {
  await serveChildren();
  const ending = await scene.run(inTurn(...runs.split('|').map((part) => calls(part))));
  expect([ending, effects.join(' ')]).toMatchObject([success('done'), expected]);
});

test.each([0, 200])(
  'a new request that is cancelled after %i ms is still new in the next run',
  async (ms) => {
    await serveChildren();
    const cancelled: Code = ({ request }) => {
      const controller = new AbortController();
      if (ms === 0) controller.abort();
      else setTimeout(() => controller.abort(), ms);
      return request({ to: scene.child, payload: '>new' }, { signal: controller.signal }).catch(nothing);
    };
    const reason = await holdOf(
      inTurn(
        calls('load >old'),
        async (context) => {
          await calls('load')(context);
          await cancelled(context);
        },
        calls('load >new'),
      ),
    );
    expect([reason, effects]).toEqual([expect.stringContaining('another payload'), ['load', '>old']]);
  },
);

test('a random key before a question is held', async () => {
  await scene.start((context) =>
    Promise.resolve(calls(`charge:${scene.runs}`)(context)).then(() => context.ask('Go?', { answer: {} })),
  );
  await scene.answer(true);
  expect([await scene.holdOrEnd(), effects]).toEqual([expect.stringContaining('not repeated'), ['charge:1']]);
});

test('sleeps with keys excuse no step', async () => {
  const handler: Code = async (context) => {
    await calls('wait:a')(context);
    await calls(effects.length === 0 ? 'ann:1' : 'bob:2')(context);
    await context.sleep(1, { key: 'b' });
  };
  expect(await holdOf(handler)).toContain('step("bob") with the key "2" is new');
});

test('an adapter must repeat its keys', async () => {
  const role = { [ROLE]: 'framework' };
  expect(await holdOf(inTurn(calls('refund:1', role), calls('refund:2', role)))).toContain('"2" is new');
});

test('later runs need no second acceptance of a change', async () => {
  let questions = 0;
  const ending = await scene.run(inTurn(calls('charge'), calls('pay'), calls('pay ship')), {
    onChange: () => (++questions === 1 ? 'continue' : 'hold'),
  });
  expect([ending, effects]).toMatchObject([
    { value: 'done', warnings: ['changed'] },
    ['charge', 'pay', 'ship'],
  ]);
});

describe('after RetryLater has passed through a step', () => {
  const pay: Code = ({ step }) =>
    step('pay', () => {
      effects.push(effects.length === 0 ? 'busy' : 'pay');
      if (effects.length === 1) throw new RetryLater(1);
    });
  const caught =
    (reaction: Code): Code =>
    (context) =>
      Promise.resolve(pay(context)).catch(() => reaction(context));
  const persistent: Code = (context) => caught(persistent)(context);

  test.each<[string, Code]>([
    ['a result', caught(() => 'failed')],
    ['the result of a body', (context) => context.step('outer', () => caught(() => 'failed')(context))],
    ['an ordinary error', caught(() => fail())],
    ['a saved state', caught(({ save }) => save('skip'))],
    ['a loop that catches every error', persistent],
    [
      'a wait for its effect',
      (context) =>
        Promise.allSettled([
          Promise.resolve(pay(context)).then(() => scene.send('paid', 1)),
          context.receive('paid'),
        ]),
    ],
    [
      'a permanent error after a refused call',
      caught(({ step }) => step('undo', nothing).catch(() => Promise.reject(new PermanentError('no')))),
    ],
  ])('%s does not keep the step from running again', async (_what, handler) => {
    await scene.publish({ maxAttempts: 1 });
    await scene.work(async (context) => void (context.state ?? (await handler(context))));
    expect([await scene.ending(), effects]).toMatchObject([{ outcome: 'succeeded' }, ['busy', 'pay']]);
  });

  test('the handler may give up', async () => {
    const ending = await scene.run(caught(() => Promise.reject(new PermanentError('too late'))));
    expect([ending.error, effects]).toEqual(['too late', ['busy']]);
  });
});

describe('the next try of a step', () => {
  let tries = 0;
  beforeEach(() => void (tries = 0));
  const booking =
    (body: (context: TaskContext, step: RunningStep, isFirst: boolean) => unknown, options = {}): Code =>
    (context) =>
      context.step('book', (step) => body(context, step, tries++ === 0), { ...QUICK, ...options });

  test.each(['release', '>release', 'wait'])(
    'is held if it leaves out the compensation "%s"',
    async (undo) => {
      await serveChildren();
      const handler = booking(async (context) => {
        await calls(`reserve ${effects.includes('failed') ? 'charge' : undo}`)(context);
        effects.push('failed');
        fail();
      });
      expect(await holdOf(handler)).toContain('step("charge") is new');
      expect(effects).not.toContain('charge');
    },
  );

  test.each<[string, (step: RunningStep) => unknown]>([
    ['attempt', ({ attempt }) => attempt],
    ['isLastAttempt', ({ isLastAttempt }) => isLastAttempt],
  ])('may make other calls if the failed try has read %s', async (_what, read) => {
    const handler = booking(async (context, step, isFirst) => {
      await calls(isFirst ? 'weak' : 'strong wait')(context);
      if (isFirst) fail(String(read(step)));
    });
    expect([await scene.run(handler), effects]).toMatchObject([
      { outcome: 'succeeded', warnings: [] },
      ['weak', 'strong'],
    ]);
  });

  test('continues after a timeout', async () => {
    const handler = booking(
      async (context, { signal }, isFirst) => {
        await calls('reserve')(context);
        if (isFirst) await delay(HOUR, undefined, { signal });
        await calls('charge')(context);
      },
      { timeoutMs: 300 },
    );
    expect([await scene.run(handler), effects]).toMatchObject([
      { outcome: 'succeeded', warnings: [] },
      ['reserve', 'charge'],
    ]);
  });

  test('may leave out the calls after a discarded error', async () => {
    const handler = booking(async (context, _step, isFirst) => {
      const charged = context.step('charge', () => isFirst && fail(), ONCE);
      await charged.catch(() => context.takeInputs('notes').then(() => charged));
      await calls('ship')(context);
    });
    expect([await scene.run(handler), effects]).toMatchObject([
      { outcome: 'succeeded', warnings: [] },
      ['ship'],
    ]);
  });
});

describe('an unchanged handler finishes', () => {
  const ask: Code = (context) => context.ask('Send?', { answer: { type: 'boolean' } });

  test.each<[string, Code]>([
    ['step', calls('draft')],
    ['sub-task', calls('>draft')],
  ])('with a cold cache before a %s', async (_, draft) => {
    await serveChildren();
    const cold = new Promise(nothing);
    await scene.start((context) =>
      Promise.all([
        Promise.resolve(scene.runs === 1 && cold).then(() => draft(context)),
        delay(200).then(() => ask(context)),
      ]),
    );
    await scene.answer(true);
    expect([await scene.ending(), effects.length]).toMatchObject([success([null, true]), 1]);
  });

  test('with RetryLater beside a question', async () => {
    await scene.start(async (context) => {
      const fetched = context.step('fetch', () =>
        scene.runs === 1 ? Promise.reject(new RetryLater(1)) : 'page',
      );
      return [await ask(context), await fetched];
    });
    await scene.answer(true);
    expect(await scene.ending()).toMatchObject(success([true, 'page']));
  });

  test('if the loser of a race repeats its calls only after the return', async () => {
    const logged = Promise.withResolvers<void>();
    const main: Code = (context) => {
      void delay(20)
        .then(() => calls('log')(context))
        .then(logged.resolve);
      return scene.runs === 1 && logged.promise;
    };
    expect([await scene.run(inTurn(main, main)), effects]).toMatchObject([success('done'), ['log']]);
  });

  test('if a semaphore admits another unfinished step first', async () => {
    const item = (context: TaskContext, key: string) =>
      context.step('item', () => calls('pay wait')(context), { key });
    const ending = await scene.run(async (context) => {
      for (const key of scene.runs % 2 ? 'ab' : 'ba') await item(context, key);
    });
    expect([ending, effects]).toMatchObject([success(undefined), ['pay', 'pay']]);
  });

  test('and keeps a publish without await in a later run', async () => {
    await serveChildren();
    await scene.run(
      inTurn(calls('>first'), (context) =>
        Promise.resolve(calls('>first')(context)).then(
          () => void context.publish({ to: scene.child, payload: 'mail' }, { detached: true }),
        ),
      ),
    );
    await until(() => effects.includes('mail'));
  });
});

describe('the body of a step', () => {
  const upload: Code = async ({ step, emit }) => {
    await step(scene.runs > 1 ? 'mirror' : 'origin', nothing);
    // A failed try with output ends its run.
    await emit('uploading');
    return scene.runs > 1 ? 'done' : fail();
  };

  test('does not time out while a new call waits', async () => {
    const body = inTurn(calls('charge'), calls('pay'));
    const handler: Code = (context) =>
      context.step('tool', () => body(context), { ...QUICK, timeoutMs: 500 });
    expect([await holdOf(handler), effects]).toEqual([expect.stringContaining('"pay"'), ['charge']]);
  });

  test('must repeat its calls in the next attempt', async () => {
    expect(await holdOf((context) => context.step('upload', () => upload(context), ONCE))).toContain(
      '"mirror"',
    );
  });

  test.each<[string, Code]>([
    ['its next try', (context) => context.step('upload', ({ attempt }) => attempt && upload(context), QUICK)],
    [
      'the next try of an outer step',
      (context) =>
        context.step(
          'publish',
          ({ attempt }) => attempt && context.step('upload', () => upload(context), ONCE),
          QUICK,
        ),
    ],
  ])('may make other calls in %s, if that step reads the number of its try', async (_, handler) => {
    expect(await scene.run(handler)).toMatchObject(success('done'));
  });
});

test('a handler with a saved state may omit steps', async () => {
  const first: Code = ({ step, save }) => step('load', nothing).then(() => save('loaded'));
  expect(await scene.run(inTurn(first, calls('ship')))).toMatchObject(success('done'));
});

test('a replay from a step may take another path', async () => {
  const plans = ['refund', '>replace'];
  await serveChildren();
  await scene.run(async (context) => {
    await calls('load')(context);
    await calls(`${await context.step('plan', () => plans.shift()!)} >run-${plans.length}`)(context);
    if (plans.length > 0) throw new PermanentError('the plan is wrong');
    return 'done';
  });
  await replayFromStep(scene.hub, scene.task, 'plan');
  await scene.untilState('succeeded');
  expect(await scene.warnings()).toEqual([]);
});

test('an omitted concurrent step is a change', async () => {
  const first: Code = async ({ step }) => {
    const prefetched = Promise.withResolvers<void>();
    const searching = step('search', () => prefetched.promise);
    await step('prefetch', nothing);
    prefetched.resolve();
    await searching;
  };
  const ending = await scene.run(inTurn(first, calls('search answer')), CONTINUE);
  expect(ending).toMatchObject({ value: 'done', warnings: ['changed'] });
});

describe('beside a request with a callback', () => {
  const after =
    (words: string): Code =>
    async (context) => {
      const onQuestion = () => context.step('choose', () => 'this');
      await context.request({ to: scene.child }, { onQuestion });
      await calls(words)(context);
    };
  beforeEach(() => scene.hub.work(scene.child, (_task, { ask }) => ask('Which?', { answer: {} })));

  test("the callback's steps need not be repeated", async () => {
    expect(await scene.run(inTurn(after('charge'), after('charge report')))).toMatchObject(success('done'));
  });

  test("the handler's steps must be repeated", async () => {
    expect(await holdOf(inTurn(after('charge'), after('pay')))).toContain('not repeated step("charge")');
  });
});
