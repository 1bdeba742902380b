/** Missing packs, in schedules that random simulations rarely produce. */
import { create } from '@bufbuild/protobuf';
import { expect, jest, test } from '@jest/globals';
import { blobOf } from '../../src/broker/owner/offload/pack-name.ts';
import { rangesOf } from '../../src/core/shard/packs.ts';
import { DEFAULT_POOL } from '../../src/core/placement/pools.ts';
import { SendInputRequestSchema } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { textContent } from '../support/clients/event-text.ts';
import { SimBrokers } from '../support/sim/fakes/sim-brokers.ts';

const MAILBOX = 'type:chat';
const LARGE = 'x'.repeat(2000);
const ATTACH = { attach: [{ attachment: 1, mailbox: MAILBOX, window: 1 }] };
const UNREADABLE = {
  reason: 'unreadable',
  error: expect.stringMatching(/the stored task is damaged: the blob \S+ is missing/),
};

/** Two brokers, and an offloaded task with the id `large`. */
function setUp() {
  const cluster = new SimBrokers(4, { cacheBytes: 1024 });
  cluster.start('b1', 'b2');
  const host = cluster.ownerOf(MAILBOX);
  const owner = host.broker.servedHere(MAILBOX);
  const client = host.connect({ hello: {} });
  const send: typeof client.send = (frame) => {
    client.send(frame);
    cluster.clock.advance(100);
  };
  send({ publish: [{ batch: 1n, tasks: [{ id: 'large', to: MAILBOX, payload: Buffer.from(LARGE) }] }] });
  const slot = [...owner.state.tasks.slots()][0]!;
  const losePacks = (part: 'entry' | 'events'): void => {
    for (const { pack } of rangesOf({ [part]: owner.state.offloadedOf(slot)![part] }))
      cluster.log.blobs.delete(blobOf(owner.shard, pack), () => {});
  };
  return { cluster, broker: host.broker, owner, slot, client, send, losePacks };
}

test('a former owner does not report a pack as damaged that its successor has deleted', () => {
  const { cluster, broker, owner, slot, client, send } = setUp();
  const { blobs } = cluster.log;
  const read = jest.spyOn(blobs, 'read').mockImplementationOnce(() => {});
  const loaded = jest.fn();
  owner.offload.contents.loadBody(slot, loaded);
  broker.cluster.move(owner.shard, broker === cluster.brokers[0]!.broker ? 'b2' : 'b1', () => {});
  cluster.clock.advance(1000);
  send(ATTACH);
  const { lease } = client.deliveries[0]!;
  send({ settle: [{ batch: 2n, settlements: [{ lease, verdict: { case: 'completed', value: {} } }] }] });
  cluster.until(() => blobs.bytes === 0);

  blobs.read(...read.mock.calls[0]!);
  cluster.clock.advance(100);
  expect(loaded.mock.calls).toMatchObject([[{ code: 'unavailable' }, undefined]]);
});

test('a task whose inputs are lost becomes a dead letter, and the next task is delivered', () => {
  const { cluster, broker, owner, slot, client, send, losePacks } = setUp();
  send(ATTACH);
  const verdict = { case: 'released', value: { suspension: { question: textContent('why?') } } } as const;
  send({ settle: [{ batch: 2n, settlements: [{ lease: client.deliveries[0]!.lease, verdict }] }] });
  send({ detach: [{ attachment: 1 }] });
  const input = { mailbox: MAILBOX, taskId: 'large', content: textContent(LARGE) };
  broker.inputs.send(create(SendInputRequestSchema, input), () => {});
  cluster.clock.advance(100);
  losePacks('events');

  send({ publish: [{ batch: 3n, tasks: [{ id: 'next', to: MAILBOX }] }] });
  send(ATTACH);
  expect(owner.state.deadLetters.get(slot)).toMatchObject(UNREADABLE);
  expect(client.deliveries.map(({ task }) => task!.id)).toEqual(['large', 'next']);
});

test('a migration leaves a damaged task behind as a dead letter, and moves the others', () => {
  const { cluster, broker, owner, slot, client, send, losePacks } = setUp();
  losePacks('entry');
  send({ publish: [{ batch: 2n, tasks: [{ id: 'next', to: MAILBOX, payload: Buffer.from(LARGE) }] }] });

  const rules = [{ pool: DEFAULT_POOL, taskTypes: '*', spread: 4 }];
  broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules }, () => {});
  cluster.clock.advance(1000);
  const { state } = owner;
  expect(state.deadLetters.get(slot)).toMatchObject(UNREADABLE);
  // Workers attach only to the partitions.
  send(ATTACH);
  expect(client.deliveries.map(({ task }) => [task!.id, Buffer.from(task!.payload).toString()])).toEqual([
    ['next', LARGE],
  ]);
});
