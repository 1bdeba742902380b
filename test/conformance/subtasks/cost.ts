import { once } from 'node:events';
import { expect, test } from '@jest/globals';
import type { Hub, HubError, TaskRef } from '../../../src/client/index.ts';
import { Inbox, until } from '../../support/inbox.ts';
import type { SubtasksFixture } from './fixture.ts';
import { untilState } from './fixture.ts';

/** Waits until the first limit of a mailbox has this usage. */
function untilUsed(fixture: SubtasksFixture, mailbox: string, used: number): Promise<void> {
  return until(() =>
    fixture.deployment.brokers.some(({ broker }) =>
      broker.owners.some(({ queues }) => {
        const [limit] = broker.throttles().of(mailbox)!.limits;
        return queues.throttling.existingGate(mailbox)?.usageOf(limit!) === used;
      }),
    ),
  );
}

function untilCause(hub: Hub, task: TaskRef, cause: string): Promise<void> {
  return until(async () => (await hub.taskTree(task))?.tasks[0]?.waitsFor === cause);
}

function refusalOf({ limit, field }: HubError): string {
  return `${limit} ${field ? 'never' : 'later'}`;
}

/** Tests the cost that handlers report and reserve while they run, in throttles and in budgets. */
export function testRunningCost(fixture: SubtasksFixture): void {
  test('a cancelled task counts what it has reported, also just after its abort', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    await requester.setThrottle(child, '90000 cost/1h');
    await workers.work(child, async (_task, { reportCost, emit, signal }) => {
      reportCost(50_000);
      await Promise.all([once(signal, 'abort'), emit('x')]);
      reportCost(7);
    });
    const root = { mailbox: parent, id: 'root' };
    await requester.publish({ to: parent, id: root.id });
    const task = await requester.publish({ to: child, cost: 500, parent: root });
    await untilUsed(fixture, child, 50_000);
    await requester.cancel(task);
    await untilUsed(fixture, child, 50_007);
    await until(async () => (await requester.taskTree(root))?.tasks[1]?.cost === 50_007);
  });

  test('a report that no write takes counts once, and causes no event', async () => {
    const { requester, workers, parent } = await fixture.scene();
    await requester.setThrottle(parent, '1000 cost/1h');
    await workers.work(parent, async (_task, { reportCost }) => {
      reportCost(700);
      await untilUsed(fixture, parent, 700);
      reportCost(5);
    });
    await requester.request({ to: parent, id: 'a', cost: 10, retain: true });
    await untilUsed(fixture, parent, 705);
    const task = { mailbox: parent, id: 'a' };
    await until(async () => (await requester.taskTree(task))?.tasks[0]?.cost === 705);
    expect((await Array.fromAsync(requester.events(task))).map(({ kind }) => kind)).toEqual(['end']);
  });

  test.each(['1000 cost/1h', '1000 cost'])(
    'parents that fill a shared limit of %s let their children run',
    async (limit) => {
      const { requester, workers, parent, child } = await fixture.scene();
      const name = fixture.deployment.name('model');
      for (const mailbox of [parent, child]) await requester.setThrottle(mailbox, `${limit} shared ${name}`);
      const bothRun = Promise.withResolvers<void>();
      let running = 0;
      await workers.work(child, (_task, { reportCost }) => reportCost(10));
      await workers.work(parent, async (_task, { reportCost, request }) => {
        reportCost(10);
        if (++running === 2) bothRun.resolve();
        await bothRun.promise;
        return (await request({ to: child, cost: 200 })).outcome;
      });
      const results = await Promise.all([1, 2].map(() => requester.request({ to: parent, cost: 500 })));
      expect(results.map((result) => result.text())).toEqual(['succeeded', 'succeeded']);
    },
  );

  test('children go before the roots that their waiting parents hold up, also before more urgent ones', async () => {
    const { requester, workers, parent } = await fixture.scene();
    await requester.setThrottle(parent, '1 cost');
    const started: string[] = [];
    const results = ['a', 'b'].map((id) =>
      requester.request({ to: parent, id, cost: 1, priority: 'high', fairnessKey: id }),
    );
    await untilState(requester, { mailbox: parent, id: 'b' }, 'queued');
    await workers.work(parent, async (task, { request }) => {
      started.push(task.parent ? `child of ${task.parent.id}` : task.id);
      if (!task.parent) await request({ to: parent, cost: 1, priority: 'low' });
    });
    await Promise.all(results);
    expect(started).toEqual(['a', 'child of a', 'b', 'child of b']);
  });

  test('a step waits for a throttle until the task that has the cost is cancelled', async () => {
    const { requester, workers, parent } = await fixture.scene();
    await requester.setThrottle(parent, '100 cost/1h');
    const bodies = new Inbox<string>();
    await workers.work(parent, ({ id }, { step, reportCost, signal }) => {
      const call = async (): Promise<string> => {
        reportCost(0);
        bodies.push(id);
        if (id === 'first') await once(signal, 'abort');
        return 'done';
      };
      return step('call', call, { cost: 80 });
    });
    const first = await requester.publish({ to: parent, id: 'first' });
    expect(await bodies.next()).toBe('first');
    const second = requester.request({ to: parent, id: 'second' });
    await untilCause(requester, { mailbox: parent, id: 'second' }, 'step-cost');
    await requester.cancel(first);
    expect((await second).text()).toBe('done');
  });

  test.each(['root', 'descendant'])(
    'a step of a %s is refused before it runs if the budget has no room',
    async (who) => {
      const { requester, workers, parent, child } = await fixture.scene();
      await workers.work(parent, (_task, { request }) => request({ to: child }));
      await workers.work(child, async (_task, { step, reportCost }) => {
        const call = (cost: number) => step('call', () => (reportCost(30), 'ran'), { cost }).catch(refusalOf);
        return [await call(90), await call(71), await call(70), await call(41)];
      });
      const result = await requester.request({ to: who === 'root' ? child : parent, budget: 100 });
      expect(result.json()).toEqual(['ran', 'task.budget never', 'ran', 'task.budget never']);
    },
  );
}

/** Tests a reservation in a budget across a restart. */
export function testReservationRecovery(fixture: SubtasksFixture): void {
  test('the reservation of a descendant survives a restart, and ends with its lease', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const reserved = Promise.withResolvers<void>();
    const worker = await fixture.connect();
    await worker.work(child, (_task, { step, signal }) =>
      step('call', () => (reserved.resolve(), once(signal, 'abort')), { cost: 80 }),
    );
    const root = { mailbox: parent, id: 'root' };
    await requester.publish({ to: parent, id: root.id, budget: 100 });
    await requester.publish({ to: child, parent: root });
    await reserved.promise;
    const { brokers } = fixture.deployment;
    const served = (): string => brokers.map(({ broker }) => broker.owners.length).join();
    const before = served();
    await brokers.find(({ broker }) => broker.ownerOf(parent))!.restart();
    await until(() => served() === before);
    const sibling = () =>
      workers.publish({ to: parent, parent: root, cost: 21 }).then(() => 'fits', refusalOf);
    expect(await sibling()).toBe('task.budget later');
    await worker.close({ graceMs: 0 });
    await until(async () => (await sibling()) === 'fits');
  });
}
