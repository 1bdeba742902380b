import { expect, test } from '@jest/globals';
import type { Sink } from '../../../../../src/broker/owner/queues/consumer.ts';
import { Owner } from '../../../../../src/broker/owner/owner.ts';
import { MemoryLog } from '../../../../../src/log/memory.ts';
import type { HubError } from '../../../../../src/std/errors.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { ownerOptions } from '../../../../support/fixtures/owner.ts';
import { SeededRandom } from '../../../../support/random.ts';
import { SuspendableLog } from '../../../../support/fixtures/suspendable-log.ts';
import { taskBytes, taskRecord } from '../../../../support/tasks.ts';

/** Longer than the failure detector's timeout. */
const LONG_MS = 5000;

const clock = new VirtualClock();
const random = new SeededRandom(1);

/** An owner, its deliveries, and the error that stopped it. */
class OwnerFixture {
  readonly log: SuspendableLog;
  readonly owner: Owner;
  readonly cluster = { isStandalone: false, isCutOff: false };
  readonly delivered: string[] = [];
  error: HubError | undefined;

  constructor(log: MemoryLog) {
    this.log = new SuspendableLog(log, clock);
    this.owner = new Owner(
      ownerOptions({
        clock,
        log: this.log,
        random,
        cluster: this.cluster,
        lost: (error) => (this.error = error),
      }),
    );
    this.owner.follow(() => this.owner.begin(0, () => this.owner.deliver()));
    clock.advance(10);
  }

  attach(session: string): void {
    const deliver: Sink['deliver'] = ({ bytes, start, end }) =>
      this.delivered.push(/task-\d/.exec(Buffer.from(bytes.subarray(start, end)).toString())?.[0] ?? '?');
    const sink = {
      id: session,
      incarnation: 1,
      client: '',
      ready: () => true,
      leaseKept() {},
      leaseEnded() {},
      abort() {},
      sendProgress() {},
    };
    this.owner.attach('ann', {
      ...{ number: 1, listener: false, types: new Set<string>(), taskIds: new Set<string>(), agent: '' },
      ...{ sink: { ...sink, deliver }, window: 5, maxWindow: 5, attachedAt: clock.now() },
    });
  }
}

function publish(log: MemoryLog, id: string): void {
  const bytes = taskRecord(clock.now(), taskBytes({ id, to: 'ann', payload: id }));
  log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
  clock.advance(10);
}

test.each([
  ['', 0],
  [', even if its clock was set back', -3_600_000],
])('an owner that was suspended during a takeover delivers nothing from its stale state%s', (_, setMs) => {
  const log = new MemoryLog({ clock, shards: 1 });
  const former = new OwnerFixture(log);
  publish(log, 'task-1');
  former.log.asleep = true;
  clock.advance(LONG_MS);
  const next = new OwnerFixture(log);
  next.attach('000000000000000b');
  expect(next.delivered).toEqual(['task-1']);

  clock.set(setMs);
  // The former owner resumes, and gets a worker before it reads the new epoch from the log.
  former.attach('000000000000000a');
  former.attach('000000000000000c');
  clock.advance(100);
  former.log.readOn();
  clock.advance(100);
  expect(former.delivered).toEqual([]);
  expect(former.error).toMatchObject({ code: 'aborted' });
});

test('an idle owner that was not replaced delivers once the log has confirmed it', () => {
  const log = new MemoryLog({ clock, shards: 1 });
  const fixture = new OwnerFixture(log);
  publish(log, 'task-1');
  clock.advance(LONG_MS);
  const before = fixture.log.appended.length;
  fixture.attach('000000000000000a');
  expect(fixture.delivered).toEqual([]);
  clock.advance(10);
  expect(fixture.delivered).toEqual(['task-1']);
  expect(fixture.log.appended.length).toBe(before + 1);
  expect(fixture.error).toBeUndefined();
});

test('an idle owner without a cluster delivers without a confirmation', () => {
  const log = new MemoryLog({ clock, shards: 1 });
  const fixture = new OwnerFixture(log);
  fixture.cluster.isStandalone = true;
  fixture.attach('000000000000000a');
  clock.advance(100 * LONG_MS);
  const before = fixture.log.appended.length;
  publish(log, 'task-1');
  expect(fixture.delivered).toEqual(['task-1']);
  expect(fixture.log.appended.length).toBe(before);
});

test('an owner with nothing to deliver appends no confirmation', () => {
  const log = new MemoryLog({ clock, shards: 1 });
  const fixture = new OwnerFixture(log);
  clock.advance(LONG_MS);
  const before = fixture.log.appended.length;
  fixture.attach('000000000000000a');
  clock.advance(LONG_MS);
  fixture.owner.delivery.dispatcher.pollAll();
  clock.advance(LONG_MS);
  expect(fixture.log.appended.length).toBe(before);
});

test.each([
  ['always takes 1.2 s', [1200, 1200], false, ['task-1']],
  ['always takes 8 s', [8000, 8000], false, ['task-1']],
  ['has taken 20 s once, and then stops answering', [20_000], false, []],
  ['always takes 1.2 s, while the broker is cut off', [1200, 1200, 1200, 1200], true, []],
])('an idle owner whose log %s delivers what it can rely on', (_, commitsMs, isCutOff, delivered) => {
  const log = new MemoryLog({ clock, shards: 1 });
  const fixture = new OwnerFixture(log);
  fixture.cluster.isCutOff = isCutOff;
  publish(log, 'task-1');
  clock.advance(LONG_MS);
  const append = fixture.log.append.bind(fixture.log);
  const left = [...commitsMs];
  fixture.log.append = (shard, record, done) => {
    const ms = left.shift();
    if (ms !== undefined) append(shard, record, (...outcome) => clock.after(ms, () => done(...outcome)));
  };
  fixture.attach('000000000000000a');
  clock.advance(60_000);
  expect(fixture.delivered).toEqual(delivered);
});

test('a task that arrives during a slow commit is delivered at that commit', () => {
  const commitMs = 1400;
  const log = new MemoryLog({ clock, shards: 1 });
  const fixture = new OwnerFixture(log);
  fixture.attach('000000000000000a');
  const append = fixture.log.append.bind(fixture.log);
  // As on JetStream, the owner reads its record before the acknowledgement.
  fixture.log.append = (shard, record, done) =>
    void clock.after(commitMs, () =>
      append(shard, record, (...outcome) => clock.after(1, () => done(...outcome))),
    );
  const writeForEver = (): void => fixture.owner.log.logWriter.confirm(writeForEver);
  writeForEver();
  clock.advance(3.5 * commitMs);
  publish(log, 'task-1');
  expect(fixture.delivered).toEqual([]);
  clock.advance(0.6 * commitMs);
  expect(fixture.delivered).toEqual(['task-1']);
  fixture.owner.log.logWriter.close();
});
