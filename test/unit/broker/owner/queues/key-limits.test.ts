import { expect, test } from '@jest/globals';
import { fieldsOf, keysOf } from '../../../../../src/broker/owner/base/task-fields.ts';
import { parseLimit } from '../../../../../src/config/throttle.ts';
import { WaitCause } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { ThrottledShard } from '../../../../support/fixtures/throttled-shard.ts';
import { SeededRandom } from '../../../../support/random.ts';

const shardWith = (...limits: string[]) => new ThrottledShard(...limits.map((text) => parseLimit(text)!));
const tasksOf = (fairnessKey: string, count: number, options = {}) =>
  Array.from({ length: count }, (_, index) => ({ id: `${fairnessKey}${index}`, fairnessKey, ...options }));
const slotsOf = ({ running, owner }: ThrottledShard) =>
  running.map((lease) => owner.queues.leaseTable.slotOfLive(lease));

function runningByKey(shard: ThrottledShard) {
  const counts = {};
  for (const slot of slotsOf(shard)) {
    const { fairnessKey } = keysOf(shard.owner.state, slot);
    counts[fairnessKey] = (counts[fairnessKey] ?? 0) + 1;
  }
  return counts;
}

test('each key has the limit times its weight, and the tasks without a key count as one key', () => {
  const shard = shardWith('2 per key');
  shard.publish(...tasksOf('a', 9), ...tasksOf('b', 1), ...tasksOf('c', 9, { fairnessWeight: 3 }));
  expect(runningByKey(shard)).toEqual({ '': 2, a: 2, b: 1, c: 6 });
  expect(shard.waitReason()).toMatchObject({ cause: WaitCause.THROTTLE, throttledKey: '' });
  expect(shard.demand()).toBe(11);
});

test('running tasks count after a takeover, and against a limit that is set later', () => {
  const shard = shardWith('3 per key');
  shard.clock.advance(100);
  shard.begin();
  expect(shard.running).toHaveLength(3);
  for (const [limit, running] of [
    ['4', 4],
    ['5 per key', 5],
    ['6 per key', 6],
    [undefined, 20],
  ] as const) {
    shard.throttle(...(limit ? [parseLimit(limit)!] : []));
    shard.owner.delivery.dispatcher.pollAll();
    shard.clock.advance(10);
    expect(shard.running).toHaveLength(running);
  }
});

test('a key is forgotten when nothing of it counts', () => {
  const shard = shardWith('30/1s per key');
  shard.publish(...tasksOf('a', 1));
  while (shard.running.length > 0) shard.complete();
  const keysAfter = (ms: number) => {
    shard.clock.advance(ms);
    shard.owner.housekeep();
    return shard.owner.queues.throttling.existingGate('type:ask')!.keys.size;
  };
  expect([keysAfter(500), keysAfter(500)]).toEqual([2, 0]);
});

test('of thousands of keys, the idle ones are forgotten', () => {
  const shard = shardWith('1/1h per key');
  const publishKeys = (prefix: string) => {
    shard.publish(...Array.from({ length: 3000 }, (_, index) => tasksOf(`${prefix}${index}-`, 1)).flat());
    while (shard.running.length > 0) shard.complete();
  };
  const keysAfterHousekeeping = () => {
    for (let round = 0; round < 10; round++) shard.owner.housekeep();
    return shard.owner.queues.throttling.existingGate('type:ask')!.keys.size;
  };
  publishKeys('early');
  shard.clock.advance(1_800_000);
  publishKeys('late');
  expect(keysAfterHousekeeping()).toBe(6001);
  shard.clock.advance(1_801_000);
  expect(keysAfterHousekeeping()).toBe(3001);
});

test.each([1, 2, 3, 4, 5, 6])(
  'no key exceeds its limits, and no task waits while its key has room (seed %i)',
  (seed) => {
    const random = new SeededRandom(seed);
    const [slots, starts, tokens] = [1 + random.below(3), 2 + random.below(5), 50 + random.below(100)];
    const shard = shardWith(`${slots} per key`, `${starts}/1s per key`, `${tokens} cost/2s per key`);
    const costs = new Map(['', 'a', 'b', 'c'].map((key) => [key, key === '' ? 0 : 1 + random.below(50)]));
    const queued = new Map<string, string>(Array.from({ length: 20 }, (_, index) => [`${index}`, '']));
    const started: { key: string; from: number; to: number }[] = [];
    let checkedAt = shard.clock.now();
    // A start was between two checks, so the oracle knows the starts that surely count, and those that may.
    const check = () => {
      const now = shard.clock.now();
      for (const slot of slotsOf(shard)) {
        const { id } = fieldsOf(shard.owner.state, slot);
        if (queued.has(id)) started.push({ key: queued.get(id)!, from: checkedAt, to: now });
        queued.delete(id);
      }
      checkedAt = now;
      for (const [key, cost] of costs) {
        const running = runningByKey(shard)[key] ?? 0;
        const within = (ms: number, end: 'from' | 'to') =>
          started.filter((start) => start.key === key && start[end] > now - ms).length;
        expect(running).toBeLessThanOrEqual(slots);
        expect(within(990, 'from')).toBeLessThanOrEqual(starts);
        expect(within(1990, 'from') * cost).toBeLessThanOrEqual(tokens);
        const isFull =
          running === slots || within(1010, 'to') >= starts || (within(2010, 'to') + 1) * cost > tokens;
        if (!isFull) expect([...queued.values()]).not.toContain(key);
      }
    };
    check();
    for (let round = 0; round < 200 || queued.size > 0; round++) {
      if (round < 200 && random.chance(0.3)) {
        const fairnessKey = 'abc'[random.below(3)]!;
        const [id, type, priority] = [`t${round}`, `type${random.below(2)}`, random.below(4)];
        queued.set(id, fairnessKey);
        shard.publish({ id, fairnessKey, type, priority, cost: costs.get(fairnessKey)! });
      } else if (shard.running.length > 0 && random.chance(0.6))
        shard.complete(random.below(shard.running.length));
      else shard.clock.advance(random.below(200));
      shard.owner.housekeep();
      shard.clock.advance(0);
      check();
    }
    const { ready } = shard.owner.queues;
    expect([ready.count(0), ready.blockedCount(0)]).toEqual([0, 0]);
  },
);
