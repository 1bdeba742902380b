/** The upgrade as the manual describes it, and a rollback of the workers. All settings have their default values. */
import { expect } from '@jest/globals';
import type { TaskRef } from '../../../src/client/index.ts';
import { Admin } from '../../../src/client/index.ts';
import { freePort } from '../../support/network/ports.ts';
import { poll } from '../polling.ts';
import { Sandbox } from '../sandbox.ts';
import { end, untilState } from '../task-views.ts';
import type { Version } from '../versions.ts';
import { CURRENT } from '../versions.ts';
import { ANSWER, UNDISTURBED } from './adapters.ts';
import type { Agent } from './agent-site.ts';
import { openSite } from './agent-site.ts';
import { expectNoReplayWarning } from './checks.ts';

const MAILBOX = 'type:support';
const SHARED_TASKS = 3;

/** Checks that each task succeeds with its state, and that only the one call that a kill has cut off is repeated. */
export async function expectOrdinaryUpgrade(release: Version, agent: Agent): Promise<void> {
  await using sandbox = new Sandbox();
  const flags = ['--grpc-port', `${await freePort()}`];
  const released = await sandbox.serve(release.cli, ...flags);
  const { services, ...site } = await openSite(sandbox, release, released, agent);
  await using hub = await site.connect(release);
  let tasks = 0;

  async function begin(): Promise<TaskRef> {
    const [mailbox, id] = [MAILBOX, `task-${++tasks}`];
    await hub.publish({ to: mailbox, id, serialKey: id, payload: 'My teapot is broken.', retain: true });
    await untilState(hub, { mailbox, id }, 'suspended');
    return { mailbox, id };
  }

  async function expectSuccess(task: TaskRef): Promise<void> {
    const result = await end(hub, task);
    expect(result.error || result.text()).toBe(ANSWER);
    await expectNoReplayWarning(hub, task);
  }

  async function finish(task: TaskRef): Promise<void> {
    await hub.answer(task, true);
    await expectSuccess(task);
  }

  await using old = site.startWorker(release);
  const [first, second] = await old.during(Promise.all([begin(), begin()]));

  // The broker comes first.
  await released.stop('SIGTERM');
  await sandbox.serve(CURRENT.cli, ...flags);
  await old.during(finish(first));

  // Side by side, the broker chooses the worker for each run.
  await using upgraded = site.startWorker(CURRENT);
  await upgraded.during(
    poll(
      async () =>
        (await hub.call(Admin.method.listMailboxes, { prefix: MAILBOX })).mailboxes[0]?.workers === 2,
    ),
  );
  await upgraded.during(Promise.all(Array.from({ length: SHARED_TASKS }, () => begin().then(finish))));

  // The new worker alone begins one task, and takes an old task past its refund.
  await old.end('SIGTERM');
  const last = await upgraded.during(begin());
  await upgraded.during(Promise.all([services.hangIn('answer'), hub.answer(second, true)]));

  await upgraded.end('SIGKILL');
  await using rolledBack = site.startWorker(release);
  await rolledBack.during(Promise.all([expectSuccess(second), finish(last)]));

  const undisturbed = Array.from({ length: tasks }, () => UNDISTURBED).flat();
  expect(services.calls.toSorted()).toEqual([...undisturbed, 'answer'].sort());
  expect(services.refunds.map((refund) => refund.order_id)).toEqual(Array(tasks).fill('A-17'));
  expect(new Set(services.refunds.map(({ key }) => key)).size).toBe(tasks);
}
