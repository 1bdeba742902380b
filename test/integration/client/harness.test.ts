/** What users prove their handlers with. test/e2e/testing-tools.test.ts runs all tests of the pytest plugin. */
import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Handler, Hub, TaskContext } from '../../../src/client/index.ts';
import { AnswerTimeout, OUTAGE_RETRY, senderOf } from '../../../src/client/index.ts';
import { ROLE } from '../../../src/client/steps/outages.ts';
import type { ChangeOptions, Harness, RunOptions } from '../../../src/client/testing/index.ts';
import { OnBehalfOf, startHarness } from '../../../src/client/testing/index.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { pytestFailures } from '../../support/clients/pytest.ts';
import { preparePython } from '../../support/clients/python.ts';

const DAY_MS = 86_400_000;

const { start } = brokers();
let harness: Harness;
beforeAll(async () => void (harness = await startHarness()));
afterAll(() => harness.stop());

function run(handler: Handler, options: RunOptions = {}, fields = {}) {
  const workers = async (hub: Hub) => {
    await hub.work('type:a', handler);
    await hub.work('type:mail', () => `sent ${randomUUID()}`);
    await hub.work('type:policy', (_task, { ask }) => ask('Allowed?', { answer: {} }));
  };
  return harness.run(workers, { to: 'type:a', ...fields }, options);
}

const check: typeof run = (handler, options, fields) =>
  run(handler, { checkReplay: true, ...options }, fields);

const seatBooking =
  (isDeclined: (attempt: number) => boolean): Handler =>
  async (_task, { step, attempt }) => {
    try {
      await step('charge', () => {
        if (isDeclined(attempt)) throw new Error('declined');
      });
    } catch (error) {
      await step('release', () => {});
      throw error;
    }
  };

test('the pytest fixture checks replays and changes', async () => {
  expect(
    await pytestFailures(
      await preparePython(),
      await start(),
      'testing/test_check_replay.py',
      'testing/test_check_change.py',
    ),
  ).toBe('');
}, 600_000);

test.each([{ retry: OUTAGE_RETRY }, { [ROLE]: 'model' as const }])(
  'an outage is an ordinary failure (%#)',
  async (options) => {
    let calls = 0;
    const down = (): never => {
      calls++;
      throw Object.assign(new Error('down'), { status: 503, headers: { 'retry-after': '600' } });
    };
    await expect(run((_task, { step }) => step('model', down, options))).rejects.toThrow('down');
    expect(calls).toBe(5);
  },
);

describe('loose ends', () => {
  test('a question that is never awaited fails the test', async () => {
    const handler: Handler = (_task, { ask, step }) => {
      void ask('Refund?', { answer: {} });
      return step('pay', () => 'paid');
    };
    await expect(run(handler, { answers: [true] })).rejects.toThrow('ask() was never awaited');
  });
});

