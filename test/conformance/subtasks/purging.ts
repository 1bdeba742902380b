import { expect, test } from '@jest/globals';
import type { Hub, TaskInput, TaskRef } from '../../../src/client/index.ts';
import { PermanentError, TaskFailedError } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { Inbox, until } from '../../support/inbox.ts';
import type { Scene, SubtasksFixture } from './fixture.ts';
import { untilState, untilTree } from './fixture.ts';

const PURGED = { outcome: 'cancelled', error: 'the task was purged' };

/** Tests that a parent learns how its sub-task has ended, although the sub-task or its dead letter is purged. */
export function testPurging(fixture: SubtasksFixture): void {
  test.each([
    ['queued', 'attached'],
    ['suspended', 'attached'],
    ['queued', 'detached'],
  ] as const)('each attempt of a parent finds its purged %s, %s sub-task cancelled', async (state, kind) => {
    const scene = await fixture.scene();
    const { requester, workers, child } = scene;
    if (state === 'suspended') await workers.work(child, (_task, { suspend }) => suspend('go on?'));
    const { root, failures, retry } = await startParent(scene, {}, kind === 'detached');
    await untilTree(requester, root, 'running', state);
    // The tree has the sub-task a moment before its mailbox does.
    await until(async () => (await purge(requester, child)) === 1);
    expect(await failures.next()).toMatchObject(PURGED);
    retry();
    expect(await failures.next()).toMatchObject(PURGED);
    await untilTree(requester, root, 'succeeded', 'cancelled');
  });

  test.each([
    ['failed', 'no such page'],
    ['expired', 'the deadline passed while nobody was there to work on it'],
  ])('a retried parent finds that its sub-task has %s, without the dead letter', async (outcome, error) => {
    const scene = await fixture.scene();
    const { requester, workers, child } = scene;
    if (outcome === 'failed') await workers.work(child, () => Promise.reject(new PermanentError(error)));
    const { failures, retry } = await startParent(scene, outcome === 'expired' ? { ttlMs: 1 } : {});
    const first = await failures.next();
    expect(first).toMatchObject({ outcome, error });
    expect(await purge(requester, `dead:${child}`)).toBe(1);
    expect(await purge(requester, `dead:${child}`)).toBe(0);
    retry();
    expect(await failures.next()).toEqual(first);
  });

  test('an HTTP wait ends when its task is purged, and the task keeps its result', async () => {
    const { requester, parent, child } = await fixture.scene();
    const { embedded } = fixture.deployment.near;
    const http = new HttpClient(embedded.httpPort);
    const root = await requester.publish({ to: parent, requester: 'asker', keepResult: true });
    const sub = await requester.publish({
      to: child,
      requester: 'asker',
      keepResult: true,
      parent: { mailbox: parent, id: root.id },
    });
    for (const { mailbox, id } of [sub, root]) {
      const waited = http.post(`/v1/mailboxes/${mailbox}/tasks?wait=1m`, '', { 'idempotency-key': id });
      await until(() => isAwaited(mailbox));
      await purge(requester, mailbox);
      expect(await waited).toMatchObject({ status: 200, json: { state: 'cancelled', error: PURGED.error } });
      await untilState(requester, { mailbox, id }, 'cancelled');
      expect((await requester.getTask({ mailbox, id, includeResult: true }))?.result).toMatchObject(PURGED);
    }
  });

  /** Whether a reader waits for the events of a task in the shard of this mailbox. */
  function isAwaited(mailbox: string): boolean {
    return fixture.deployment.brokers.some(({ broker }) => {
      const owner = broker.ownerOf(mailbox);
      return owner && [...owner.state.tasks.slots()].some((slot) => owner.streams.waiters.has(slot));
    });
  }
}

interface Parent {
  readonly root: TaskRef;
  /** How the request of each attempt has failed. */
  readonly failures: Inbox<unknown>;
  /** Lets the first attempt fail. */
  readonly retry: () => void;
}

/** Starts a parent with two attempts, each of which requests the same sub-task. */
async function startParent(scene: Scene, task: TaskInput, detached = false): Promise<Parent> {
  const { requester, workers, parent, child } = scene;
  const failures = new Inbox<unknown>();
  const retried = Promise.withResolvers<void>();
  await workers.work(parent, async (_task, { attempt, request }) => {
    await request({ ...task, to: child }, { detached }).catch((failure: unknown) => {
      if (!(failure instanceof TaskFailedError)) return failures.push(failure);
      const { outcome, error, executor, attempts } = failure.result;
      failures.push({ outcome, error, executor, attempts });
    });
    await retried.promise;
    if (attempt === 1) throw new Error('flaky');
  });
  return { root: await requester.publish({ to: parent }), failures, retry: retried.resolve };
}

async function purge(hub: Hub, mailbox: string): Promise<number> {
  return Number((await hub.call(Admin.method.purgeMailbox, { mailbox })).purged);
}
