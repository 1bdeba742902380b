import { expect, test } from '@jest/globals';
import { TaskState, WaitCause } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { WaitKind } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { textContent } from '../../support/clients/event-text.ts';
import type { Holder } from '../../support/clients/stream-clients.ts';
import type { SubtasksFixture } from './fixture.ts';
import { HEADER, rawTrees } from './raw-tree.ts';

const WAITS = {
  asks: { id: 'w', kind: WaitKind.ASK, question: textContent('Stop?') },
  sleeps: { id: 'w', kind: WaitKind.SLEEP, durationMs: 3_600_000n },
};

async function idle(parent: Holder, wait: keyof typeof WAITS | 'idles', subtasks: string[]): Promise<void> {
  const opened = wait === 'idles' ? [] : [{ entry: { case: 'openWait', value: WAITS[wait] } } as const];
  expect(await parent.write({ entries: [HEADER, ...opened] })).toBeUndefined();
  parent.agent.suspend(parent.lease, { idle: { waits: opened.map(() => 'w'), subtasks, event: {} } });
  expect((await parent.agent.settled()).refused).toEqual([]);
}

/** Tests parents that await sub-tasks without a worker. */
export function testIdleParents(fixture: SubtasksFixture): void {
  const start = rawTrees(fixture);

  test.each([
    ['root', 'asks', false, ''],
    ['root', 'sleeps', true, 'tenant'],
    ['middle', 'asks', true, ''],
    ['middle', 'sleeps', false, 'tenant'],
    ['root', 'idles', false, 'tenant'],
    ['middle', 'idles', false, ''],
  ] as const)(
    '%s %s until an awaited child ends (detached: %s, namespace %j)',
    async (id, wait, detached, namespace) => {
      const tree = await start({}, namespace);
      const parent = id === 'root' ? tree.root : await tree.start(id, {}, { detached });
      const below = { mailbox: parent.mailbox, id, detached };
      const [awaited, other] = [await tree.start('awaited', {}, below), await tree.start('other', {}, below)];
      await idle(parent, wait, ['awaited', 'unknown']);
      await other.complete();
      await (await tree.start('later', {}, below)).complete();
      expect((await tree.get(id)).task?.state).toBe(
        wait === 'asks' ? TaskState.SUSPENDED : TaskState.DELAYED,
      );
      await tree.fail(awaited);
      const second = await parent.next();
      // The child has ended before this suspension.
      await idle(second, wait, ['awaited']);
      expect((await parent.next()).delivery).toMatchObject({ attempt: 1, task: { id } });
    },
  );

  test("a parent without a wait shows its child's question, and a child's end does not shorten its backoff", async () => {
    const tree = await start();
    const [first, second, asking] = [await tree.start('a'), await tree.start('b'), await tree.start('c')];
    await idle(tree.root, 'idles', ['a', 'b', 'c']);
    await tree.ask(asking, 'Go?');
    expect((await tree.get()).task).toMatchObject({ state: TaskState.DELAYED, waitsFor: WaitCause.SUBTASKS });
    await first.complete();
    const { agent, lease } = await tree.root.next();
    agent.fail(lease, { error: 'busy', retryable: true, retryAfterMs: 3_600_000 });
    expect((await agent.settled()).refused).toEqual([]);
    await second.complete();
    await (await tree.start('later')).complete();
    expect((await tree.get()).task).toMatchObject({ state: TaskState.DELAYED, waitsFor: WaitCause.BACKOFF });
  });

  test('a parent that was cut off in its sleep runs after the replay, and awaits the next run of its child', async () => {
    const tree = await start();
    const begin = async (): Promise<Holder> => {
      const middle = await tree.start('middle');
      const request = { requester: 'lead', keepResult: true };
      const leaf = await tree.start('leaf', request, { mailbox: tree.childMailbox, id: 'middle' });
      await idle(middle, 'sleeps', ['leaf']);
      return leaf;
    };
    await begin();
    await tree.fail(tree.root);
    await tree.replay();
    await (await begin()).complete();
    expect((await tree.nextChild()).delivery.task?.id).toBe('middle');
  });
}
