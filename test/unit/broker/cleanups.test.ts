import { expect, jest, test } from '@jest/globals';
import { findTaskIn } from '../../../src/broker/tasks/views.ts';
import { Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { SimBrokers } from '../../support/sim/fakes/sim-brokers.ts';

/** Publishes a task that expires after 2 s without a worker, and then its cleanup. */
function setUp(fields = {}) {
  const world = new SimBrokers(6);
  world.start('a', 'b');
  const client = world.otherThan(world.ownerOf('trips')).connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'undo', window: 10 }],
  });
  const refusals = [];
  client.onFrame = ({ publishAck }) => refusals.push(...publishAck.flatMap(({ refused }) => refused));
  client.send({ publish: [{ batch: 1n, tasks: [{ id: 'trip', to: 'trips', ttlMs: 2000n }] }] });
  world.clock.advance(100);
  const parent = { mailbox: 'trips', id: 'trip', detached: true, cleanupOn: [Outcome.EXPIRED] };
  client.send({ publish: [{ batch: 2n, tasks: [{ id: 'seat', to: 'undo', parent, ...fields }] }] });
  return { world, client, refusals, delivered: () => client.deliveries.map(({ task }) => task.id) };
}

test('the delay and the time to live of a cleanup begin when its parent expires', () => {
  const { world, delivered } = setUp({ delayMs: 1000n, ttlMs: 1500n });
  world.clock.advance(2700);
  expect(delivered()).toEqual([]);
  world.clock.advance(600);
  expect(delivered()).toEqual(['seat']);
});

test('a cleanup is published if its parent ends before the registration is committed', () => {
  const { world, delivered, refusals } = setUp();
  const { clock, log } = world;
  const append = log.append.bind(log);
  jest
    .spyOn(log, 'append')
    .mockImplementationOnce((...args) => void clock.after(2100, () => append(...args)));
  clock.advance(3000);
  expect([refusals, delivered()]).toEqual([[], ['seat']]);
});

test.each(['root', 'child'])('erasing the %s cancels its descendants without their cleanups', (erased) => {
  const { world, client, delivered, refusals } = setUp();
  let batch = 3n;
  const publish = (task) => {
    client.send({ publish: [{ batch: batch++, tasks: [task] }] });
    world.clock.advance(50);
  };
  let parent;
  for (const id of ['root', 'child', 'grandchild', 'leaf']) {
    publish({ id, to: id, parent });
    parent = { mailbox: id, id };
    publish({ id, to: 'undo', parent: { ...parent, detached: true, cleanupOn: [Outcome.CANCELLED] } });
  }
  const find = (id) => findTaskIn(world.ownerOf(id).broker.owners, id, id);
  const { owner, slot } = find(erased);
  owner.tasks.eraser.erase(slot, world.clock.now());
  world.clock.advance(2500);
  expect([refusals, delivered(), find('leaf').outcome]).toEqual([[], ['seat'], Outcome.CANCELLED]);
});
