/** The ledger that a root leaves behind for the sub-tasks that outlive it. */
import { expect, test } from '@jest/globals';
import { BulkOperations } from '../../../src/broker/admin/bulk-operations.ts';
import { RetentionSweeper } from '../../../src/broker/owner/tasks/retention.ts';
import { exportTask } from '../../../src/broker/queries/backup/task-export.ts';
import { findInPartitions } from '../../../src/broker/tasks/views.ts';
import { DEFAULT_POOL } from '../../../src/core/placement/pools.ts';
import { Outcome } from '../../../src/core/shard/state.ts';
import type { ImportedTask } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import type { SimBrokersOptions } from '../../support/sim/fakes/sim-brokers.ts';
import { SimBrokers } from '../../support/sim/fakes/sim-brokers.ts';

const ROOT = { mailbox: 'type:shop', id: 'root' };
const MAIL = { mailbox: 'mail', id: 'mail' };

function setUp(options?: SimBrokersOptions) {
  const world = new SimBrokers(4, options);
  const { clock } = world;
  const [gateway] = world.start('a');
  const { broker } = gateway;
  const client = gateway.connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: ROOT.mailbox, window: 1 }],
  });
  let batch = 0n;
  const publish = (task) => {
    client.send({ publish: [{ batch: ++batch, tasks: [task] }] });
    clock.advance(100);
    return client.received.flatMap(({ publishAck }) => publishAck).at(-1).refused[0];
  };
  const succeed = () => {
    const { lease } = client.deliveries.at(-1);
    client.send({ settle: [{ batch: ++batch, settlements: [{ lease }] }] });
    clock.advance(100);
  };
  return {
    world,
    gateway,
    publish,
    succeed,
    find: ({ mailbox, id }) => findInPartitions(broker.owners, mailbox, id),
    /** Runs a root that publishes {@link MAIL}. */
    runRoot(fields = {}): void {
      publish({ id: ROOT.id, to: ROOT.mailbox, budget: 10n, ...fields });
      publish({ id: MAIL.id, to: MAIL.mailbox, cost: 4, parent: ROOT });
      succeed();
    },
    addBelowMail: (cost: number) => publish({ id: `costs-${cost}`, to: 'tool', cost, parent: MAIL }),
  };
}

test('below feature level 7, the success of a parent cancels its sub-tasks, and says why', () => {
  const { gateway, runRoot, find } = setUp({ level: 6 });
  runRoot();
  expect([find(ROOT), find(MAIL)]).toMatchObject([
    { outcome: Outcome.succeeded },
    { outcome: Outcome.cancelled },
  ]);
  expect(find(ROOT)).not.toHaveProperty('ledger');
  expect(gateway.logged).toMatchObject([{ message: expect.stringContaining('feature level 7') }]);
});

test.each([{}, { serialKey: 'ann' }])('the ledger follows the placement rules (%j)', (fields) => {
  const { world, gateway, runRoot, find, addBelowMail } = setUp();
  const { broker } = gateway;
  runRoot(fields);
  const shards = new Set([find(ROOT).owner.shard]);
  for (const spread of [2, 3, 4]) {
    const { version } = broker.shardMap.layout.rules;
    const rules = [{ pool: DEFAULT_POOL, taskTypes: 'shop', spread }];
    broker.cluster.place({ version, defaultPool: DEFAULT_POOL, rules }, () => {});
    world.clock.advance(3000);
    shards.add(find(ROOT).owner.shard);
    expect(addBelowMail(5 + spread)).toMatchObject({ limit: 'task.budget' });
  }
  expect(shards.size).toBeGreaterThan(1);
  expect(addBelowMail(6)).toBeUndefined();
});

test.each([7, 6])('a backup has the ledger, which needs feature level 7 (level %d)', async (level) => {
  const source = setUp();
  source.runRoot();
  const tasks: ImportedTask[] = [];
  for (const owner of source.gateway.broker.owners)
    for (const slot of owner.state.tasks.slots())
      exportTask(owner, slot, { generation: 'g', now: 1 }, (_error, task) => tasks.push(task));
  const { world, gateway, addBelowMail } = setUp({ level });
  const importing = new BulkOperations(gateway.broker, world.clock).import({ tasks });
  world.clock.advance(100);
  const { refused } = await importing;
  expect(refused.map(({ message }) => message)).toEqual(
    level === 7 ? [] : [expect.stringContaining('needs feature level 7')],
  );
  if (level === 6) return;
  expect([addBelowMail(7), addBelowMail(6)]).toMatchObject([{ limit: 'task.budget' }, undefined]);
});

test.each([
  ['stays while a survivor is unfinished', false],
  ['is deleted if the id of its survivor has belonged to another task', true],
])('an old ledger %s', (_, isTaken) => {
  const { world, gateway, publish, runRoot, find } = setUp();
  const { broker } = gateway;
  if (isTaken) publish({ id: MAIL.id, to: MAIL.mailbox });
  runRoot();
  const retention = { taskMs: 1e9, resultMs: 0, deadLetterMs: 0, resultsPerMailbox: 0 };
  const sweeper = new RetentionSweeper(find(ROOT).owner, world.clock, retention, {
    areResultsNeeded: (...args) => broker['neededResults'].check(...args),
    isAnyUnfinished: (...args) => broker['survivorCheck'].check(...args),
    nearLimit: () => undefined,
  });
  for (let sweep = 0; sweep < 3; sweep++) {
    sweeper.sweep();
    world.clock.advance(100);
  }
  expect(find(ROOT)).toMatchObject({ outcome: Outcome.succeeded });
  expect('ledger' in find(ROOT)).toBe(!isTaken);
});

test('survivors keep using the allowance of a full mailbox', () => {
  const { publish, succeed } = setUp({ mailboxDepth: 2 });
  let accepted = 0;
  for (let at = 0; at < 150; at++) {
    const parent = { ...ROOT, id: `root-${at}` };
    publish({ id: parent.id, to: parent.mailbox });
    if (!publish({ id: `mail-${at}`, to: MAIL.mailbox, parent })) accepted++;
    succeed();
  }
  expect(accepted).toBe(2 + 128);
});
