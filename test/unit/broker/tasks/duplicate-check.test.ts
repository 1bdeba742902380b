import { expect, test } from '@jest/globals';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { Router } from '../../../../src/broker/rpc/router.ts';
import { DuplicateCheck } from '../../../../src/broker/tasks/duplicate-check.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { taskHash } from '../../../../src/wire/native/tasks/task-scan.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ownerOptions } from '../../../support/fixtures/owner.ts';
import { FakeCluster } from '../../../support/fixtures/peers.ts';
import { SuspendableLog } from '../../../support/fixtures/suspendable-log.ts';
import { taskBytes, taskRecord } from '../../../support/tasks.ts';

function twoBrokers() {
  const clock = new VirtualClock();
  const network = new FakeCluster(clock);
  const [here] = ['a', 'b'].map((id) => {
    const peers = network.add(id);
    const readBarrier = { waitForEnd: (act: (error: undefined) => void) => act(undefined) };
    const owners = [0, 1].map((shard) => ({
      shard,
      isKnown: ([first]: Uint32Array) => first === 7,
      log: { readBarrier },
    }));
    const shards = { count: 2, owner: (shard: number) => peers.owner(shard) && owners[shard] };
    return new DuplicateCheck(new Router({ cluster: peers.cluster, peers, clock, shards }));
  });
  network.serve(0, 'a');
  network.serve(1, 'b');
  const results: (readonly boolean[] | string)[] = [];
  const check = (shard: number, ...firsts: number[]): void =>
    here!.check(shard, Uint32Array.from(firsts.flatMap((first) => [first, 0, 0, 0])), (error, known) =>
      results.push(error ? error.code : known),
    );
  return { clock, hood: network, ask: check, answers: results };
}

test('a local owner is queried without an RPC', () => {
  const { ask: check, answers: results, clock, hood: network } = twoBrokers();
  check(0, 7, 8);
  clock.run();
  expect(results).toEqual([[true, false]]);
  expect(network.neighbours.get('b')!.calls).toEqual([]);
});

test('the queries of one tick to a remote owner are batched into one RPC', () => {
  const { ask: check, answers: results, clock, hood: network } = twoBrokers();
  check(1, 7);
  check(1, 8, 7);
  check(1, 9);
  expect(results).toEqual([]);
  clock.run();
  expect(results).toEqual([[true], [false, true], [false]]);
  expect(network.neighbours.get('b')!.calls).toEqual(['KnownTasks']);
});

test('a query fails as unavailable while the shard has no owner', () => {
  const { ask: check, answers: results, clock, hood: network } = twoBrokers();
  network.release(1);
  check(1, 7);
  clock.run();
  expect(results).toEqual(['unavailable']);
});

test('a task that is in the log is known before its owner has read it', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const late = new SuspendableLog(log, clock);
  const owner = new Owner(ownerOptions({ clock, log: late }));
  owner.follow(() => owner.begin(0, () => {}));
  clock.advance(10);
  const peers = new FakeCluster(clock).add('a');
  const shards = { count: 1, owner: () => owner };
  const tasks = new DuplicateCheck(new Router({ cluster: peers.cluster, peers: undefined, clock, shards }));

  late.asleep = true;
  log.append(
    0,
    { subject: 'tasks', bytes: taskRecord(0, taskBytes({ id: 'said', to: 'ann' })), id: '' },
    () => {},
  );
  clock.advance(10);
  const hashes = new Uint32Array(8);
  taskHash(owner.log.idKey, 'ann', 'said', hashes.subarray(0, 4));
  taskHash(owner.log.idKey, 'ann', 'unsaid', hashes.subarray(4));
  const results: unknown[] = [];
  tasks.check(0, hashes, (_error, known) => results.push(known));
  clock.advance(10);
  expect(results).toEqual([]);
  late.readOn();
  expect(results).toEqual([[true, false]]);
});
