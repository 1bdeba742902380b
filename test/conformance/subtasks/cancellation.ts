import { expect, test } from '@jest/globals';
import type { Handler, TaskInput, TaskRef } from '../../../src/client/index.ts';
import { PermanentError } from '../../../src/client/index.ts';
import { startProxy } from '../../support/network/proxy.ts';
import type { HeldRun, Scene, SubtasksFixture } from './fixture.ts';
import { heldHandler, untilState, untilTree } from './fixture.ts';

/** Tests that the broker cancels the descendants of a task that has ended. */
export function testCancellation(fixture: SubtasksFixture): void {
  /** Starts a parent and its sub-task, and then cuts the parent's worker off for good. */
  async function orphan(
    { requester, workers, parent, child }: Scene,
    task: TaskInput = {},
  ): Promise<[TaskRef, HeldRun]> {
    const { handler, runs } = heldHandler();
    await workers.work(child, handler);
    const proxy = await startProxy(fixture.deployment.far.embedded.grpcPort);
    try {
      const doomed = await fixture.connect({ address: proxy.address });
      await doomed.work(parent, (_task, { request }) => request({ to: child }));
      return [await requester.publish({ ...task, to: parent }), await runs.next()];
    } finally {
      await proxy.close();
    }
  }

  test('cancelling a task aborts its running grandchild', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const { handler, runs } = heldHandler();
    await workers.work(parent, (task, context) =>
      task.parent ? handler(task, context) : context.request({ to: child }),
    );
    await workers.work(child, (_task, { request }) => request({ to: parent }));
    const root = await requester.publish({ to: parent });
    const grandchild = await runs.next();
    expect(await requester.cancel(root)).toBe('cancelled');
    await grandchild.aborted;
    await untilTree(requester, root, 'cancelled', 'cancelled', 'cancelled');
  });

  test('cancelling a sub-task reaches its descendants, and spares its parent and its siblings', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const { handler, runs } = heldHandler();
    await workers.work(parent, async (_task, { request }) => {
      const ends = await Promise.allSettled(
        ['branch', 'sibling'].map((type) => request({ to: child, type })),
      );
      return ends.map(({ status }) => status);
    });
    await workers.work(child, (task, context) =>
      task.type === 'branch' ? context.request({ to: child, type: 'leaf' }) : handler(task, context),
    );
    const result = requester.request({ to: parent, id: 'root' });
    const held = await runs.take(2);
    const { tasks } = (await requester.taskTree({ mailbox: parent, id: 'root' }))!;
    const find = (type: string): TaskRef => tasks.find((task) => task.type === type)!;
    await requester.cancel(find('branch'));
    await held.find(({ id }) => id === find('leaf').id)!.aborted;
    held.find(({ id }) => id === find('sibling').id)!.finish();
    expect((await result).json()).toEqual(['rejected', 'fulfilled']);
  });

  test('a parent that has failed cancels its sub-tasks, except detached ones', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const startTwo: Handler = (_task, { publish }) => {
      void publish({ to: child, type: 'attached' });
      void publish({ to: child, type: 'detached' }, { detached: true });
      return Promise.reject(new PermanentError('no'));
    };
    await workers.work(parent, startTwo);
    const root = await requester.publish({ to: parent });
    await untilState(requester, root, 'dead');
    const { tasks } = (await requester.taskTree({ mailbox: parent, id: root.id }))!;
    const find = (type: string): TaskRef => tasks.find((task) => task.type === type)!;
    expect(find('detached')).toMatchObject({ depth: 1, detached: true });
    await untilState(requester, find('attached'), 'cancelled');
    await workers.work(child, () => {});
    await untilState(requester, find('detached'), 'succeeded');
  });

  test('a task that has ended gets no more sub-tasks', async () => {
    const { requester, parent, child } = await fixture.scene();
    const { mailbox, id } = await requester.publish({ to: parent });
    await requester.publish({ to: child, parent: { mailbox, id } });
    await requester.cancel({ mailbox, id });
    await expect(requester.publish({ to: child, parent: { mailbox, id } })).rejects.toMatchObject({
      code: 'precondition',
      field: 'task.parent',
    });
  });

  test('cancelling a parent whose worker is dead aborts its sub-task', async () => {
    const scene = await fixture.scene();
    const [root, run] = await orphan(scene);
    expect(await scene.requester.cancel(root)).toBe('cancelled');
    await run.aborted;
    await untilTree(scene.requester, root, 'cancelled', 'cancelled');
  });

  test('the expiry of a parent whose worker is dead aborts its sub-task', async () => {
    const scene = await fixture.scene();
    const [root, run] = await orphan(scene, { ttlMs: 2_000 });
    await run.aborted;
    await untilState(scene.requester, run, 'cancelled');
    const info = await scene.requester.getTask({ ...root, includeResult: true });
    expect(info?.result?.outcome).toBe('expired');
  });
}