describe('checkReplay passes', () => {
  test('concurrent branches, with a crash after each step', async () => {
    const attempts = new Map<string, number>();
    const handler: Handler = async (task, { step, ask, attempt }) => {
      const bill = async (customer: string, ms: number) => {
        await step('look up', () => delay(ms, customer));
        return step('charge', () => `charged ${customer}`);
      };
      attempts.set(task.id, attempt);
      const receipts = await Promise.all([bill('ann', 50), bill('bob', 0)]);
      return (await ask('Send the receipts?', { answer: {} })) ? receipts : [];
    };
    const { result } = await check(handler, { answers: [true] }, { maxAttempts: 1 });
    expect(result.json()).toEqual(['charged ann', 'charged bob']);
    expect([...attempts.values()]).toEqual([1, 2, 2, 2, 2]);
  });

  test.each([true, false])('a race; a step follows: %s', async (orders) => {
    const { result } = await check(async (_task, { step }) => {
      const decided = Promise.withResolvers<string>();
      const vendor = await Promise.race([step('slow', () => decided.promise), step('fast', () => 'b')]);
      if (orders) await step('order', () => vendor);
      decided.resolve('a');
      return vendor;
    });
    expect(result.text()).toBe('b');
  });

  test('steps and sub-tasks that return new values in each task', async () => {
    let number = 0;
    const handler: Handler = async (task, { step, ask, request }) => {
      const order = await step(
        'create',
        () => `${randomUUID()} no. ${++number} at 2026-12-31 06:38:${11 + number}`,
      );
      await ask(`Pay 2 euros for ${order}?`, { answer: {} });
      const mail = await request({ to: 'type:mail', payload: order });
      return [
        task.id,
        order,
        mail.text(),
        await step('pay', ({ idempotencyKey }) => idempotencyKey, { key: order }),
      ];
    };
    expect((await check(handler, { answers: [true] })).result.text()).toContain('no. 1 ');
  });

  test('a compensation with retry, and waits for no delay', async () => {
    let tries = 0;
    const retry = { maxAttempts: 3, backoffMs: DAY_MS, maxBackoffMs: DAY_MS };
    const { result, steps } = await check(
      seatBooking(() => ++tries > 0),
      { steps: { retry }, check: false },
    );
    expect([result.outcome, ...steps.map(({ name }) => name)]).toEqual(['failed', 'charge', 'release']);
    expect(tries).toBe(3 * 3);
  });
});

describe('checkReplay finds', () => {
  test('a compensation without retry', async () => {
    await expect(
      check(
        seatBooking((attempt) => attempt === 1),
        { steps: { retry: false } },
      ),
    ).rejects.toThrow('the task is not retried, because steps');
  });

  test('a variable that a step sets', async () => {
    const checked = check(async (_task, { step }) => {
      let price = 0;
      await step('plan', () => {});
      await step('price', () => void (price = 40));
      await step('pay', () => price);
    });
    await expect(checked).rejects.toThrow(
      `with a crash after step 2 ('price'), the task differs from the undisturbed one:\n  result of step 'pay': "0" instead of "40"`,
    );
  });

  test('a random id outside a step', async () => {
    const checked = check(async (_task, { step }) => {
      const order = randomUUID();
      await step('reserve', () => `reserved ${order}`);
      await step('pay', () => `paid ${order}`);
    });
    await expect(checked).rejects.toThrow(/after step 1 \('reserve'\).*result of step 'pay'/s);
  });

  test('a sub-task that runs twice', async () => {
    const checked = check(async (_task, { step, request }) => {
      await request({ to: 'type:mail', payload: { at: performance.now() } });
      await step('log', () => {});
    });
    await expect(checked).rejects.toThrow('is held: request("type:mail") has another payload');
  });

  test('a sub-task that runs twice, in a parent without steps', async () => {
    const parent =
      (payload: () => string): Handler =>
      async (_task, { request }) =>
        (await request({ to: 'type:mail', payload: payload() })).text();
    await check(parent(() => 'fixed'));
    await expect(check(parent(randomUUID))).rejects.toThrow('with a crash after sub-task 1 (type:mail)');
  });

  test('a task that it can not crash', async () => {
    await expect(check(() => 'done')).rejects.toThrow('nothing to check');
  });

  test('a read outside a step, once the fake is reset', async () => {
    let isPaid = false;
    const handler: Handler = async (_task, { step }) => {
      if (isPaid) return;
      await step('pay', () => (isPaid = true));
      await step('ship', () => {});
    };
    await expect(check(handler)).rejects.toThrow(/two runs without a crash differ.*resets them/s);
    await expect(check(handler, { checkReplay: () => (isPaid = false) })).rejects.toThrow(
      /after step 1 \('pay'\).*is held: the handler has returned without repeating step\("pay"\)/s,
    );
  });

  test('another question', async () => {
    const handler: Handler = async (_task, { step, ask }) => {
      let price = 0;
      await step('price', () => void (price = 40));
      await ask(`Pay ${price}?`, { answer: {} });
    };
    await expect(check(handler, { answers: () => true })).rejects.toThrow(
      'is held: the task has asked "Pay 40?", but the handler now asks "Pay 0?"',
    );
    await expect(check(handler, { answers: () => true, onChange: 'continue' })).rejects.toThrow(
      'the task differs from the undisturbed one:\n  question: none instead of "Pay 40?"',
    );
  });
});

