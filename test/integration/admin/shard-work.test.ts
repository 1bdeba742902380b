import { expect, test } from '@jest/globals';
import type { Hub, TaskContext } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const { start } = clusters();
const fixtures = new NatsFixtures();
const TASK = { mailbox: 'type:chat', id: 'long' };

async function readFirstEvent(hub: Hub): Promise<void> {
  const events = hub.events(TASK)[Symbol.asyncIterator]();
  await events.next();
  await events.return(undefined);
}

test.each<[string, (context: TaskContext, hub: Hub) => unknown]>([
  ['output', (context) => context.emit('word ')],
  ['steps', (context) => context.step('think', () => 1)],
  ['readers', (_, hub) => Promise.all(Array.from({ length: 20 }, () => readFirstEvent(hub)))],
])(
  '/capacity finds the work for the %s of one task, although another capability has more tasks',
  async (_, act) => {
    const { brokers } = await start(await fixtures.server(), 1, { shards: 1 });
    const { grpcPort, httpPort } = brokers[0]!.embedded;
    const report = async () =>
      readCapacity(await (await fetch(`http://127.0.0.1:${httpPort}/capacity`)).text()).shards[0]!;
    await using hub = await connect({ address: `127.0.0.1:${grpcPort}` });
    const [started, finished] = [Promise.withResolvers<TaskContext>(), Promise.withResolvers<void>()];
    await hub.work(TASK.mailbox, async (_task, context) => {
      await context.step('begin', () => 1);
      started.resolve(context);
      await finished.promise;
    });
    await hub.publish({ to: TASK.mailbox, id: TASK.id, payload: '', retain: true });
    const context = await started.promise;
    await report();
    for (let task = 0; task < 10; task++) await hub.publish({ to: 'type:ping', payload: '' });
    expect((await report()).work?.busiestMailbox).toEqual({ name: 'type:ping' });

    await until(async () => {
      await act(context, hub);
      const { work } = await report();
      return work?.busiestMailbox?.name === TASK.mailbox && work.perSecond > 0;
    });
    expect((await report()).busiestMailbox).toEqual({ name: 'type:ping' });
    finished.resolve();
  },
);
