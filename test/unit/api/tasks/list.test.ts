import { setImmediate } from 'node:timers/promises';
import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { TaskList } from '../../../../src/api/tasks/list.ts';
import { ListTasksRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { UNRESTRICTED_CALLER } from '../../../support/brokers/api.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';

test('any broker lists all tasks, however large their progress is', async () => {
  const world = new SimBrokers(1);
  const [one, two] = world.start('a', 'b');
  const attach = [1, 2].map((attachment) => ({ attachment, mailbox: `${attachment}`, window: 100 }));
  const worker = one!.connect({ hello: { incarnation: 1 }, attach });
  for (const { mailbox: to } of attach) {
    worker.send({ publish: [{ batch: BigInt(to), tasks: Array.from({ length: 100 }, () => ({ to })) }] });
    world.clock.advance(100);
  }
  for (const { lease } of worker.deliveries) {
    worker.send({ progress: [{ lease, message: 'thinking '.repeat(7000) }] });
  }
  world.clock.advance(100);

  for (const { broker } of [one!, two!]) {
    const list = new TaskList(broker, world.clock);
    const listed = new Set<string>();
    const next = (pageToken: string): void =>
      list.list(
        create(ListTasksRequestSchema, { pageSize: 1000, pageToken }),
        UNRESTRICTED_CALLER,
        (error, page) => {
          if (error) throw error;
          for (const { id } of page.tasks) listed.add(id);
          if (page.nextPageToken !== '') next(page.nextPageToken);
        },
      );
    next('');
    for (let step = 0; step < 100; step++) {
      world.clock.advance(100);
      await setImmediate();
    }
    expect(listed.size).toBe(200);
  }
});
