import { expect, test } from '@jest/globals';
import { IdleParent } from '../../../../src/client/steps/idle-parent.ts';

/** A parent with so many slow sub-tasks, on a clock that jumps to the next timer. */
function parentOf(count: number, options: object = {}) {
  const pending = new Set(
    Array.from({ length: count }, (_, id) => ({ method: 'request', awaitedId: `${id}` })),
  );
  const lookups: { id: string; atMs: number }[] = [];
  let nowMs = 0;
  let timer;
  const after = (ms, fire) => (timer = { atMs: nowMs + ms, fire, cancel: () => (timer = undefined) });
  const call = (_, { taskId }) => Promise.resolve(void lookups.push({ id: taskId, atMs: nowMs }));
  const root = { scheduler: { pending } };
  const parent = new IdleParent({
    root,
    recorder: {},
    deps: { ...options, clock: { after }, session: { call } },
  } as never);
  parent.start();
  async function runUntil(endMs: number) {
    for (let next = timer; next?.atMs <= endMs; next = timer) {
      nowMs = next.atMs;
      next.fire();
      await new Promise(setImmediate);
    }
    nowMs = endMs;
    return lookups.splice(0);
  }
  return { parent, runUntil };
}

test('the intervals between lookups double, and begin again after each request', async () => {
  const { parent, runUntil } = parentOf(1);
  expect((await runUntil(100_000)).map(({ atMs }) => atMs / 1000)).toEqual([1, 3, 7, 15, 31, 61, 91]);
  parent.start();
  expect((await runUntil(105_000)).map(({ atMs }) => atMs / 1000)).toEqual([101, 103]);
});

test.each([
  [10, 30_000],
  [100, 100_000],
])('each of %i sub-tasks is looked up once in %i ms', async (count, roundMs) => {
  const { runUntil } = parentOf(count);
  await runUntil(60_000);
  const ids = (await runUntil(60_000 + roundMs)).map(({ id }) => id);
  expect([ids.length, new Set(ids).size]).toEqual([count, count]);
});

test('a worker that holds no task makes no lookup', async () => {
  expect(await parentOf(1, { onChange: 'continue' }).runUntil(60_000)).toEqual([]);
});
