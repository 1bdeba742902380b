import { rmSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { EventBus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';

const own = brokers();

test('a broker whose data folder was deleted refuses the next task, and fails with the cause', async () => {
  const broker = await own.start({ data: { log: 'file' } });
  const task = { taskId: 't', taskType: 'x', requesterAgentId: 'planner', responderAgentId: 'a' };
  rmSync(broker.dir, { recursive: true, maxRetries: 3 });
  await expect(broker.call(EventBus.method.publishTask, { task })).rejects.toMatchObject({ code: 14 });
  expect((await broker.embedded.failed).message).toContain('the data folder was deleted, moved or replaced');
});
