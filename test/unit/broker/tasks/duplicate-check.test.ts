import { expect, test } from '@jest/globals';
import type { Knowing } from '../../../../src/broker/tasks/duplicate-check.ts';
import { DuplicateCheck } from '../../../../src/broker/tasks/duplicate-check.ts';
import { Router } from '../../../../src/broker/rpc/router.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { taskHash } from '../../../../src/wire/native/task-scan.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ownerOptions } from '../../../support/owner.ts';
import { Neighbourhood } from '../../../support/peers.ts';
import { SleepyLog } from '../../../support/sleepy-log.ts';
import { taskBytes, taskRecord } from '../../../support/tasks.ts';

function two() {
  const clock = new VirtualClock();
  const hood = new Neighbourhood(clock);
  const [here] = ['a', 'b'].map((id) => {
    const peers = hood.add(id);
    const catchUp = { toEnd: (act: (error: undefined) => void) => act(undefined) };
    const owner = (shard: number): Knowing | undefined =>
      peers.owner(shard) && { knows: ([first]) => first === 7, catchUp };
    const shards = { count: 2, owner: (shard: number) => peers.owner(shard) };
    return new DuplicateCheck(new Router({ cluster: peers.cluster, peers, clock, shards }), owner);
  });
  hood.serve(0, 'a');
  hood.serve(1, 'b');
  const answers: (readonly boolean[] | string)[] = [];
  const ask = (shard: number, ...firsts: number[]): void =>
    here!.ask(shard, Uint32Array.from(firsts.flatMap((first) => [first, 0, 0, 0])), (error, known) =>
      answers.push(error ? error.code : known),
    );
  return { clock, hood, ask, answers };
}

test('a local owner is queried without an RPC', () => {
  const { ask, answers, clock, hood } = two();
  ask(0, 7, 8);
  clock.run();
  expect(answers).toEqual([[true, false]]);
  expect(hood.neighbours.get('b')!.heard).toEqual([]);
});

test('the queries of one tick to a remote owner are batched into one RPC', () => {
  const { ask, answers, clock, hood } = two();
  ask(1, 7);
  ask(1, 8, 7);
  ask(1, 9);
  expect(answers).toEqual([]);
  clock.run();
  expect(answers).toEqual([[true], [false, true], [false]]);
  expect(hood.neighbours.get('b')!.heard).toEqual(['KnownTasks']);
});

test('a query fails as unavailable while the shard has no owner', () => {
  const { ask, answers, clock, hood } = two();
  hood.release(1);
  ask(1, 7);
  clock.run();
  expect(answers).toEqual(['unavailable']);
});

test('a task that is in the log is known before its owner has read it', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const late = new SleepyLog(log, clock);
  const owner = new Owner(ownerOptions({ clock, log: late }));
  owner.follow(() => owner.begin(0, () => {}));
  clock.advance(10);
  const peers = new Neighbourhood(clock).add('a');
  const shards = { count: 1, owner: () => owner };
  const tasks = new DuplicateCheck(
    new Router({ cluster: peers.cluster, peers: undefined, clock, shards }),
    () => owner,
  );

  late.asleep = true;
  log.append(
    0,
    { subject: 'tasks', bytes: taskRecord(0, taskBytes({ id: 'said', to: 'ann' })), id: '' },
    () => {},
  );
  clock.advance(10);
  const hashes = new Uint32Array(8);
  taskHash(owner.idKey, 'ann', 'said', hashes.subarray(0, 4));
  taskHash(owner.idKey, 'ann', 'unsaid', hashes.subarray(4));
  const answers: unknown[] = [];
  tasks.ask(0, hashes, (_error, known) => answers.push(known));
  clock.advance(10);
  expect(answers).toEqual([]);
  late.readOn();
  expect(answers).toEqual([[true, false]]);
});
