/** The header of replay version 3, for a worker that writes its frames by hand. test/release has the real old workers. */
import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { StepState } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { Agent } from '../../support/clients/agent.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { Holder } from '../../support/clients/stream-clients.ts';
import { until } from '../../support/inbox.ts';

const { start } = brokers();
const TASK = { mailbox: 'orders', id: 'order' };
const CONVERSION = { entries: [{ entry: { case: 'header', value: { replayVersion: 3 } } }] } as const;

const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;
const hubOf = (broker) => connect({ address: addressOf(broker), env: {}, logger: false });

async function take(broker, replayVersion: number): Promise<Agent> {
  const agent = await Agent.connect(broker, { readsJournals: true, replayVersion });
  await agent.attach(1, TASK.mailbox);
  return agent;
}

/** Records a step without a header. */
async function begin(broker): Promise<Holder> {
  await using hub = await hubOf(broker);
  await hub.publish({ to: TASK.mailbox, id: TASK.id, requester: '' });
  const holder = await Holder.next(await take(broker, 3), TASK.mailbox);
  expect(
    await holder.write({ steps: [{ id: 'a', name: 'charge', state: StepState.SUCCEEDED }] }),
  ).toBeUndefined();
  return holder;
}

test('a cluster at level 6 refuses the header, and names the cure', async () => {
  const holder = await begin(await start({ cluster: { featureLevel: 6 } }));
  expect((await holder.write(CONVERSION))?.message).toMatch(
    'needs feature level 7, and the cluster has level 6; upgrade all brokers',
  );
});

test('a backup keeps the header, so only a worker of version 3 gets the task', async () => {
  const source = await start({});
  const holder = await begin(source);
  expect(await holder.write(CONVERSION)).toBeUndefined();
  await holder.agent.drop();
  const { bytes } = await backUpToPipe(['--broker', addressOf(source)]);
  const target = await start({ shards: 3 });
  await restoreFromPipe(bytes, ['--broker', addressOf(target)]);

  await using hub = await hubOf(target);
  await take(target, 2);
  await until(async () => (await hub.getTask(TASK))?.waitsFor === 'old-workers');
  const { task } = await (await take(target, 3)).delivery();
  expect(task?.continuation?.journal).toMatchObject({ header: { replayVersion: 3 } });
});