describe('a result that changes by being stored', () => {
  test('fails the task if content is lost', async () => {
    class Quote {
      readonly order = 'A-17';
      readonly #cents = 4000;
      get cents() {
        return this.#cents;
      }
    }
    const handler: Handler = (_task, { step }) => step('price', () => [new Quote()]);
    await expect(check(handler)).rejects.toThrow('in step("price"), result[0].cents is a getter');
  });

  test('is only listed after a documented conversion', async () => {
    const { changedResults } = await check(async (_task, { step }) => {
      await step('load', () => ({ at: new Date(0), note: undefined, same: [{ a: 1 }], close() {} }));
      await step('read', () => Buffer.from('hi'));
    });
    expect(changedResults).toEqual([
      "step 'load': result.at changes from Date to '1970-01-01T00:00:00.000Z'",
      "step 'load': result.close is lost",
    ]);
  });
});

test('readState finds a write that is not committed inside its step', async () => {
  const rows: object[] = [];
  const book =
    (commits: boolean): Handler =>
    async (_task, { step, ask, sleep }) => {
      const uncommitted: object[] = [];
      await step('write', () => (commits ? rows : uncommitted).push({ euros: 40 }));
      await ask('Pay?', { answer: {} });
      await sleep(DAY_MS);
      rows.push(...uncommitted);
    };
  const options = {
    answers: [true],
    checkReplay: () => rows.splice(0),
    readState: () => Promise.resolve(rows),
  };
  await run(book(true), options);
  expect(rows).toEqual([{ euros: 40 }]);
  await expect(run(book(false), options)).rejects.toThrow(
    'without a suspension, the task differs from the undisturbed one:\n  state: "{ euros: 40 }" instead of none',
  );
  await expect(run(book(true), { ...options, checkReplay: false })).rejects.toThrow('needs checkReplay');
});

