import { expect, test } from '@jest/globals';
import { PermanentError } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { until } from '../../support/inbox.ts';
import type { SubtasksFixture } from './fixture.ts';
import { untilState } from './fixture.ts';
import { HEADER, rawTrees, stepsOf } from './raw-tree.ts';

const KEPT = { requester: 'lead', keepResult: true };

/** Tests that the descendants of a replayed root continue where they were. */
export function testContinuation(fixture: SubtasksFixture): void {
  const start = rawTrees(fixture);

  test.each(['', 'tenant'])(
    'grandchildren keep their steps, keys and answers below tasks without steps (namespace %j)',
    async (namespace) => {
      const { requester, workers, parent, child } = await fixture.scene({ namespace });
      const root = { mailbox: parent, id: 'root' };
      const effects: string[] = [];
      const keys: string[] = [];
      let replays = 0;
      await workers.work(parent, async (_task, { request }) => {
        const results = await Promise.all(
          ['fails', 'hangs'].map((payload) => request({ to: child, type: 'middle', payload })),
        );
        effects.push(results.map((result) => result.text()).join());
      });
      await workers.work(
        child,
        async (task, { request, step, ask, signal }) => {
          const role = task.text();
          if (task.type === 'middle') return request({ to: child, type: 'leaf', payload: role });
          if (task.type === 'tool') return effects.push(`tool ${role}`);
          await step('pay', () => effects.push(`pay ${role}`));
          await request({ to: child, type: 'tool', payload: role });
          if (role === 'fails') {
            await until(() => keys.length > replays);
            if (replays < 2) throw new PermanentError('a bad release');
            return 'fixed';
          }
          const answer = await ask('Go on?', { answer: {} });
          await step('ship', async ({ idempotencyKey }) => {
            keys.push(idempotencyKey);
            if (replays < 2) await until(() => signal.aborted);
            signal.throwIfAborted();
          });
          return answer;
        },
        { concurrency: 10 },
      );
      await requester.publish({ to: parent, id: root.id });
      await until(async () => Boolean((await requester.getTask(root))?.subtaskQuestions?.length));
      await requester.answer(root, 'yes');
      while (replays < 2) {
        await untilState(requester, root, 'dead');
        replays++;
        await requester.call(Admin.method.replayDeadLetters, { mailbox: parent });
        await until(() => keys.length > replays);
      }
      await untilState(requester, root, 'succeeded');
      expect(effects.sort()).toEqual(['fixed,yes', 'pay fails', 'pay hangs', 'tool fails', 'tool hangs']);
      expect(keys).toEqual([keys[0], keys[0], keys[0]]);
    },
  );

  test('a cut-off child is cancelled and no dead letter, and continues with its first payload', async () => {
    const tree = await start();
    const first = await tree.start('child', { ...KEPT, payload: Buffer.from('first') });
    await tree.step(first);
    await tree.fail(tree.root);
    await tree.untilState('child', TaskState.CANCELLED);
    expect((await tree.get('child')).result).toMatchObject({
      outcome: Outcome.CANCELLED,
      error: 'its ancestor root has failed',
      attempts: 1,
    });
    const hub = await fixture.connect();
    for (const mailbox of [tree.childMailbox, `dead:${tree.childMailbox}`])
      expect(await Array.fromAsync(hub.listTasks({ mailbox }))).toEqual([]);
    await tree.replay();
    const second = await tree.start('child', { ...KEPT, payload: Buffer.from('second') });
    expect(stepsOf(second)).toEqual(['s SUCCEEDED']);
    expect(second.delivery).toMatchObject({ attempt: 1, acceptedAtMs: first.delivery.acceptedAtMs });
    expect(Buffer.from(second.delivery.task!.payload).toString()).toBe('first');
  });

  test('a cut-off child loses its journal, and keeps its result, once no replay is possible', async () => {
    const tree = await start();
    await tree.step(await tree.start('child', KEPT));
    await tree.root.complete();
    await until(async () => !(await tree.get('child')).task?.hasSteps);
    expect((await tree.get('child')).result).toMatchObject({
      outcome: Outcome.CANCELLED,
      error: 'its ancestor root has succeeded',
    });
  });

  test.each([true, false])(
    'a root without steps starts afresh unless a succeeded child has steps: %s',
    async (hasSteps) => {
      const tree = await start();
      const { acceptedAtMs } = tree.root.delivery;
      const child = await tree.start('child', KEPT);
      if (hasSteps) await tree.step(child);
      await child.complete();
      await tree.fail(tree.root);
      await tree.replay();
      expect(tree.root.delivery.acceptedAtMs === acceptedAtMs).toBe(hasSteps);
    },
  );

  test.each([false, true])(
    'the plan of a grandchild needs a confirmation at the root (detached: %s)',
    async (detached) => {
      const tree = await start();
      const below = { mailbox: tree.childMailbox, id: 'child' };
      const child = await tree.start('child', KEPT, { detached });
      const grandchild = await tree.start('grandchild', KEPT, below);
      const plan = {
        entry: { case: 'replayPlan', value: { discard: ['s'], confirmation: 'it was undone' } },
      } as const;
      expect(await grandchild.write({ entries: [HEADER, plan] })).toBeUndefined();
      for (const holder of [grandchild, child, tree.root]) await tree.fail(holder);
      await expect(tree.requestReplay()).rejects.toThrow(
        `sub-task grandchild in ${tree.childMailbox}: it was undone`,
      );
      await tree.replay(true);
      await tree.start('child', KEPT, { detached });
      expect(stepsOf(await tree.start('grandchild', KEPT, below))).toEqual(['s DISCARDED']);
    },
  );

  test('a cleanup that a cut-off child has published needs a confirmation at the root', async () => {
    const tree = await start();
    await tree.step(await tree.start('child', KEPT));
    const cleanup = {
      mailbox: tree.childMailbox,
      id: 'child',
      detached: true,
      cleanupOn: [Outcome.CANCELLED],
    };
    expect(await tree.publish('undo', {}, cleanup)).toBeUndefined();
    await tree.fail(tree.root);
    await expect(tree.requestReplay()).rejects.toThrow('its cleanup undo');
  });

  test('a published child that a finished step may have published needs a confirmation at the root', async () => {
    const tree = await start();
    await tree.start('child');
    await tree.step();
    await tree.fail(tree.root);
    await expect(tree.requestReplay()).rejects.toThrow(`child in ${tree.childMailbox} has not succeeded`);
    await tree.replay(true);
  });

  test('a published child needs no confirmation if its parent has no steps, and so publishes it again', async () => {
    const tree = await start();
    await tree.step(await tree.start('child'));
    await tree.fail(tree.root);
    await tree.replay();
    expect(stepsOf(await tree.start('child'))).toEqual(['s SUCCEEDED']);
  });

  test('a child whose journal was purged runs again only after a confirmation, with the same keys', async () => {
    const tree = await start();
    const first = await tree.start('child', KEPT);
    await tree.step(first);
    for (const holder of [first, tree.root]) await tree.fail(holder);
    await tree.replay();
    await fixture.deployment.near.call(Admin.method.purgeMailbox, { mailbox: `dead:${tree.childMailbox}` });
    expect((await tree.publish('child', KEPT))?.message).toContain('replay the root with a confirmation');
    await tree.fail(tree.root);
    await expect(tree.requestReplay()).rejects.toThrow('its journal was deleted');
    await tree.replay(true);
    expect((await tree.start('child', KEPT)).delivery.acceptedAtMs).toBe(first.delivery.acceptedAtMs);
  });

  test.each([false, true])('the cost of each run of a child counts once (detached: %s)', async (detached) => {
    const tree = await start();
    const first = await tree.start('child', KEPT, { detached });
    await tree.step(first);
    await first.write({ cost: 30 });
    for (const holder of [first, tree.root]) await tree.fail(holder);
    await tree.replay();
    const second = await tree.start('child', KEPT, { detached });
    await second.write({ cost: 5 });
    await second.complete();
    const costs = async () => {
      const { tasks } = await fixture.deployment.near.call(Broker.method.getTaskTree, {
        mailbox: tree.mailbox,
        taskId: 'root',
      });
      return tasks.filter(({ costReported }) => costReported).map(({ cost }) => cost);
    };
    await until(async () => ((await costs())[0] ?? 0n) > 30n);
    expect(await costs()).toEqual([35n]);
  });
}
