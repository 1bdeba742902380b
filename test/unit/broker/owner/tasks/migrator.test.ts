import { describe, expect, jest, test } from '@jest/globals';
import type { Sink } from '../../../../../src/broker/owner/queues/consumer.ts';
import type { PlacementRule } from '../../../../../src/core/placement/rules.ts';
import { Kind } from '../../../../../src/core/shard/task-table.ts';
import { HubError } from '../../../../../src/std/errors.ts';
import { CancelOutcome } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';

import fc from '../../../../support/fast-check.ts';
import type { Found } from '../../../../support/fixtures/pools-fixture.ts';
import { POOLS, SHARDS, PoolsFixture } from '../../../../support/fixtures/pools-fixture.ts';

const SESSION = '0123456789abcdef';

const RULES: readonly (readonly PlacementRule[])[] = [
  [],
  [{ pool: 'other', agents: 'planner' }],
  [{ pool: 'other', agents: '*' }],
  [{ pool: 'other', taskTypes: 'ocr', spread: 3 }],
  [{ pool: 'default', taskTypes: 'ocr', spread: 2 }],
];

/** Attaches a session of ann, which takes no deliveries, to its reply queue in a shard. */
function attachReplyQueue({ owners }: PoolsFixture, shard: number) {
  return owners[shard]!.attach(`reply:ann#${SESSION}`, {
    sink: { id: SESSION, ready: () => false } as unknown as Sink,
    number: 1,
    listener: false,
    types: new Set(),
    taskIds: new Set(),
    agent: 'ann',
    window: 1,
    maxWindow: 1,
    attachedAt: 0,
  });
}

