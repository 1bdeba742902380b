/** Executes the tables of docs/reference/deploying.md, and tests the options `onChange` and `version`. */
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { beforeEach, describe, expect, test } from '@jest/globals';
import { z } from 'zod';
import type { TaskContext, Worker, WorkOptions } from '../../../../src/client/index.ts';
import { PermanentError, RetryLater } from '../../../../src/client/index.ts';
import { until } from '../../../support/inbox.ts';
import { fail, HOUR, Scene, success } from './fixture.ts';

type Code = (context: TaskContext) => unknown;

const scene = new Scene();
let effects: string[];
beforeEach(() => void (effects = []));

const does = (effect: string) => () => (effects.push(effect), effect);
const step =
  (name: string, effect = name, options = {}): Code =>
  (context) =>
    context.step(name, does(effect), options);
const inStep =
  (code: Code, options = {}): Code =>
  (context) =>
    context.step('outer', () => code(context), options);
const inOrder =
  (...parts: Code[]): Code =>
  async (context) => {
    for (const part of parts) await part(context);
  };
const together =
  (...parts: Code[]): Code =>
  (context) =>
    Promise.all(parts.map((part) => Promise.resolve(part(context))));
const ask: Code = (context) => context.ask('Go?', { answer: {} });
const ifApproved =
  (code: Code): Code =>
  async (context) =>
    (await ask(context)) === true && code(context);
const bill =
  (payload: string, key?: string): Code =>
  ({ request }) =>
    request({ to: scene.child, payload }, { key });
const undo =
  (payload: string): Code =>
  ({ cleanup }) =>
    cleanup({ to: scene.child, payload });
const shows =
  (code: Code): Code =>
  async (context) =>
    effects.push(`got ${String(await code(context))}`);
const [charge, renamed, ship] = [step('charge'), step('pay', 'charge'), step('ship')];
/** A handler whose task waits after these calls. */
const waits = (...parts: Code[]): Code => inOrder(...parts, ask, ship);

/** Runs the old code until the task waits, answers its questions with false, and starts the new code. */
async function deploy(
  before: Code,
  after: Code,
  options: WorkOptions = {},
  old: WorkOptions = {},
): Promise<Worker> {
  await scene.hub.work(scene.child, (task) => does(task.text())());
  const worker = await scene.start(before, old);
  await until(async () => ['suspended', 'delayed'].includes((await scene.hub.getTask(scene.task))!.state));
  await worker.close();
  for (const { kind, state, number } of await scene.hub.steps(scene.task))
    if (kind === 'ask' && state === 'waiting')
      await scene.hub.answer(scene.task, false, { question: number });
  if ((await scene.hub.getTask(scene.task))!.waitsFor === 'sleep') await scene.hub.wake(scene.task);
  return scene.work(after, options);
}

/** Waits until the worker has held the task, stops the worker, and returns the reason. */
async function heldBy(worker: Worker): Promise<string> {
  await until(async () => (await scene.warnings()).includes('held'));
  await worker.close();
  return (await scene.hub.getTask(scene.task))!.replayWarnings.find(({ kind }) => kind === 'held')!.message;
}

