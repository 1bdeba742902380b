import { create, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import { NamespaceQuotas } from '../../../../src/api/quotas/namespace-quotas.ts';
import { Ranges } from '../../../../src/wire/native/frames/client-frame.ts';
import { TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { NamespaceMapper } from '../../../../src/wire/native/namespace-mapper.ts';
import { retainedBufferBytes } from '../../../support/retained-buffers.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';

test('a broker does not retain a buffer for the largest batch of each namespace', () => {
  const world = new SimBrokers(1);
  const [one] = world.start('a');
  const quotas = new NamespaceQuotas({ broker: one!.broker, clock: world.clock });
  const payload = Buffer.alloc(4_000_000);
  const task = Buffer.from(toBinary(TaskSchema, create(TaskSchema, { to: 'a', requester: 'b', payload })));
  const tasks = new Ranges();
  tasks.add(0, task.length);
  let refused = 0;
  const kept = retainedBufferBytes(() => {
    for (let namespace = 0; namespace < 20; namespace++) {
      const quota = quotas.of(NamespaceMapper.of(`n${namespace}`));
      const ack = new BatchAck(1, () => refused++);
      quota.intake.publish(task, tasks, {
        namespace: quota.names.namespace,
        guard: () => undefined,
        origin: '',
        ack,
        assigned() {},
        recipients() {},
      });
      quota.names.unqualifyBody(task, 0, task.length, false);
    }
  });
  expect(refused).toBe(20);
  expect(kept).toBeLessThan(20_000_000);
});