describe('a run', () => {
  test.each([
    ['yes', 'yes'],
    ['too late', AnswerTimeout],
  ])('lets a sleep win a race only without an answer: %s', async (expected, answer) => {
    const handler: Handler = async (_task, { ask, sleep }) =>
      (await Promise.race([ask('Sure?', { answer: {} }), sleep(DAY_MS)])) ?? 'too late';
    expect((await run(handler, { answers: [answer] })).result.text()).toBe(expected);
  });

  test('lets a sub-task that asks win against a sleep', async () => {
    const handler: Handler = async (_task, { request, sleep }) =>
      (await Promise.race([request({ to: 'type:policy' }), sleep(DAY_MS)]))?.text();
    expect((await run(handler, { answers: ['yes'] })).result.text()).toBe('yes');
  });

  test('scripts timeouts, whatever their length', async () => {
    const handler: Handler = async (_task, { receive }) => [
      await receive('card', { timeoutMs: DAY_MS }).catch((error: Error) => error.name),
      await receive('card', { timeoutMs: 1 }),
    ];
    const { result } = await run(handler, { inputs: { card: [AnswerTimeout, 'visa'] } });
    expect(result.json()).toEqual(['AnswerTimeout', 'visa']);
  });

  test('gives concurrent waits their own replies while a step runs', async () => {
    const handler: Handler = (_task, { step, ask, receive }) => {
      const replies = Promise.all([ask('a', { answer: {} }), ask('b', { answer: {} }), receive('c')]);
      return step('work', () => replies);
    };
    const { result } = await run(handler, {
      answers: (question) => question.text().toUpperCase(),
      inputs: { c: ['C'] },
    });
    expect(result.json()).toEqual(['A', 'B', 'C']);
  });

  test('adds skipped sleeps up to a deadline', async () => {
    const { steps } = await run(async (_task, { step, sleep }) => {
      const deadline = sleep(2.5 * DAY_MS, { key: 'deadline' }).then(() => true);
      do await step('poll', () => {});
      while (!(await Promise.race([deadline, sleep(DAY_MS)])));
    });
    expect(steps).toHaveLength(3);
  });

  const asking: Handler = (_task, { ask }) => ask('Sure?', { answer: { type: 'boolean' } });

  test.each<[string, Handler, object]>([
    ["type:a asks 'Sure?', but question 1 has no answer", asking, {}],
    ['the answers [ false ] were not asked for', asking, { answers: [true, false] }],
    ["the broker refuses 'perhaps'", asking, { answers: ['perhaps'] }],
    ["'Sure?' can't time out", asking, { answers: [AnswerTimeout] }],
    ['were not received', () => {}, { inputs: { card: [1] } }],
    ['crashAfter 1 was not reached', () => {}, { crashAfter: 1 }],
    ["can't be combined", () => {}, { crashAfter: 1, checkReplay: true }],
    ['did you mean answers?', asking, { answer: [true] }],
    ['`defaults` was removed', asking, { defaults: '0.5' }],
    ["waits for the input 'card'", (_task, { receive }) => receive('card'), {}],
    ['type:b has no worker', (_task, { request }) => request({ to: 'type:b' }), {}],
    ['has not ended within', (_task, { signal }) => delay(DAY_MS, 0, { signal }), { timeoutMs: 50 }],
    ['out of stock', () => Promise.reject(new Error('out of stock')), {}],
  ])('fails with: %s', async (message, handler, options) => {
    await expect(run(handler, options)).rejects.toThrow(message);
  });
});

test('a scripted answer passes the answerers, which the run lists, and can name its user', async () => {
  const answerers = ['group:clerks', '!loopback'];
  const ended = await check(
    async (_task, { ask, step }) => {
      const asked = ask('Pay?', { answer: {}, answerers });
      const value = await asked;
      const { onBehalfOf } = senderOf(asked);
      return step('pay', () => [value, onBehalfOf]);
    },
    { answers: [new OnBehalfOf('eva', true)] },
  );
  expect([ended.result.json(), ended.answerers]).toEqual([[true, 'eva'], [answerers]]);
});

test('so does each answer to suspend', async () => {
  const lists = [['group:clerks'], ['requester', '*']];
  const handler: Handler = (_task, { suspend, inputs }) =>
    inputs.length < 2
      ? suspend('More?', undefined, { answerers: lists[inputs.length] })
      : inputs.map((one) => one.text());
  const ended = await run(handler, { answers: ['a', 'b'] });
  expect([ended.result.json(), ended.answerers]).toEqual([['a', 'b'], lists]);
});

describe('a handler that makes a new call before its wait', () => {
  let runs = 0;
  const handler: Handler = async (_task, { ask, step, version }) => {
    await step('look', () => {}, { key: String(Math.min(++runs, 2)) });
    await ask('Sure?', { answer: {} });
    return version;
  };
  const options = { answers: [true], checkReplay: () => (runs = 0), version: 3 } as const;

  test('succeeds if it may continue', async () => {
    const ended = await run(handler, { ...options, onChange: 'continue' });
    expect(ended.result.json()).toBe(3);
  });

  test('fails with the reason if it is held', async () => {
    await expect(run(handler, options)).rejects.toThrow(
      'a task of type:a is held: step("look") with the key "2"',
    );
  });
});