describe('the reference', () => {
  const later: Code = () => Promise.reject(new RetryLater(200));
  const bothAsk = together(ask, (context) => context.ask('Sure?', { answer: {} }));
  const saves: Code = ({ save }) => save('state');
  const slowly = { retry: { backoffMs: HOUR } };
  /** The old code, the new code, and all effects. A held task is rolled back. */
  const EDITS: Record<string, [Code, Code, string]> = {
    'change the body of a step': [
      waits(charge),
      waits(shows(step('charge', 'new'))),
      'charge, got charge, ship',
    ],
    'add, rename or remove a step that the task has not reached': [
      waits(charge),
      inOrder(charge, ask, step('a'), step('b')),
      'charge, a, b',
    ],
    'reorder finished steps that have different names or keys': [
      waits(charge, step('a')),
      waits(step('a'), charge),
      'charge, a, ship',
    ],
    'change the payload of a sub-task that has a `key`': [
      waits(bill('40', 'k')),
      waits(bill('40 EUR', 'k')),
      '40, ship',
    ],
    'rename a finished step': [waits(charge), waits(renamed), 'charge, ship'],
    'give a finished step a `key`': [
      waits(charge),
      waits(step('charge', 'charge', { key: 'k' })),
      'charge, ship',
    ],
    'wrap a finished step in another step': [waits(charge), waits(inStep(charge)), 'charge, ship'],
    'add a step before the wait': [waits(charge), waits(charge, step('a')), 'charge, ship'],
    'remove a step before the wait': [waits(charge), waits(), 'charge, ship'],
    'change the payload of a sub-task without a `key`': [
      waits(bill('40')),
      waits(bill('40 EUR')),
      '40, ship',
    ],
    'change the payload of a cleanup without a `key`': [waits(undo('40')), waits(undo('40 EUR')), 'ship'],
    'reword the question': [waits(), (context) => context.ask('Ship?', { answer: {} }), 'ship'],
    'stop asking the question': [ifApproved(charge), charge, ''],
    'stop asking one of two questions, which is then answered': [
      inOrder(bothAsk, ship),
      inOrder(ask, charge),
      'ship',
    ],
    "change a result's declared type": [
      waits(charge),
      waits(step('charge', '', { result: z.number() })),
      'charge',
    ],
    'rename a step that has finished since the last wait, or without any wait': [
      inOrder(charge, (context) => scene.runs === 1 && later(context)),
      renamed,
      'charge',
    ],
    'rename a step, and move it behind several concurrent waits': [
      inOrder(charge, bothAsk),
      inOrder(bothAsk, renamed),
      'charge',
    ],
    'stop asking inside the step that pays': [
      inStep(ifApproved(does('charge'))),
      inStep(does('charge')),
      'charge',
    ],
    'stop asking, and only return a result': [ifApproved(() => 'approved'), () => 'approved', ''],
    'move the work of a finished step into an unfinished one': [
      inStep(inOrder(charge, ask)),
      inStep(inOrder(does('charge'), ask)),
      'charge, charge',
    ],
    'rename a step inside a step that waits for its next try': [
      inStep(
        inOrder(charge, () => scene.runs === 1 && fail()),
        slowly,
      ),
      inStep(renamed, slowly),
      'charge',
    ],
    'rename a step in a handler that uses `save` or `suspend`': [
      waits(saves, charge),
      waits(renamed),
      'charge, charge, ship',
    ],
    'reorder or remove steps that have one name and no keys': [
      waits(step('s', 'a'), step('s', 'b')),
      waits(shows(step('s', 'b')), step('s', 'a')),
      'a, b, got a, ship',
    ],
    'change the shape of an untyped result': [
      waits(charge),
      waits(shows((context) => context.step('charge', () => 40))),
      'charge, got charge, ship',
    ],
  };
  const page = readFileSync(new URL('../../../../docs/reference/deploying.md', import.meta.url), 'utf8');
  const section = page.split('\n## ').find((text) => text.startsWith('Which edits'))!;
  const rows = [...section.matchAll(/^\| (?!edit |-)(.+?) +\| (.+?) +\|$/gm)].map(
    ([, edit, result]) => [edit!, result!] as const,
  );

  const CONTINUING = [
    'change the body of a step',
    'add, rename or remove a step that the task has not reached',
    'reorder finished steps that have different names or keys',
    'change the payload of a sub-task that has a `key`',
    ...Object.keys(EDITS).slice(-3),
  ];
  const FAILING = [
    "change a result's declared type",
    'stop asking inside the step that pays',
    'move the work of a finished step into an unfinished one',
  ];
  const resultOf = (edit: string): string =>
    CONTINUING.includes(edit) ? 'continues' : FAILING.includes(edit) ? 'fails' : 'is held';

  test('has a row for each edit', () => {
    const documented = rows.map(([edit, text]) => [edit, /^(is held|fails)/.exec(text)?.[0] ?? 'continues']);
    expect(Object.fromEntries(documented)).toEqual(
      Object.fromEntries(Object.keys(EDITS).map((edit) => [edit, resultOf(edit)])),
    );
  });

  test.each(Object.keys(EDITS).map((edit) => [edit, resultOf(edit)]))('%s: %s', async (edit, result) => {
    const [before, after, expected] = EDITS[edit]!;
    const isHeld = result === 'is held';
    const worker = await deploy(before, after);
    if (isHeld) await heldBy(worker).then(() => scene.work(before));
    const outcome = result === 'fails' ? 'failed' : 'succeeded';
    expect(await scene.ending()).toMatchObject({ outcome, attempts: 1, warnings: isHeld ? ['held'] : [] });
    expect(effects.join(', ')).toBe(expected);
  });
});

