import { expect, test } from '@jest/globals';
import { PermanentError } from '../../../src/client/index.ts';
import { promised, succeeded } from '../../../src/std/done.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { TreeMessage } from '../../../src/wire/records/tree-message.ts';
import { until } from '../../support/inbox.ts';
import type { SubtasksFixture } from './fixture.ts';
import { LIMITS, untilState } from './fixture.ts';
import { rawTrees } from './raw-tree.ts';

const KEPT = { requester: 'lead', keepResult: true };

/** Tests the tree of a root with steps whose dead letter is replayed. */
export function testStepReplays(fixture: SubtasksFixture): void {
  const start = rawTrees(fixture);

  test('succeeded children stay, and failed, cancelled and cut-off ones run again in each replay', async () => {
    const tree = await start();
    const again = ['failed', 'cancelled', 'cut-off'];
    await tree.step();
    // The children that run again must not count twice against the limit.
    const kept = Array.from({ length: LIMITS.childrenPerTask - again.length }, (_, at) => `ok-${at}`);
    for (const id of kept) await (await tree.start(id, KEPT)).complete();
    for (let run = 0; run < 2; run++) {
      await tree.fail(await tree.start('failed', KEPT));
      await tree.start('cancelled', KEPT);
      await fixture.deployment.near.call(Broker.method.cancelTask, {
        mailbox: tree.childMailbox,
        taskId: 'cancelled',
      });
      await tree.ask(await tree.start('cut-off', KEPT), `run ${run}?`);
      await tree.fail(tree.root);
      await tree.replay();
      for (const id of kept) expect(await tree.publish(id, KEPT)).toBeUndefined();
    }
    for (const id of again) await (await tree.start(id, KEPT)).complete();
    for (const id of [...kept, ...again]) {
      expect(await tree.publish(id, KEPT)).toBeUndefined();
      expect((await tree.get(id)).result?.outcome).toBe(Outcome.SUCCEEDED);
    }
    expect(await tree.openQuestions()).toEqual([]);
    expect(await tree.publish('one-more')).toMatchObject({ limit: 'limits.childrenPerTask' });
  });

  test('late messages about the earlier run of a child do not affect the new one', async () => {
    const tree = await start();
    await tree.step();
    await tree.start('child', KEPT);
    await tree.fail(tree.root);
    await tree.replay();
    const number = await tree.ask(await tree.start('child', KEPT), 'new?');
    const [root, task] = [
      { mailbox: tree.mailbox, id: 'root' },
      { mailbox: tree.childMailbox, id: 'child' },
    ];
    const times = { startedAt: 1, finishedAt: 2 };
    const late: TreeMessage[] = [
      { kind: 'cancel', root, tasks: [task], reason: 'late' },
      { kind: 'question', root, task, number: 9, question: Buffer.alloc(0) },
      {
        kind: 'ended',
        root,
        task,
        outcome: Outcome.FAILED,
        cost: 0,
        costReported: false,
        ...times,
        recipient: '',
      },
    ];
    const updates = fixture.deployment.near.broker['treeUpdates'];
    for (const message of late) await succeeded((done) => updates.apply(message, done));
    expect(await tree.openQuestions()).toEqual([`${number} child new?`]);
    await tree.answer('yes', { questionNumber: number });
    expect((await tree.nextChild()).continuation.inputs).toEqual(['yes']);
  });

  test('a dead root with steps still needs the results of its children, and any other ended root does not', async () => {
    const needs = fixture.deployment.near.broker['neededResults'];
    for (const end of ['dead with steps', 'dead', 'succeeded']) {
      const tree = await start();
      const tasks = ['child', 'stranger'].map((id) => ({ mailbox: tree.childMailbox, id }));
      const areNeeded = () =>
        promised((done) => needs.check({ mailbox: tree.mailbox, id: 'root' }, tasks, done));
      await (await tree.start('child', KEPT)).complete();
      expect(await areNeeded()).toEqual([true, false]);
      if (end === 'dead with steps') await tree.step();
      await (end === 'succeeded' ? tree.root.complete() : tree.fail(tree.root));
      expect(await areNeeded()).toEqual([end === 'dead with steps', false]);
    }
  });

  test('what the earlier run has spent still counts against the budget', async () => {
    const tree = await start({ budget: 100n });
    await tree.step();
    await (await tree.start('paid', { cost: 30 })).complete();
    await tree.fail(await tree.start('failed', { cost: 40 }));
    await tree.fail(tree.root);
    await tree.replay(true);
    expect(await tree.publish('failed', { cost: 40 })).toMatchObject({ limit: 'task.budget' });
    await tree.start('failed', { cost: 30 });
  });

  test("the new request does not get the earlier run's failure from the reply mailbox", async () => {
    const tree = await start();
    const requester = `lead-of-${tree.mailbox.slice('type:'.length)}`;
    const hub = await fixture.connect({ agent: requester });
    const waiting = async () =>
      (await Array.fromAsync(hub.listTasks({ mailbox: `reply:${requester}` }))).length;
    await tree.step();
    await (await tree.start('succeeded', { ...KEPT, requester })).complete();
    await tree.fail(await tree.start('failed', { ...KEPT, requester }));
    await tree.start('cut-off', { ...KEPT, requester });
    await until(async () => (await waiting()) === 2);
    await tree.fail(tree.root);
    await tree.untilState('cut-off', TaskState.CANCELLED);
    await until(async () => (await waiting()) === 1);
    await tree.replay();
    const parent = { mailbox: tree.mailbox, id: 'root' };
    for (const id of ['failed', 'cut-off']) {
      const result = hub.request({ to: tree.childMailbox, id, keepResult: true, parent });
      await (await tree.nextChild()).complete();
      expect((await result).text()).toBe('done');
    }
  });

  test.each(['request', 'publish'])(
    'a new %s drops the earlier failure that the session still holds',
    async (call) => {
      const { requester, workers, parent, child } = await fixture.scene();
      const hub = await fixture.connect({ agent: `lead-of-${parent.slice('type:'.length)}` });
      const task = { to: child, keepResult: true };
      let isFixed = false;
      await workers.work(child, ({ type }) => {
        if (type !== 'first' && !isFixed) throw new PermanentError('a bad release');
        return 'done';
      });
      await hub.work(parent, async (_task, { step, request, publish }) => {
        // From its first request on, the session receives results.
        await step('first', async () => (await request({ to: child, type: 'first' })).text());
        const key = 'second';
        if (isFixed && call === 'publish') await publish(task, { key });
        if (isFixed) return (await request(task, { key })).text();
        const { id } = await publish(task, { key });
        const [inbox] = hub['inboxes'].values();
        await until(() => inbox!['waiting'].some(({ result }) => result.taskId === id));
        throw new PermanentError('a bad release');
      });
      const root = { mailbox: parent, id: 'root' };
      await requester.publish({ to: parent, id: root.id, retain: true });
      await untilState(requester, root, 'dead');
      isFixed = true;
      await fixture.deployment.near.call(Admin.method.replayDeadLetters, { mailbox: parent });
      const state = async () => (await requester.getTask(root))?.state;
      await until(async () => ['succeeded', 'dead'].includes((await state()) ?? ''));
      expect(await state()).toBe('succeeded');
    },
  );
}
