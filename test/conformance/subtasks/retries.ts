import { expect, test } from '@jest/globals';
import type { Handler } from '../../../src/client/index.ts';
import { PermanentError } from '../../../src/client/index.ts';
import { Inbox, until } from '../../support/inbox.ts';
import type { SubtasksFixture } from './fixture.ts';
import { heldHandler, untilState, untilTree } from './fixture.ts';

/** Tests that each delivery of a parent finds the sub-tasks of the earlier ones. */
export function testRetries(fixture: SubtasksFixture): void {
  test('a retried parent gets the results of finished sub-tasks, in another call order', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const runs: string[] = [];
    await workers.work(child, (task) => `${task.text()}${runs.push(task.text())}`);
    await workers.work(parent, async (_task, { attempt, request }) => {
      const results = [await request({ to: child, payload: `try${attempt}-` }, { key: 'plan' })];
      for (const payload of attempt === 1 ? 'aba' : 'baac')
        results.push(await request({ to: child, payload }));
      if (attempt === 1) throw new Error('flaky');
      return results.map((result) => result.text());
    });
    expect((await requester.request({ to: parent })).json()).toEqual(['try1-1', 'b3', 'a2', 'a4', 'c5']);
    expect(runs).toHaveLength(5);
  });

  test('two equal requests are two sub-tasks, and two with the same key are one', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    let runs = 0;
    await workers.work(child, () => ++runs);
    await workers.work(parent, async (_task, { request }) => {
      const results = await Promise.all(['', '', 'k', 'k'].map((key) => request({ to: child }, { key })));
      return new Set(results.map(({ taskId }) => taskId)).size;
    });
    expect([(await requester.request({ to: parent })).json(), runs]).toEqual([3, 3]);
  });

  test('another worker takes over the running sub-task of a worker that has shut down', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const { handler, runs } = heldHandler();
    const delegate: Handler = async (_task, { request }) => (await request({ to: child })).text();
    await workers.work(child, handler);
    const first = await fixture.connect();
    await first.work(parent, delegate);
    const result = requester.request({ to: parent });
    const run = await runs.next();
    await first.close({ graceMs: 0 });
    await workers.work(parent, delegate);
    run.finish('done');
    expect([(await result).text(), runs.pending]).toEqual(['done', []]);
  });

  test('a resumed parent gets the result of the sub-task from before its question', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    let runs = 0;
    await workers.work(child, () => ++runs);
    await workers.work(parent, async (_task, { request, inputs, suspend }) => {
      const result = await request({ to: child });
      return inputs.length === 0 ? suspend('go on?') : result.json();
    });
    expect((await requester.request({ to: parent }, { onQuestion: () => 'yes' })).json()).toBe(1);
  });

  test('a sub-task that has failed fails its parent without a retry', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    await workers.work(child, () => Promise.reject(new PermanentError('no such page')));
    await workers.work(parent, (_task, { request }) => request({ to: child }));
    await expect(requester.request({ to: parent })).rejects.toMatchObject({
      result: { outcome: 'failed', attempts: 1, error: expect.stringContaining('no such page') },
    });
  });
}

/** Tests that trees survive a restart of the broker that owns their root. */
export function testRecovery(fixture: SubtasksFixture): void {
  test('after a restart, waiting parents still have their trees, costs and free slots', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const waiting = new Inbox<string>();
    const finished: string[] = [];
    await requester.setThrottle(parent, 1);
    await workers.work(
      parent,
      async ({ id, type }, { request, reportCost }) => {
        if (type === 'quick') {
          finished.push(id);
          return reportCost(5);
        }
        await request({ to: parent, type: 'quick' });
        waiting.push(id);
        return (await request({ to: child })).text();
      },
      { concurrency: 1 },
    );
    const [kept, cancelled] = [
      { mailbox: parent, id: 'kept' },
      { mailbox: parent, id: 'cancelled' },
    ];
    const result = requester.request({ to: parent, id: kept.id });
    await requester.publish({ to: parent, id: cancelled.id });
    await waiting.take(2);
    for (const root of [kept, cancelled]) await untilTree(requester, root, 'running', 'succeeded', 'queued');

    const { brokers } = fixture.deployment;
    const served = (): string => brokers.map(({ broker }) => broker.owners.length).join();
    const before = served();
    await brokers.find(({ broker }) => broker.ownerOf(parent))!.restart();
    await until(() => served() === before);
    await untilTree(requester, kept, 'running', 'succeeded', 'queued');

    await requester.request({ to: parent, type: 'quick' });
    await requester.cancel(cancelled);
    await untilTree(requester, cancelled, 'cancelled', 'succeeded', 'cancelled');
    await workers.work(child, () => 'done');
    expect((await result).text()).toBe('done');
    await untilState(requester, kept, 'succeeded');
    expect((await requester.taskTree({ mailbox: parent, id: kept.id }))?.tasks[0]?.totalCost).toBe(5);
    expect(finished).toHaveLength(3);
  });
}