describe('a hold', () => {
  const swallows =
    (code: Code): Code =>
    (context) =>
      Promise.resolve(code(context))
        .catch(() => step('undo')(context))
        .catch(() => 'wrong');
  const ignores =
    (code: Code): Code =>
    (context) =>
      void code(context);
  const publishes =
    (payload: string): Code =>
    ({ publish }) =>
      publish({ to: 'type:nobody', payload }, { detached: true });

  test.each<[string, Code, Code]>([
    ['catch', waits(charge), swallows(renamed)],
    ['catch inside a step', inStep(waits(charge)), inStep(swallows(renamed))],
    ['catch around a sub-task', waits(bill('charge')), swallows(bill('other'))],
    ['a return without await', waits(charge), ignores(renamed)],
    ['a return without await inside a step', inStep(waits(charge)), inStep(ignores(renamed))],
    ['a publish without await', waits(charge, publishes('a')), ignores(publishes('b'))],
    ['a race', waits(charge), (context) => Promise.race([renamed(context), ask(context)])],
  ])('is not swallowed by %s', async (_, before, after) => {
    await heldBy(await deploy(before, after));
    await scene.work(before);
    expect([await scene.ending(), effects]).toMatchObject([
      { attempts: 1, warnings: ['held'] },
      ['charge', 'ship'],
    ]);
  });

  test('lets a running step finish, and keeps the output', async () => {
    const begun = Promise.withResolvers<void>();
    const isHeld = async () => (await scene.warnings()).includes('held');
    const slow = inStep(
      inOrder(
        ask,
        does('slow'),
        () => begun.resolve(),
        () => until(isHeld),
      ),
    );
    const says: Code = ({ emit }) => emit('Hello');
    await heldBy(
      await deploy(
        inOrder(says, charge, slow),
        inOrder(
          says,
          together(
            slow,
            inOrder(() => begun.promise, renamed),
          ),
        ),
      ),
    );
    await scene.work(inOrder(says, charge, slow));
    expect([await scene.ending(), effects]).toMatchObject([
      { text: 'Hello', warnings: ['held'] },
      ['charge', 'slow'],
    ]);
  });

  test('protects a dead letter that is replayed with changed code', async () => {
    const broken: Code = (context) => context.step('ship', () => Promise.reject(new PermanentError('bug')));
    const before = inOrder(undo('seat'), bill('40'), charge, ask, broken);
    const old = await deploy(before, before);
    await scene.ending();
    await old.close();
    const worker = await scene.work(waits(undo('seat'), bill('40'), renamed));
    const ending = scene.replay(true);
    expect(await heldBy(worker)).toMatch(/^step\("pay"\)/);
    await scene.work(waits(undo('seat'), bill('40'), charge));
    expect([await ending, effects]).toMatchObject([
      { outcome: 'succeeded' },
      ['40', 'charge', 'seat', 'ship'],
    ]);
  });

  test('does not count a step from after the wait in place of an omitted one', async () => {
    const before = inOrder(waits(charge), () => Promise.reject(new RetryLater(200)));
    const old = await deploy(before, before);
    await until(() => effects.includes('ship'));
    await old.close();
    expect(await heldBy(await scene.work(inOrder(waits(), renamed)))).toMatch(/^step\("pay"\)/);
    expect(effects).toEqual(['charge', 'ship']);
  });

  test('does not apply to a branch that overtakes another one', async () => {
    const shipping = Promise.withResolvers<void>();
    const first = inOrder(
      ask,
      together(ship, () => shipping.resolve()),
    );
    await deploy(
      waits(charge),
      together(
        first,
        inOrder(() => shipping.promise, charge),
      ),
    );
    expect([await scene.ending(), effects]).toMatchObject([{ warnings: [] }, ['charge', 'ship']]);
  });

  test('does not apply to a semaphore that admits steps with keys in another order', async () => {
    const inPairs =
      (keys: string): Code =>
      (context) => {
        const queue = [...keys].values();
        const work: Code = async () => {
          for (const key of queue) await context.step('mail', () => delay(1).then(does(key)), { key });
        };
        return together(work, work)(context);
      };
    await deploy(waits(inPairs('abcd')), waits(inPairs('dcba')));
    expect([await scene.ending(), effects.length]).toMatchObject([success(undefined), 5]);
  });
});

