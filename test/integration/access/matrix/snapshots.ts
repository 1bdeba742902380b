import { Admin } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Registry } from '../../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import type { Task } from './life.ts';
import type { World } from './world.ts';

/** What the back end sees of a task, or of a part of its mailbox. A call that has had no effect leaves it equal. */
export const SNAPSHOTS = {
  task: async (world: World, { mailbox, id: taskId }: Task) =>
    (await snapshot(world.call(Broker.method.getTask, { mailbox, taskId }))) +
    (await snapshot(world.call(Broker.method.readJournal, { mailbox, taskId }))),
  mailbox: (world: World, { mailbox }: Task) => snapshot(world.call(Broker.method.listTasks, { mailbox })),
  card: (world: World, { mailbox }: Task) => snapshot(world.call(Registry.method.getCard, { mailbox })),
  controls: (world: World, { mailbox }: Task) =>
    snapshot(
      world
        .call(Admin.method.listMailboxes, { prefix: mailbox })
        .then(({ mailboxes }) => mailboxes.map(({ paused, limits }) => ({ paused, limits }))),
    ),
};

async function snapshot(response: Promise<unknown>): Promise<string> {
  const value = await response.catch(({ code }) => code);
  return JSON.stringify(value, (_key, inner) => (typeof inner === 'bigint' ? String(inner) : inner));
}
