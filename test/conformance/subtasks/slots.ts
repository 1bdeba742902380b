import { setImmediate as nextTick } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import type { Handler } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { Inbox, until } from '../../support/inbox.ts';
import type { SubtasksFixture } from './fixture.ts';
import { heldHandler, untilState } from './fixture.ts';

/** Tests that a handler has no slot while it waits for sub-tasks, and has one when it continues. */
export function testSlots(fixture: SubtasksFixture): void {
  test.each([
    { concurrency: 1, throttle: undefined, limit: 1 },
    { concurrency: 2, throttle: undefined, limit: 2 },
    { concurrency: 10, throttle: 1, limit: 1 },
    { concurrency: 1, throttle: 2, limit: 1 },
  ])(
    'ten handlers that ask their own capability finish with concurrency $concurrency and throttle $throttle',
    async ({ concurrency, throttle, limit }) => {
      const { requester, workers, parent } = await fixture.scene();
      if (throttle !== undefined) await requester.setThrottle(parent, throttle);
      let [running, peak] = [0, 0];
      const compute = async (): Promise<void> => {
        peak = Math.max(peak, ++running);
        await nextTick();
        running--;
      };
      const countLeaves: Handler = async (task, { request }) => {
        const levels = task.json<number>()!;
        await compute();
        if (levels === 0) return 1;
        const results = await Promise.all([1, 2].map(() => request({ to: parent, payload: levels - 1 })));
        await compute();
        return results.reduce((sum, result) => sum + result.json<number>()!, 0);
      };
      await workers.work(parent, countLeaves, { concurrency });

      const levels = [2, ...Array<number>(9).fill(1)];
      const results = await Promise.all(levels.map((payload) => requester.request({ to: parent, payload })));
      expect(results.map((result) => result.json())).toEqual(levels.map((level) => 2 ** level));
      expect(peak).toBeLessThanOrEqual(limit);
    },
  );

  test('a parent whose sub-task has ended continues only when the throttle has a free slot', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const { handler, runs } = heldHandler();
    let hasContinued = false;
    await workers.work(child, handler);
    await workers.work(`${child}-echo`, () => {});
    await workers.work(parent, async (task, context) => {
      if (task.id === 'other') return handler(task, context);
      await context.request({ to: child });
      return (hasContinued = true);
    });
    const result = requester.request({ to: parent });
    const subtask = await runs.next();
    // The worker has to learn of it while its handler waits.
    await requester.setThrottle(parent, 1);
    await requester.publish({ to: parent, id: 'other' });
    const other = await runs.next();
    subtask.finish();
    await untilState(requester, subtask, 'succeeded');
    // A round trip on the same connection, which follows the result.
    await workers.request({ to: `${child}-echo` });
    expect(hasContinued).toBe(false);
    other.finish();
    expect((await result).json()).toBe(true);
  });

  test('the lookup of a waiting parent leads to the task that really waits', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    await workers.work(parent, ({ type }, { request }) =>
      request({ to: type === 'root' ? parent : child, type: 'sub' }),
    );
    const { id } = await requester.publish({ to: parent, type: 'root' });
    const explain = async () => (await requester.getTask({ mailbox: parent, id, explain: true }))?.wait;
    await until(
      async () => (await explain())?.chain.map(({ cause }) => cause).join() === 'subtasks,no-worker',
    );
    expect(await explain()).toMatchObject({
      cause: 'subtasks',
      chain: [{ mailbox: parent }, { mailbox: child }],
      cycle: false,
    });
  });

  test('a parent that waits for a sub-task with its own serial key is reported as a cycle', async () => {
    const { requester, workers, parent } = await fixture.scene();
    const task = { to: parent, serialKey: 'ada' };
    await workers.work(parent, (_task, { request }) => request(task));
    const { id } = await requester.publish(task);
    const explain = async () => (await requester.getTask({ mailbox: parent, id, explain: true }))?.wait;
    await until(async () => (await explain())?.cycle === true);
    expect((await explain())?.chain).toMatchObject([{ cause: 'serial-key' }, { id }]);
  });
}

/** Tests the warning about handlers that keep their slots, because they wait for the hub's own requests. */
export function testDeadlockWarning(fixture: SubtasksFixture): void {
  test('a worker that is deadlocked by hub.request logs a warning that names context.request', async () => {
    const { requester, parent } = await fixture.scene();
    const warnings = new Inbox<object>();
    const warn = (fields: object, message: string): void => warnings.push({ ...fields, message });
    const hub = await fixture.connect({ logger: { ...silent, warn } });
    await requester.publishBatch([{ to: parent }, { to: parent }]);
    await hub.work(parent, () => hub.request({ to: parent }), { concurrency: 2 });
    expect(await warnings.next()).toEqual({
      mailbox: parent,
      concurrency: 2,
      message: expect.stringContaining('use context.request()'),
    });
  });
}