describe('onChange', () => {
  test.each<[string, WorkOptions]>([
    ['if the option says so', { onChange: 'continue' }],
    ['if a function says so', { onChange: ({ id }) => (id === 'task' ? 'continue' : 'hold') }],
  ])('continues with one warning %s', async (_, options) => {
    await deploy(waits(bill('40'), charge), waits(bill('40'), bill('5'), renamed), options);
    expect([await scene.ending(), effects.join()]).toMatchObject([
      { warnings: ['changed'] },
      '40,charge,5,charge,ship',
    ]);
  });

  test('continues with a publish that the handler does not await', async () => {
    await deploy(
      waits(charge),
      inOrder(ask, ({ publish }) => void publish({ to: scene.child, payload: 'mail' }, { detached: true })),
      { onChange: 'continue' },
    );
    expect(await scene.ending()).toMatchObject({
      outcome: 'succeeded',
      warnings: ['changed'],
    });
    await until(() => effects.includes('mail'));
  });

  test.each([() => fail(), () => true as never])('holds if its function fails (%#)', async (onChange) => {
    const worker = await deploy(waits(), waits(step('mail', '', { key: 'ann' })), { onChange });
    expect(await heldBy(worker)).toMatch(/^step\("mail"\) with the key "ann" .* makes the recorded calls/);
  });
});

describe('version', () => {
  test.each([0, 1])('stays %i for a task that has begun with it', async (version) => {
    const branches: Code = (context) => (context.version === version ? charge : renamed)(context);
    await deploy(waits(charge), waits(branches), { version: 2 }, { version });
    expect([await scene.ending(), effects]).toMatchObject([success(undefined), ['charge', 'ship']]);
  });

  test.each<[string, Code]>([
    ['a step that is cut off', (context) => context.step('a', () => Promise.reject(new RetryLater(200)))],
    ['a sub-task', bill('40')],
    ['a saved state', ({ save }) => save('state')],
  ])('is stored before %s', async (what, effect) => {
    const before = inOrder(effect, () => Promise.reject(new RetryLater(200)));
    const after: Code = async (context) => {
      if (what === 'a sub-task') await effect(context);
      return context.version;
    };
    await deploy(before, after, { version: 2 }, { version: 1 });
    expect(await scene.ending()).toMatchObject(success(1));
  });

  test.each([0, 1])('stays %i after suspend', async (version) => {
    const worker = await scene.start(({ suspend }) => suspend('Go?'), { version });
    await scene.untilState('suspended');
    await worker.close();
    await scene.answer('yes');
    await scene.work((context) => [context.version, context.inputs.length], { version: 2 });
    expect(await scene.ending()).toMatchObject(success([version, 1]));
  });

  test('keeps a worker with a lower one from running the handler', async () => {
    const worker = await deploy(waits(), does('wrong'), { version: 1 }, { version: 2 });
    expect(await heldBy(worker)).toMatch('version 2');
    await scene.work(waits(), { version: 2 });
    expect([await scene.ending(), effects]).toMatchObject([{ attempts: 1 }, ['ship']]);
  });
});