describe('checkChange', () => {
  /** Each call gets the result of the one before. */
  type Code = ((context: TaskContext, previous: unknown) => unknown)[];
  const step =
    (name: string, value: unknown = name, key = ''): Code[0] =>
    (context) =>
      context.step(name, () => value, { key });
  const mail =
    (payload: string): Code[0] =>
    async ({ request }) =>
      (await request({ to: 'type:mail', payload })).text();
  const ask: Code[0] = (context) => context.ask('Sure?', { answer: {} });
  const save: Code[0] = (context) => context.save('begun');
  const branch: Code[0] = (context) => context.step(context.version < 2 ? 'charge' : 'pay', () => 'other');
  const random: Code = [
    (context) => context.step('id', () => randomUUID()),
    (context, id) => context.step('use', () => id, { key: id as string }),
  ];

  const workers = (code: Code, version: number) => async (hub: Hub) => {
    await hub.work('type:mail', () => 'sent');
    const handler: Handler = async (_task, context) => {
      let value: unknown;
      for (const call of code) value = await call(context, value);
      return value;
    };
    await hub.work({ capability: 'a' }, handler, { version });
  };
  const change = (old: Code, changed: Code, options: ChangeOptions = {}) =>
    harness.checkChange(
      workers(old, 1),
      workers(changed, 2),
      { to: 'type:a', maxAttempts: 1 },
      { answers: () => true, ...options },
    );

  test('passes a branch on the version, a changed body and added calls', async () => {
    const kept = [...random, mail('a'), ask];
    const changed = [branch, ...kept, step('log'), mail('b')];
    expect(await change([step('charge'), ...kept], changed)).toEqual([]);
  });

  test.each<[string, Code, Code, string[]]>([
    ['a renamed step', [step('a'), ask], [step('b'), ask], ['held', 'held']],
    ['a renamed step beside a branch', [step('charge'), step('a')], [branch, step('b')], ['held']],
    ['a wrapped step', [step('a')], [(context) => context.step('b', () => step('a')(context, 0))], ['held']],
    ['a new key', [step('a')], [step('a', 'a', 'key')], ['held']],
    ['a changed payload', [mail('a')], [mail('b')], ['held']],
    ['a dropped question', [ask], [], ['held']],
    ['a new format of a key', [step('a', 1, '7')], [step('a', 1, 'order-7')], ['repeated']],
    ['a renamed step after save', [save, step('a')], [save, step('b')], ['repeated']],
    ['a dropped question after save', [save, ask], [save], ['dropped']],
    ['swapped steps', [step('a', 1), step('a', 2)], [step('a', 2), step('a', 1)], ['swapped']],
    ['a new unit', [step('a', 1)], [step('a', 100), (_, cents) => Number(cents) / 100], ['differs']],
    ['a new type', [step('a', 1)], [step('a', '1'), (_, text) => (text as string).trim()], ['failed']],
  ])('finds %s', async (_title, old, changed, kinds) => {
    const findings = await change(old, changed, { returnFindings: true });
    expect(findings.map(({ kind }) => kind)).toEqual(kinds);
  });

  test('finds the repetition after a wait if a renamed step may continue', async () => {
    const findings = await change([step('a'), ask], [step('b'), ask], {
      onChange: 'continue',
      returnFindings: true,
    });
    expect(findings.map(({ kind }) => kind)).toEqual(['repeated', 'changed', 'repeated', 'changed']);
  });

  test('fails with all findings in one message', async () => {
    await expect(change([step('a'), ask], [step('b'), ask])).rejects.toThrow(
      `  held, with a switch after step 1 ('a'): a task of type:a is held: step("b")`,
    );
  });

  test('does not pass without a switch, or with unused answers', async () => {
    let runs = 0;
    const once: Code = [(context) => (runs++ === 0 || context.attempt > 1) && context.step('a', () => false)];
    await expect(change([], [])).rejects.toThrow('the old code has no step');
    await expect(change(once, once)).rejects.toThrow('two runs of the old code differ');
    expect(await change(once, once, { reset: () => (runs = 0) })).toEqual([]);
    await expect(change([], [], { answers: [true] })).rejects.toThrow('were not asked for');
  });
});
