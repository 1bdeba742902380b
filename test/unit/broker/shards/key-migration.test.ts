import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import { TaskImporter } from '../../../../src/broker/ingress/task-importer.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { DEFAULT_POOL } from '../../../../src/core/placement/pools.ts';
import { Flag } from '../../../../src/core/shard/task-table.ts';
import { ImportedTaskSchema } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { BusyPolicy } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { encodeExtensions } from '../../../../src/wire/records/task-snapshot.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';
import { taskBytes } from '../../../support/tasks.ts';

const MAILBOX = 'type:chat';
const SPREAD = [{ pool: DEFAULT_POOL, taskTypes: 'chat', spread: 4 }];

function start() {
  const cluster = new SimBrokers(4, { taskBytes: 400_000 });
  const node = cluster.start('b1')[0]!;
  const { broker } = node;
  const owner = broker.servedHere(MAILBOX);
  const held = () => [...owner.state.tasks.slots()].map((slot) => fieldsOf(owner.state, slot).id).sort();
  return { cluster, broker, owner, held, client: node.connect({ hello: {} }) };
}

test('after the rules are reverted, a task that has stayed waits for the earlier one that has left', () => {
  const { cluster, broker, owner, held, client } = start();
  // So large that each migrates in a step of its own.
  const common = { to: MAILBOX, serialKey: 'talk', payload: Buffer.alloc(300_000) };
  client.send({ publish: [{ batch: 1n, tasks: ['first', 'second'].map((id) => ({ id, ...common })) }] });
  cluster.until(() => held().length === 2);
  broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules: SPREAD }, () => {});
  cluster.until(() => held().length === 1);
  owner.tasks.migrator.close();
  cluster.clock.advance(100);
  expect(held()).toEqual(['second']);

  client.send({ attach: [{ attachment: 1, mailbox: MAILBOX, window: 8 }] });
  broker.cluster.place({ version: 1, defaultPool: DEFAULT_POOL, rules: [] }, () => {});
  cluster.clock.advance(3000);
  expect(client.deliveries.map(({ task }) => task!.id)).toEqual(['first']);
});

test.each([
  ['cancels a migrated task that was accepted before', -1000, ['replacing']],
  ['spares a migrated task that was accepted after', 1000, ['migrated', 'replacing']],
])('a busy policy %s its own task', (_, laterMs, left) => {
  const { cluster, broker, held, client } = start();
  const migrated = create(ImportedTaskSchema, {
    mailbox: MAILBOX,
    content: { case: 'task', value: taskBytes({ id: 'migrated', to: MAILBOX, serialKey: 'talk' }) },
    acceptedAtMs: BigInt(Math.floor(cluster.clock.now() + laterMs)),
    extensions: encodeExtensions({ serialFlags: Flag.migrated }),
  });
  const importer = new TaskImporter(broker.log.generation, broker.shardMap);
  broker.ingress.import(importer.convert(migrated), 0, new BatchAck(1, () => {}));
  const replacing = { id: 'replacing', to: MAILBOX, serialKey: 'talk', ifBusy: BusyPolicy.REPLACE };
  client.send({ publish: [{ batch: 1n, tasks: [replacing] }] });
  cluster.clock.advance(100);
  expect(held()).toEqual(left);
});

test('the chosen id of a task that runs for long in its former shard stays in use through further changes', () => {
  const { cluster, broker, client } = start();
  const ids = ['a', 'b', 'c', 'd', 'e', 'f'];
  const tasks = ids.map((id) => ({ id, to: MAILBOX }));
  const publish = (batch: bigint) => client.send({ publish: [{ batch, tasks, chosenIds: [...ids.keys()] }] });
  const pass = (minutes: number): void => {
    for (let ms = 0; ms < minutes * 60_000; ms += 4000) {
      client.send({});
      cluster.clock.advance(4000);
    }
  };
  client.send({ attach: [{ attachment: 1, mailbox: MAILBOX, window: 20 }] });
  publish(1n);
  cluster.until(() => client.deliveries.length === ids.length);
  broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules: SPREAD }, () => {});
  pass(15);
  const recent = broker.owners.flatMap(({ state }) => state.dedup.recentChosen(cluster.clock.now()));
  expect(recent).toHaveLength(ids.length);
  broker.cluster.place(
    { version: 1, defaultPool: DEFAULT_POOL, rules: [{ ...SPREAD[0]!, spread: 3 }] },
    () => {},
  );
  cluster.until(() => broker.shardMap.layout.rules.version === 2);
  publish(2n);
  pass(0.1);
  expect(client.deliveries).toHaveLength(ids.length);
});
