import { expect, test } from '@jest/globals';
import { GOODBYE } from '../../../../../src/core/requeue-cause.ts';
import { AbortedLeases } from '../../../../../src/broker/owner/queues/aborted-leases.ts';
import type { LeaseTable } from '../../../../../src/broker/owner/queues/lease-table.ts';
import { Throttling } from '../../../../../src/broker/owner/queues/throttling.ts';
import { ShardMap } from '../../../../../src/core/placement/shard-map.ts';
import { ShardState } from '../../../../../src/core/shard/state.ts';
import { Throttles } from '../../../../../src/core/throttles.ts';
import { WaitCause } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { SESSION, ThrottledShard } from '../../../../support/fixtures/throttled-shard.ts';

test('a concurrency limit is never exceeded, and a task starts when another ends', () => {
  const shard = new ThrottledShard({ max: 3, perMs: 0 });
  expect(shard.running).toHaveLength(3);
  expect(shard.waitReason()).toMatchObject({ cause: WaitCause.THROTTLE });
  for (let ended = 0; ended < 17; ended++) {
    shard.complete();
    expect(shard.running).toHaveLength(3);
  }
  for (let ended = 0; ended < 3; ended++) shard.complete();
  expect(shard.running).toHaveLength(0);
});

test('the demand counts running tasks whose leases are not in the log yet', () => {
  const shard = new ThrottledShard();
  expect(Math.max(...shard.owner.state.mailboxes.leased)).toBe(0);
  expect(shard.demand()).toBe(20);
});

test('the demand stays within a concurrency limit during a takeover', () => {
  const shard = new ThrottledShard({ max: 3, perMs: 0 });
  shard.clock.advance(100);
  shard.owner.stop();
  expect(shard.demand(shard.takeOver())).toBe(3);
});

test('the demand of a mailbox without workers rises when the period of its rate limit has passed', () => {
  const shard = new ThrottledShard({ max: 2, perMs: 1000 });
  shard.complete();
  shard.complete();
  shard.owner.endSession(SESSION, GOODBYE);
  expect(shard.demand()).toBe(1);
  shard.clock.advance(1001);
  expect(shard.demand()).toBe(2);
});

test('starting the next task does not scan the running ones', () => {
  const shard = new ThrottledShard({ max: 10, perMs: 0 });
  const { leaseTable } = shard.owner.queues;
  let checks = 0;
  const isLeased = leaseTable.isLeased.bind(leaseTable);
  leaseTable.isLeased = (slot) => (checks++, isLeased(slot));
  shard.complete();
  expect(shard.running).toHaveLength(10);
  expect(checks).toBeLessThan(5);
});

test('running tasks count against the limit at the next owner', () => {
  const shard = new ThrottledShard({ max: 3, perMs: 0 });
  shard.clock.advance(100);
  shard.owner.stop();
  shard.begin();
  expect(shard.running).toHaveLength(3);
  shard.complete();
  expect(shard.running).toHaveLength(3);
});

test('unlogged leases count against the limit when their session reconnects after other workers', () => {
  const shard = new ThrottledShard({ max: 3, perMs: 0 });
  const held = shard.running.splice(0);
  shard.owner.stop();
  const owner = shard.begin(shard.worker('000000000000000b', 1));
  expect(shard.running).toHaveLength(1);
  const back = shard.worker();
  expect(owner.reconcile(back.sink, held, 'all')).toHaveLength(1);
  owner.attach('type:ask', back);
  shard.clock.advance(0);
  expect(shard.running).toHaveLength(1);
});

test('a rate limit is never exceeded, however fast tasks end', () => {
  const shard = new ThrottledShard({ max: 5, perMs: 1000 });
  let ended = 0;
  while (shard.running.length > 0) {
    shard.complete();
    ended++;
  }
  expect(ended).toBe(5);
  expect(shard.waitReason()).toMatchObject({
    cause: WaitCause.THROTTLE,
    untilMs: BigInt(Math.floor(shard.clock.now() + 1000)),
  });
  shard.clock.advance(999);
  expect(shard.running).toHaveLength(0);
  shard.clock.advance(1);
  expect(shard.running).toHaveLength(5);
});

