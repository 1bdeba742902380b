import { expect, test } from '@jest/globals';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { until } from '../../support/inbox.ts';
import type { SubtasksFixture } from './fixture.ts';
import { untilState, untilTree } from './fixture.ts';
import type { RawTree } from './raw-tree.ts';
import { rawTrees } from './raw-tree.ts';

const KEPT = { requester: 'lead', keepResult: true };

const below = ({ childMailbox }: RawTree, id: string) => ({ mailbox: childMailbox, id });

/** Tests the sub-tasks that continue after the success of the parent that has published them. */
export function testSurvivors(fixture: SubtasksFixture): void {
  const start = rawTrees(fixture);
  const ledgerOf = ({ mailbox }: RawTree) =>
    fixture.deployment.brokers
      .flatMap(({ broker }) => broker.owners)
      .flatMap(({ state }) =>
        [...state.tasks.slots()]
          .filter((slot) => state.mailboxes.name(state.tasks.mailbox[slot]!).endsWith(mailbox))
          .flatMap((slot) => state.streams.get(slot)?.ledger ?? []),
      )[0];

  test.each(['root', 'parent'])(
    'the success of the %s cancels its requests, and spares what it has published',
    async (who) => {
      const tree = await start();
      const holder = who === 'root' ? tree.root : await tree.start('parent', KEPT);
      const parent = who === 'root' ? {} : below(tree, 'parent');
      const published = [
        await tree.start('plain', {}, parent),
        await tree.start('kept', KEPT, { ...parent, privateId: false }),
        await tree.start('both', KEPT, parent),
        await tree.start('grandchild', KEPT, below(tree, 'plain')),
      ];
      expect(await tree.publish('both', {}, parent)).toBeUndefined();
      await tree.start('loser', KEPT, parent);
      await tree.start('below-loser', {}, below(tree, 'loser'));
      await holder.complete();
      for (const id of ['loser', 'below-loser']) await tree.untilState(id, TaskState.CANCELLED);
      for (const survivor of published.toReversed()) await survivor.complete();
    },
  );

  test('a survivor requests a sub-task and sleeps beside it after the end of the root', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    await workers.work(parent, async (task, { publish }) => {
      if (task.parent) return 'address';
      await publish({ to: child });
      return 'done';
    });
    const root = await requester.publish({ to: parent });
    await untilState(requester, root, 'succeeded');
    const sent = Promise.withResolvers<string>();
    await workers.work(child, async (_task, { request, sleep }) => {
      const address = request({ to: parent, delay: 1500 });
      await Promise.race([address, sleep(3_600_000)]);
      sent.resolve((await address).text());
    });
    expect(await sent.promise).toBe('address');
    await untilState(requester, root, 'succeeded');
  });

  test('survivors share the rest of the budget, and pass the deadline on', async () => {
    const deadlineMs = BigInt(Date.now() + 600_000);
    const tree = await start({ budget: 100n, cost: 10, deadlineMs });
    await tree.start('a', { cost: 20 });
    await tree.start('b', { cost: 20 });
    await tree.root.complete();
    const { delivery } = await tree.start('a.1', { cost: 40 }, below(tree, 'a'));
    expect(delivery.task?.deadlineMs).toBe(deadlineMs);
    expect(await tree.publish('b.1', { cost: 11 }, below(tree, 'b'))).toMatchObject({
      limit: 'task.budget',
      message: expect.stringContaining("10 remains of the tree's budget of 100"),
    });
    expect((await tree.publish('late'))?.message).toContain('has ended');
  });

  test('the failure of a survivor cancels its own sub-tasks', async () => {
    const tree = await start();
    const child = await tree.start('child');
    await tree.root.complete();
    await tree.start('grandchild', {}, below(tree, 'child'));
    await tree.fail(child);
    await tree.untilState('grandchild', TaskState.CANCELLED);
    await until(() => !ledgerOf(tree));
  });

  test.each([false, true])('a root keeps its result as without survivors (keepResult: %s)', async (keeps) => {
    const tree = await start({ requester: 'lead', keepResult: keeps });
    const child = await tree.start('child');
    await tree.root.complete();
    const check = async () => {
      const { task, result } = await tree.get();
      const payload = result && Buffer.from(result.payload).toString();
      expect([task?.state, payload]).toEqual([TaskState.SUCCEEDED, keeps ? 'done' : undefined]);
    };
    await check();
    await untilTree(await fixture.connect(), { mailbox: tree.mailbox, id: 'root' }, 'succeeded', 'running');
    await child.complete();
    await until(() => !ledgerOf(tree));
    await check();
  });

  test.each(['fails', 'is cancelled', 'is purged', 'is replayed'])(
    'the child of a parent that has succeeded continues, within the budget, if the root %s',
    async (end) => {
      const { near } = fixture.deployment;
      const tree = await start({ budget: 100n });
      const parent = await tree.start('parent', { ...KEPT, cost: 50 });
      const mail = await tree.start('mail', {}, below(tree, 'parent'));
      await tree.start('other');
      await parent.complete();
      const root = { mailbox: tree.mailbox, taskId: 'root' };
      await until(() => ledgerOf(tree)?.survivors === 1);
      if (end === 'is cancelled') await near.call(Broker.method.cancelTask, root);
      else await tree.fail(tree.root);
      await tree.untilState('other', TaskState.CANCELLED);
      if (end === 'is purged')
        await near.call(Admin.method.purgeMailbox, { mailbox: `dead:${tree.mailbox}` });
      if (end === 'is replayed') await tree.replay();
      const refusal = await tree.publish('dear', { cost: 51 }, below(tree, 'mail'));
      expect(refusal).toMatchObject({ limit: 'task.budget' });
      await tree.fail(await tree.start('lookup', KEPT, below(tree, 'mail')));
      expect(await tree.publish('lookup', KEPT, below(tree, 'mail'))).toBeUndefined();
      expect((await tree.get('lookup')).result?.outcome).toBe(Outcome.FAILED);
      await tree.start('loser', KEPT, below(tree, 'mail'));
      await mail.complete();
      await tree.untilState('loser', TaskState.CANCELLED);
    },
  );

  test('the erasure of an ended root reaches its survivors', async () => {
    const tree = await start();
    await tree.start('child');
    await tree.root.complete();
    await tree.start('grandchild', {}, below(tree, 'child'));
    const selector = { case: 'task', value: { mailbox: tree.mailbox, id: 'root' } } as const;
    await fixture.deployment.near.call(Admin.method.eraseTasks, { selector });
    for (const id of ['child', 'grandchild']) await tree.untilState(id, TaskState.CANCELLED);
    await until(() => !ledgerOf(tree));
  });
}