describe('migration', () => {
  test('tasks migrate with their order, deadlines and dead letters, and are deduplicated in both shards', () => {
    const pools = new PoolsFixture();
    const ids = Array.from({ length: 50 }, (_, index) => `t${index}`);
    pools.publish(...ids.map((id) => ({ to: 'planner', id })));
    pools.publish({ to: 'planner', id: 'urgent', deadlineMs: 60_000 + pools.clock.now() });
    pools.deadLetter('t7');
    pools.applyRules([{ pool: 'other', agents: 'planner' }], true);
    pools.settle();
    const moved = pools.tasks;
    expect(new Set(moved.map(({ shard }) => shard)).size).toBe(1);
    expect(moved[0]!.shard).toBeGreaterThanOrEqual(2);
    expect(moved.filter(({ dead }) => !dead).map(({ id }) => id)).toEqual([
      ...ids.filter((id) => id !== 't7'),
      'urgent',
    ]);
    expect(moved.filter(({ dead }) => dead)).toMatchObject([{ id: 't7', mailbox: 'dead:planner' }]);
    // A gateway with the old rules still publishes to the old shard.
    pools.gatewayMap.change({ pools: POOLS, rules: { version: 0, defaultPool: 'default', rules: [] } });
    pools.publish(...ids.map((id) => ({ to: 'planner', id })));
    pools.settle();
    pools.applyRules([{ pool: 'other', agents: 'planner' }], true);
    pools.publish(...ids.map((id) => ({ to: 'planner', id })));
    pools.settle();
    expect(pools.tasks).toHaveLength(51);
    pools.clock.advance(60_000);
    expect(pools.tasks.find(({ id }) => id === 'urgent')).toMatchObject({ dead: true });
  });

  test('kept results migrate too, so that their tasks do not run again', () => {
    const pools = new PoolsFixture();
    const task = { to: 'type:ocr', id: 'a', requester: 'eve', keepResult: true };
    const kept = (): Found[] => pools.tasks.filter(({ mailbox }) => mailbox !== 'reply:eve');
    pools.publish(task);
    pools.complete('a');
    expect(kept()).toMatchObject([{ id: 'a', mailbox: 'dead:reply:type:ocr', dead: true }]);
    for (const rules of [RULES[3]!, RULES[4]!, RULES[0]!]) {
      pools.applyRules(rules, true);
      pools.settle();
      pools.publish(task);
      pools.settle();
      const [{ mailbox, shard } = { mailbox: '', shard: -1 }, ...others] = kept();
      expect(others).toEqual([]);
      expect(pools.ownerMap.shardOf(mailbox)).toBe(shard);
    }
  });

  test('a task can be cancelled at any step of its migration', () => {
    const rules = [{ pool: 'other', taskTypes: 'ocr', spread: 3 }];
    for (let steps = 0; steps < 50; steps++) {
      const pools = new PoolsFixture();
      pools.publish({ to: 'type:ocr', id: 'a' });
      pools.applyRules(rules, true);
      let left = steps;
      pools.clock.run(() => left-- === 0);
      expect([steps, pools.cancel('type:ocr', 'a')]).toEqual([steps, CancelOutcome.CANCELLED]);
      pools.settle();
      expect(pools.tasks).toEqual([]);
    }
  });

  test('an abandoned result does not wait behind tasks whose new shard refuses them', () => {
    const pools = new PoolsFixture();
    const { ingress, clock, ownerMap } = pools;
    const owner = pools.owners[ownerMap.shardOf('planner')]!;
    const clerk = ['a', 'b'].find((name) => ownerMap.shardOf(name) === owner.shard)!;
    const forward = ingress.forward.bind(ingress);
    const forwarding = jest.spyOn(ingress, 'forward').mockImplementation((shard, source, messages, done) => {
      if (shard < 2) forward(shard, source, messages, done);
      else clock.soon(() => done(new HubError('unavailable', 'the shard has no leader')));
    });
    for (let batch = 0; batch < 5; batch++)
      pools.publish(
        ...Array.from({ length: 920 }, (_, index) => ({ to: 'planner', id: `${batch}-${index}` })),
      );
    pools.applyRules([{ pool: 'other', agents: 'planner' }], true);
    clock.advance(200);
    const session = attachReplyQueue(pools, owner.shard);
    pools.origin = SESSION;
    pools.publish({ to: clerk, id: 'asked', requester: 'ann' });
    pools.complete('asked');
    clock.advance(20);
    const results = () =>
      pools.owners.flatMap(({ shard, state }) =>
        [...state.tasks.slots()]
          .filter((slot) => state.tasks.kind[slot] === Kind.result)
          .map((slot) => ({ shard, isDirect: state.isDirect(slot) })),
      );
    expect(results()).toEqual([{ shard: owner.shard, isDirect: true }]);
    owner.detach(session);
    clock.advance(100);
    expect(results()).toEqual([{ shard: ownerMap.shardOf('reply:ann'), isDirect: false }]);
    expect(owner.state.mailboxes.queued[owner.state.mailboxes.find('planner')]).toBe(100);
    forwarding.mockRestore();
    pools.settle();
    expect(pools.owners[ownerMap.shardOf('planner')]!.state.tasks.count).toBe(4600);
  });

  test('a reply queue counts against the limits of its new home shard after the rules change', () => {
    const pools = new PoolsFixture();
    for (let shard = 0; shard < SHARDS; shard++) attachReplyQueue(pools, shard);
    const countingShards = () =>
      pools.owners.flatMap(({ shard, state }) => (state.mailboxes.countedSize > 0 ? [shard] : []));
    const former = pools.ownerMap.shardOf('reply:ann');
    expect(countingShards()).toEqual([former]);
    pools.applyRules([{ pool: 'other', agents: 'ann' }], true);
    for (const owner of pools.owners) owner.housekeep();
    expect(countingShards()).toEqual([pools.ownerMap.shardOf('reply:ann')]);
    expect(countingShards()).not.toEqual([former]);
  });

  test('reconsidering a very large number of migrated tasks does not overflow the stack', () => {
    const pools = new PoolsFixture();
    pools.publish({ to: 'planner', id: 'a' });
    const { migrator } = pools.owners.find(({ state }) => state.tasks.count === 1)!.tasks;
    for (let times = 0; times < 200_000; times++) migrator.movedHere(0);
    expect(() => migrator.reconsider()).not.toThrow();
  });

  test('every task ends up once in the right shard, under random publishes, expiries, rule changes and restarts', () => {
    const step = fc.oneof(
      { weight: 4, arbitrary: fc.record({ publish: fc.constantFrom('planner', 'coder', 'type:ocr') }) },
      { weight: 1, arbitrary: fc.record({ kill: fc.nat(20) }) },
      { weight: 2, arbitrary: fc.record({ rules: fc.nat(RULES.length - 1), edgeFirst: fc.boolean() }) },
      { weight: 1, arbitrary: fc.record({ restart: fc.nat(SHARDS - 1) }) },
      { weight: 1, arbitrary: fc.record({ advance: fc.nat(30) }) },
    );
    fc.assert(
      fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
        const pools = new PoolsFixture();
        const published: string[] = [];
        const publish = (to: string): void => {
          const id = `t${published.length}`;
          published.push(id);
          pools.publish({ to, id }, { to, id });
        };
        for (const one of steps) {
          if ('publish' in one) publish(one.publish);
          else if ('kill' in one) pools.deadLetter(`t${one.kill}`);
          else if ('rules' in one)
            pools.applyRules(RULES[one.rules]!, one.edgeFirst, () => publish('type:ocr'));
          else if ('restart' in one) pools.start(one.restart);
          else pools.clock.advance(one.advance);
        }
        pools.settle();
        const found = pools.tasks;
        expect(found.map(({ id }) => id).sort()).toEqual([...published].sort());
        for (const { mailbox, shard } of found) {
          expect(pools.ownerMap.shardOf(mailbox)).toBe(shard);
          const source = mailbox.replace('dead:', '').replace(/~\d$/, '');
          const partitions = pools.ownerMap.partitions(source);
          expect(partitions.concat(partitions.map((name) => `dead:${name}`))).toContain(mailbox);
        }
        for (const { state } of pools.owners) expect(state.outbox.size).toBe(0);
      }),
      { numRuns: 60 },
    );
  });
});
