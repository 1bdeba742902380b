/** A publisher can't end the tasks of others with a busy policy or a schedule, unless it may cancel them. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const USERS = ['alice', 'carol', 'manager'] as const;
const POLICY = `
rules:
  - { who: ['token:alice'], be: [alice], publish: ['type:*'] }
  - { who: ['token:carol'], be: [carol], publish: ['type:*'] }
  - { who: ['token:manager'], be: [manager], publish: ['type:*'], work: ['type:*'], manage: ['*'] }
`;

const dir = mkdtempSync(`${tmpdir()}/agenthub-indirect-`);
const tokenOf = (user: string) => `the-token-of-${user}`;
const broker = new TestBroker({
  auth: {
    tokensFile: replacedFile(dir, 'tokens', USERS.map((user) => `${tokenOf(user)} ${user}\n`).join('')),
    policyFile: replacedFile(dir, 'policy.yaml', POLICY),
  },
});
const hubs = {} as Record<(typeof USERS)[number], Hub>;

beforeAll(async () => {
  await broker.start();
  const address = `127.0.0.1:${broker.embedded.grpcPort}`;
  for (const agent of USERS)
    hubs[agent] = await connect({ address, agent, token: tokenOf(agent), logger: false });
});
afterAll(async () => {
  await Promise.all(Object.values(hubs).map((hub) => hub.close({ graceMs: 0 })));
  await broker.remove();
  rmSync(dir, { recursive: true });
});

async function liveIds(mailbox: string): Promise<string[]> {
  return (await Array.fromAsync(hubs.manager.listTasks({ mailbox }), ({ id }) => id)).toSorted();
}

test.each([
  ['carol', 'interrupt', ['alice-1', 'alice-2', 'new']],
  ['carol', 'replace', ['alice-1', 'alice-2', 'new']],
  ['alice', 'interrupt', ['carol', 'new']],
  ['manager', 'interrupt', ['new']],
] as const)('%s with %s leaves %j', async (user, ifBusy, left) => {
  const task = { to: `type:${user}-${ifBusy}`, serialKey: 'thread' };
  await hubs.alice.publish({ ...task, id: 'alice-1', requester: 'alice' });
  await hubs.carol.publish({ ...task, id: 'carol', requester: 'carol' });
  await hubs.alice.publish({ ...task, id: 'alice-2', requester: 'alice' });
  await hubs.alice.publish({ ...task, id: 'nobody', requester: '' });
  await hubs[user].publish({ ...task, id: 'new', requester: user, ifBusy });
  await until(async () => !(await liveIds(task.to)).includes('nobody'));
  expect(await liveIds(task.to)).toEqual(left);
});

test('the runs of a schedule interrupt only what its publisher could', async () => {
  const task = { to: 'type:scheduled', serialKey: 'thread' };
  await hubs.alice.publish({ ...task, id: 'alice', requester: 'alice' });
  await hubs.alice.publish({ ...task, id: 'nobody', requester: '' });
  await hubs.carol.publish({
    ...task,
    requester: 'carol',
    ifBusy: 'interrupt',
    repeat: { cron: '* * * * * *' },
  });
  await until(async () => !(await liveIds(task.to)).includes('nobody'));
  expect(await liveIds(task.to)).toContain('alice');
});

test('only its requester or a manager replaces a schedule', async () => {
  const change = (user: (typeof USERS)[number], day: number) =>
    hubs[user].publish({
      to: 'type:report',
      id: 'yearly',
      requester: user,
      repeat: { cron: `0 0 ${day} 1 *` },
    });
  const cron = async () =>
    (await hubs.manager.getTask({ mailbox: 'type:report', id: 'yearly' }))?.repeat?.cron;
  await change('alice', 1);
  await change('alice', 2);
  await expect(change('carol', 3)).rejects.toMatchObject({ code: 'permission', field: 'task.id' });
  expect(await cron()).toBe('0 0 2 1 *');
  await change('manager', 4);
  expect(await cron()).toBe('0 0 4 1 *');
});
