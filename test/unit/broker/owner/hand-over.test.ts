import { expect, test } from '@jest/globals';
import type { Sink } from '../../../../src/broker/owner/queues/consumer.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { OwnerRecordWriter } from '../../../../src/wire/records/owner-record-writer.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ownerOptions } from '../../../support/fixtures/owner.ts';
import { taskBytes, taskRecord } from '../../../support/tasks.ts';

test('an owner does not spin when a task becomes due during a slow hand-over', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const notBeforeMs = clock.now() + 1000;
  const bytes = taskRecord(
    clock.now(),
    taskBytes({ id: 'late', to: 'ann', notBeforeMs }),
    taskBytes({ id: 'waits', to: 'bob' }),
  );
  log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
  clock.advance(100);

  let answers = true;
  const { append } = log;
  log.append = (shard, record, done) => {
    if (answers) append.call(log, shard, record, done);
  };
  const owner = new Owner(ownerOptions({ clock, log, recoveryGraceUntil: () => clock.now() }));
  owner.follow(() => owner.begin(0, () => owner.deliver()));
  clock.advance(100);
  expect(owner.serving).toBe(true);

  answers = false;
  let slot = -1;
  for (const each of owner.state.tasks.slots()) if (fieldsOf(owner.state, each).id === 'waits') slot = each;
  owner.cancel(slot, 'so that there is something to write', () => {});
  owner.handOver(() => {});
  const until = clock.now() + 2000;
  // Throws after 1000 callbacks.
  clock.run(() => clock.now() >= until, 1000);
  expect(owner.serving).toBe(false);
});

test('a task does not expire at a new owner before its holder has had the chance to report its lease', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const deadlineMs = clock.now() + 200;
  const tasks = ['held', 'queued'].map((id) => taskBytes({ id, to: 'ann', deadlineMs }));
  log.append(0, { subject: 'tasks', bytes: taskRecord(clock.now(), ...tasks), id: '' }, () => {});
  const owner = new Owner(ownerOptions({ clock, log }));
  owner.follow(() => owner.begin(0, () => {}));
  clock.advance(300);

  const { order, tag } = owner.state.tasks;
  // A lease from a former owner that crashed before logging it.
  const lease = { shard: 0, order: order[0]!, tag: tag[0]!, delivery: 1, epoch: 0, slot: 0 };
  const sink = { id: '000000000000000a', leaseKept() {} } as unknown as Sink;
  expect(owner.reconcile(sink, [lease], 'all')).toEqual([]);
  owner.deliver();
  clock.advance(100);
  expect(owner.queues.leaseTable.count()).toBe(1);
  expect([...owner.state.deadLetters.keys()]).toEqual([1]);
});

test('a hand-over with a pending prologue completes although another broker has written a stale epoch', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  let stops = 0;
  const lost = (): void => void stops++;
  const owner = new Owner(ownerOptions({ clock, log, lost }));
  owner.follow(() => owner.begin(1, () => owner.deliver()));
  clock.advance(100);
  const late = new OwnerRecordWriter().finishRecord(1, { revision: 0, counter: 9 }, clock.now(), true);
  log.append(0, { subject: 'owner', bytes: late, id: '' }, () => {});
  clock.advance(100);
  owner.log.logWriter.prologue(
    (record) => record.forwarded(0, 0),
    () => {},
  );
  owner.handOver(lost);
  clock.advance(1000);
  expect(stops).toBe(1);
});

test('a shard is not served if the last record of its truncated log is from a later version', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const later = taskRecord(clock.now(), taskBytes({ id: 'later', to: 'ann' }));
  later[1] = 0xff;
  for (const bytes of [taskRecord(clock.now()), later])
    log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
  clock.advance(100);
  log.truncate(0, 2);
  const errors: string[] = [];
  const owner = new Owner(ownerOptions({ clock, log, lost: ({ code }) => errors.push(code) }));
  owner.follow(() => owner.begin(0, () => errors.push('served')));
  clock.advance(100);
  expect(errors).toEqual(['precondition']);
});