test.each([3_600_000, -3_600_000])(
  'the period of a rate limit is unaffected when the clock is set by %i ms',
  (setMs) => {
    const shard = new ThrottledShard({ max: 5, perMs: 1000 });
    while (shard.running.length > 0) shard.complete();
    shard.clock.set(setMs);
    shard.owner.delivery.dispatcher.pollAll();
    shard.clock.advance(999);
    expect(shard.running).toHaveLength(0);
    shard.clock.advance(1);
    expect(shard.running).toHaveLength(5);
  },
);

test('a rate limit survives the deletion of its mailbox, even with thousands of mailboxes', () => {
  const clock = new VirtualClock();
  const state = new ShardState(1);
  const throttles = new Throttles([{ mailboxes: '*', max: 1, perMs: 1000 }]);
  const leaseTable = { forEach() {} } as unknown as LeaseTable;
  const abortedLeases = new AbortedLeases({ clock });
  const throttling = new Throttling({
    shard: 0,
    shardMap: ShardMap.plain(1),
    reportUsage() {},
    isKeyMoving: () => false,
    state,
    leaseTable,
    abortedLeases,
    clock,
    throttles: () => throttles,
    poll() {},
  });
  const begin = (name: string): number => {
    const mailbox = state.mailboxes.acquire(name);
    const gate = throttling.gate(mailbox)!;
    const wait = gate.wait(0);
    if (wait === 0) gate.start(0, 0, true);
    state.mailboxes.release(mailbox);
    return wait;
  };
  for (let agent = 0; agent < 3000; agent++) expect(begin(`agent-${agent}`)).toBe(0);
  expect(begin('agent-0')).toBe(1000);
  clock.advance(1000);
  expect(begin('agent-0')).toBe(0);
});

test('a raised rate limit counts the earlier starts, and a shorter period applies at once', () => {
  const shard = new ThrottledShard({ max: 2, perMs: 60_000 });
  shard.throttle({ max: 3, perMs: 1000 });
  shard.owner.delivery.dispatcher.pollAll();
  shard.clock.advance(0);
  expect(shard.running).toHaveLength(3);
  shard.clock.advance(1000);
  expect(shard.running).toHaveLength(6);
});

test.each(['worker', 'listener'])(
  'a costly task that no %s accepts does not block a throttled mailbox',
  (kind) => {
    const shard = new ThrottledShard({ max: 0, perMs: 0 });
    shard.owner.stop();
    shard.throttle({ max: 100, perMs: 60_000, countsCost: true });
    const owner = shard.begin({
      ...shard.worker(),
      listener: kind === 'listener',
      consumes: kind === 'listener',
      types: new Set(['wanted']),
    });
    shard.publish(
      { id: 'first', type: 'wanted', cost: 60 },
      { id: 'costly', type: 'other', cost: 90 },
      { id: 'fits', type: 'wanted', cost: 40 },
      { id: 'over', type: 'wanted', cost: 1 },
    );
    owner.delivery.dispatcher.pollAll();
    expect(shard.running).toHaveLength(2);
  },
);

test('a hold lasts for its longest delay, and leaves no timer when its owner stops', () => {
  const shard = new ThrottledShard({ max: 1, perMs: 0 });
  const { owner, clock } = shard;
  const mailbox = owner.state.mailboxes.find('type:ask');
  for (const ms of [3_600_000, 100]) owner.queues.throttling.hold(mailbox, ms);
  shard.complete();
  clock.advance(1000);
  expect(shard.running).toHaveLength(0);
  owner.stop();
  clock.advance(60_000);
  expect(clock.pending).toBe(0);
});

test('a paused mailbox resumes when its throttle is removed at run time', () => {
  const shard = new ThrottledShard({ max: 0, perMs: 0 });
  expect(shard.running).toHaveLength(0);
  shard.throttle();
  shard.owner.delivery.dispatcher.pollAll();
  expect(shard.running).toHaveLength(20);
});
