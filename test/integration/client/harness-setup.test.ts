/** The harness beside the stubs and the fake timers of a test. */
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { Handler, Hub } from '../../../src/client/index.ts';
import type { Harness, StartWorkers } from '../../../src/client/testing/index.ts';
import { startHarness } from '../../../src/client/testing/index.ts';

let harness: Harness;
beforeAll(async () => void (harness = await startHarness()));
afterAll(() => harness.stop());
afterEach(() => {
  jest.useRealTimers();
  jest.restoreAllMocks();
});

const model: Handler = () => 'summary';

async function startApp(hub: Hub): Promise<void> {
  await hub.work('type:review', async (_task, { step, request, ask, sleep }) => {
    const flaky = ({ attempt }: { attempt: number }) => attempt > 1 || Promise.reject(new Error('busy'));
    await step('plan', flaky, { retry: true });
    await sleep(3_600_000);
    await ask('Go on?', { answer: {}, timeoutMs: 60_000 });
    return (await request({ to: 'type:summarize' })).text();
  });
}

const review = (workers: StartWorkers) =>
  harness.run(
    async (hub) => {
      await startApp(hub);
      await workers(hub);
    },
    { to: 'type:review' },
    { answers: [true], checkReplay: true },
  );

const doNotFake: ('setImmediate' | 'nextTick')[] = ['setImmediate', 'nextTick'];

test('fake timers that stop the connection are refused with the cure', async () => {
  jest.useFakeTimers();
  await expect(review(() => {})).rejects.toThrow("doNotFake: ['setImmediate', 'nextTick']");
});

test.each([{ doNotFake }, { doNotFake, now: 0 }, { doNotFake, now: 4e12 }])(
  'a task runs under fake timers with %j',
  async (options) => {
    jest.useFakeTimers(options);
    expect((await review((hub) => hub.work('type:summarize', model))).result.text()).toBe('summary');
  },
);

test('a stub beside the real handler gets one warning', async () => {
  const printed = jest.spyOn(console, 'error').mockImplementation(() => {});
  await review((hub) =>
    Promise.all([hub.work('type:summarize', model), hub.work({ capability: 'summarize' }, () => 'summary')]),
  );
  expect(printed.mock.calls.map(([, message]) => message)).toEqual([
    expect.stringMatching(/^type:summarize has two handlers.*in place of/),
  ]);
});

test.each<[string, StartWorkers]>([
  ['the same handler', (hub) => Promise.all([1, 2].map(() => hub.work('type:summarize', model)))],
  [
    'different types',
    (hub) =>
      Promise.all(
        ['summarize', 'other'].map((type) => hub.work('type:summarize', () => 'summary', { types: [type] })),
      ),
  ],
  [
    'a closed worker',
    async (hub) => {
      await (await hub.work('type:summarize', model)).close();
      await hub.work('type:summarize', () => 'stub');
    },
  ],
])('two workers with %s get no warning', async (_, workers) => {
  const printed = jest.spyOn(console, 'error').mockImplementation(() => {});
  await harness.run(workers, { to: 'type:summarize' });
  expect(printed).not.toHaveBeenCalled();
});
