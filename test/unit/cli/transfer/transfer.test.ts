import { setImmediate } from 'node:timers/promises';
import { fromBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { Transfer } from '../../../../src/cli/transfer/transfer.ts';
import { FEATURE_LEVEL } from '../../../../src/wire/feature-level.ts';
import { TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';

test('a schedule is imported after its running run', async () => {
  const cluster = new SimBrokers(1, { level: FEATURE_LEVEL });
  const source = cluster.start('b1')[0]!;
  const { clock } = cluster;
  const client = source.connect({ hello: {}, attach: [{ attachment: 1, mailbox: 'ann', window: 1 }] });
  const schedule = { id: 'tick', to: 'ann', repeat: { cron: '* * * * * *' } };
  client.send({ publish: [{ batch: 1n, tasks: [schedule] }] });
  cluster.until(() => client.deliveries.length > 0);
  clock.advance(100);
  source.broker.pause();

  const sent: string[] = [];
  const transfer = new Transfer(source.broker, clock, (tasks) => {
    sent.push(...tasks.map(({ content }) => fromBinary(TaskSchema, content.value!).id));
    return Promise.resolve(new Map());
  });
  const running = transfer.run(new AbortController().signal).then(() => true);
  while (!(await Promise.race([running, setImmediate(false)]))) clock.advance(20);
  expect(sent).toEqual([client.deliveries[0]!.task!.id, 'tick']);
});
