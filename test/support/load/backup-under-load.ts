import { expect } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { readTaskFields } from '../../../src/wire/native/tasks/task-scan.ts';
import { backUpToPipe, itemsOf, restoreFromPipe } from '../clients/backup.ts';
import { TestBroker } from '../brokers/broker.ts';
import { until } from '../inbox.ts';
import { ProcessCluster } from '../brokers/process-cluster.ts';

const MAILBOXES = Array.from({ length: 12 }, (_, index) => `type:job-${index}`);
const READERS = Array.from({ length: 6 }, (_, index) => `reader-${index}`);
const payloadOf = (id: string) => Buffer.alloc(20_000, `<${id}>`);

/** Answers each task with whether its payload is intact. Every tenth task asks a sub-task. */
async function work(hub: Hub, before: () => unknown): Promise<void> {
  await hub.work('helper', (task) => task.text());
  for (const mailbox of MAILBOXES)
    await hub.work(
      mailbox,
      async ({ id, payload }, { request }) => {
        await before();
        const answer = String(payloadOf(id).equals(payload));
        return id.endsWith('0') ? (await request({ to: 'helper', payload: answer })).text() : answer;
      },
      { concurrency: 4 },
    );
}

/**
 * Backs up three broker processes while tasks arrive, end and migrate, and shards move. Checks that every task from before
 * the backup has its result after a restore.
 */
export async function checkBackupUnderLoad({ tasks, killsBroker }: { tasks: number; killsBroker: boolean }) {
  await using cleanup = new AsyncDisposableStack();
  const cluster = cleanup.adopt(new ProcessCluster(['--data-cache-bytes', '2MiB']), (one) => one.remove());
  const hubAt = async (address: string) =>
    cleanup.adopt(await connect({ address, agent: 'crew', logger: false }), (one) =>
      one.close({ graceMs: 0 }),
    );
  await cluster.start();
  const hub = await hubAt(cluster.address);
  const publish = (id: string, index: number) =>
    hub.publish({
      to: MAILBOXES[index % 12],
      id,
      requester: READERS[Math.floor(index / 12) % 6],
      payload: payloadOf(id),
    });
  const ids = Array.from({ length: tasks }, (_, index) => `before-${index}`);
  for (let at = 0; at < tasks; at += 360) await Promise.all(ids.slice(at, at + 360).map(publish));

  // The workers keep pace with the backup, so that tasks end throughout it.
  let [allowed, started, arrived] = [0, 0, 0];
  await work(hub, async () => {
    while (started >= allowed) await new Promise((resolve) => setTimeout(resolve, 10));
    started++;
  });
  cleanup.defer(() => void (allowed = Infinity));
  const { code, stderr, bytes } = await backUpToPipe(['--broker', cluster.address], async (chunk) => {
    allowed += 40;
    await Promise.all(Array.from({ length: 5 }, () => publish(`during-${arrived}`, arrived++)));
    if (chunk === 1) await moveShards(hub);
    if (chunk === 4)
      await hub.call(Admin.method.setPlacement, {
        rules: [{ pool: 'default', match: { case: 'taskTypes', value: 'job-*' }, spread: 3 }],
      });
    if (chunk === 7 && killsBroker) await cluster.killBroker(0);
    else await until(() => started >= Math.min(allowed, tasks));
  });
  expect({ code, stderr }).toEqual({ code: 0, stderr: expect.not.stringContaining('error') });

  const found = { task: new Set<string>(), result: new Set<string>() };
  for (const { item } of await itemsOf(bytes))
    if (item.case === 'task')
      found[item.value.content.case!].add(readTaskFields(item.value.content.value!).id);
  const ended = ids.filter((id) => !found.task.has(id));
  expect(ended.filter((id) => !found.result.has(id))).toEqual([]);
  expect(ended.length).toBeGreaterThan(0);
  expect(ended.length).toBeLessThan(tasks);

  const target = cleanup.adopt(new TestBroker({}), (one) => one.remove());
  await target.start();
  const address = `127.0.0.1:${target.embedded.grpcPort}`;
  expect((await restoreFromPipe(bytes, ['--broker', address])).code).toBe(0);
  const restored = await hubAt(address);
  await work(restored, () => {});
  const missing = new Set([...ids, ...found.task.values().filter((id) => id.startsWith('during-'))]);
  const reading = READERS.map(async (reader) => {
    for await (const result of restored.results(reader))
      if (result.text() === 'true') missing.delete(result.taskId);
  });
  await Promise.race([...reading, until(() => missing.size === 0)]);
  // A task whose result was in the backup too runs again, and must end as well.
  await until(async () => (await restored.call(Admin.method.stats, {})).running === 0n);
}

/** Moves the first two shards, one of which is being read, and waits for their new owners. */
async function moveShards(hub: Hub): Promise<void> {
  const owners = async () => (await hub.call(Admin.method.listShards, {})).shards.map(({ owner }) => owner);
  for (const shard of [0, 1]) {
    const from = (await owners())[shard];
    const { broker } = await hub.call(Admin.method.moveShard, {
      shard,
      broker: from.startsWith('b1') ? 'b2' : 'b1',
    });
    await until(async () => (await owners())[shard] === broker);
  }
}