describe('the options of handlers', () => {
  test.each([
    [{}, {}, true],
    [{ steps: { retry: false } }, {}, false],
    [{}, { steps: { retry: false } }, false],
  ])(
    'of the connection %j and the worker %j give steps a retry policy: %s',
    async (connection, worker, isFinal) => {
      await scene.connect(connection);
      const declined: Code = (context) =>
        context
          .step('a', () => Promise.reject(new PermanentError('no')))
          .catch(({ final }: { final: boolean }) => final);
      expect(await scene.run(declined, worker)).toMatchObject(success(isFinal));
    },
  );

  test('keep the handled error of a step that had no retry policy', async () => {
    const code = waits((context) => context.step('a', () => fail(does('a')())).catch(() => charge(context)));
    await deploy(code, code, {}, { steps: { retry: false } });
    expect([await scene.ending(), effects]).toMatchObject([success(undefined), ['a', 'charge', 'ship']]);
  });

  test.each([{ onChange: 'stop' }, { version: -1 }, { version: 1.5 }, { version: 2 ** 32 }])(
    'the option %j is refused',
    async (options) => {
      await expect(scene.work(ask, options as never)).rejects.toMatchObject({
        code: 'invalid',
        field: Object.keys(options)[0],
      });
    },
  );

  test.each<[string, (options: never) => Promise<unknown>]>([
    ['connect', (options) => scene.connect(options)],
    ['work', (options) => scene.work(ask, options)],
  ])('%s refuses `defaults`, and names the cure', async (_, call) => {
    await expect(call({ defaults: '0.5' } as never)).rejects.toMatchObject({
      code: 'invalid',
      field: 'defaults',
      message: '`defaults` was removed, because its behaviour is now the only one; remove the argument',
    });
  });
});

describe('a changed question', () => {
  const asks =
    (question: unknown): Code =>
    (context) =>
      context.ask(question, { answer: {} });
  /** Waits until the broker has the hold. */
  async function reason(): Promise<string> {
    await until(async () => (await scene.hub.getTask(scene.task))!.hold !== undefined);
    return (await scene.hub.getTask(scene.task))!.hold!.reason;
  }

  test.each<[string, (code: Code) => Code]>([
    ['alone', (code) => code],
    ['in a step', (code) => inStep(code, { retry: { maxAttempts: 2 } })],
    ['beside another one', (code) => together(ask, code, asks('Sure?'))],
  ])('is quoted in the reason, and not in the warning: %s', async (_, around) => {
    const old = await scene.start(around(asks('Refund 40 euros?')));
    await until(async () => (await scene.hub.getTask(scene.task))!.state === 'suspended');
    await old.close();
    await scene.answer(true);
    const worker = await scene.work(around(asks('Refund €40?')));
    expect(await reason()).toBe(
      'the task has asked "Refund 40 euros?", but the handler now asks "Refund €40?"; nothing is lost; ' +
        'to continue, start a worker that asks the recorded question (see "Held tasks")',
    );
    expect(await heldBy(worker)).not.toContain('Refund');
  });

  test('is clipped around the first difference, so that the broker keeps the advice', async () => {
    const long = (euros: number): Code => asks(`${'😀\n'.repeat(300)}Pay ${euros}?${'"é'.repeat(300)}`);
    await deploy(long(40), long(41));
    expect(await reason()).toMatch(/asked "….*Pay 40\?.*…", but .* "….*Pay 41\?.*…"; .*"Held tasks"\)$/);
  });

  test('is quoted as JSON', async () => {
    await deploy(asks({ euros: 40 }), asks({ euros: 41 }));
    expect(await reason()).toContain('asked {"euros":40}, but the handler now asks {"euros":41};');
  });

  test('is not quoted if it is binary', async () => {
    await deploy(asks(new Uint8Array([1])), asks('Go?'));
    expect(await reason()).toMatch(/^ask\(\) is new to this task/);
  });
});
