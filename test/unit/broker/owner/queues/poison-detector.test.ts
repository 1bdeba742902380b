import { expect, test } from '@jest/globals';
import { EXPIRED } from '../../../../../src/core/requeue-cause.ts';
import type { ConsumerSpec, Sink } from '../../../../../src/broker/owner/queues/consumer.ts';
import { Owner } from '../../../../../src/broker/owner/owner.ts';
import { PoisonDetector } from '../../../../../src/broker/owner/queues/poison-detector.ts';
import { waitOf } from '../../../../../src/broker/tasks/wait-reason.ts';
import { MemoryLog } from '../../../../../src/log/memory.ts';
import { WaitCause } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Delivery } from '../../../../../src/wire/native/frames/delivery.ts';
import type { LeaseId } from '../../../../../src/wire/native/frames/lease.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { ownerOptions } from '../../../../support/fixtures/owner.ts';
import { taskBytes, taskRecord } from '../../../../support/tasks.ts';

const GRACE_MS = 1000;
/** After this time, a worker may get another suspect. */
const PAUSE_MS = 3 * GRACE_MS;
const HOUR_MS = 3_600_000;
const NO_FILTER = new Set<string>();

/** A broker with two shards, whose workers accept every task and crash on demand. */
class PoisonFixture {
  readonly clock = new VirtualClock();
  private readonly log = new MemoryLog({ clock: this.clock, shards: 2 });
  private poisonDetector = new PoisonDetector(GRACE_MS);
  private owners = this.begin();
  private workers = 0;
  private readonly running = new Map<string, { lease: LeaseId; attempt: number }[]>();

  /** Restarts the broker, which loses everything that is not in the log. */
  restart(): void {
    for (const owner of this.owners) owner.stop();
    this.poisonDetector = new PoisonDetector(GRACE_MS);
    this.owners = this.begin();
  }

  private begin(): readonly Owner[] {
    const { clock, log, poisonDetector } = this;
    const delivery = { maxAttempts: 5, backoffInitialMs: 1, backoffMaxMs: 1, maxRunMs: 0 };
    const owners = [0, 1].map(
      (shard) => new Owner(ownerOptions({ shard, clock, log, poisonDetector, delivery })),
    );
    for (const owner of owners) owner.follow(() => owner.begin(0, () => {}));
    clock.advance(10);
    for (const owner of owners) owner.deliver();
    return owners;
  }

  publish(shard: number, ...ids: string[]): void {
    const bytes = taskRecord(this.clock.now(), ...ids.map((id) => taskBytes({ id, to: 'type:ask' })));
    this.log.append(shard, { subject: 'tasks', bytes, id: '' }, () => {});
    this.clock.advance(10);
  }

  /** Starts a worker for both shards. Returns its session. */
  work(): string {
    const session = String(++this.workers).padStart(16, '0');
    const running: { lease: LeaseId; attempt: number }[] = [];
    this.running.set(session, running);
    const sink = {
      id: session,
      ready: () => true,
      deliver: ({ lease, attempt }: Delivery) => running.push({ lease: { ...lease! }, attempt }),
      leaseKept() {},
      leaseEnded() {},
    } as unknown as Sink;
    const spec: ConsumerSpec = {
      ...{ sink, number: 1, agent: 'ann', listener: false, window: 100, maxWindow: 100, attachedAt: 0 },
      ...{ types: NO_FILTER, taskIds: NO_FILTER },
    };
    for (const owner of this.owners) owner.attach('type:ask', spec);
    this.clock.advance(10);
    return session;
  }

  /** The attempt numbers of the tasks that the worker holds. */
  attempts(session: string): number[] {
    return this.running.get(session)!.map(({ attempt }) => attempt);
  }

  /** What the latest task of the first shard waits for. */
  waitCause(): WaitCause | undefined {
    const [owner] = this.owners;
    return waitOf(owner!, [...owner!.state.tasks.slots()].at(-1)!, this.clock.now())?.cause;
  }

  complete(session: string, index: number): void {
    const { lease } = this.running.get(session)!.splice(index, 1)[0]!;
    const owner = this.owners[lease.shard]!;
    owner.tasks.transitions.succeed(
      owner.queues.leaseTable.slotOfLive(lease),
      'ann',
      undefined,
      this.clock.now(),
    );
    owner.settled(() => {});
    this.clock.advance(10);
  }

  /** Crashes the worker, which the broker notices after the grace period. */
  crash(session: string): void {
    this.clock.advance(GRACE_MS);
    const culprit = this.poisonDetector.end(session, this.clock.now());
    for (const owner of this.owners) owner.endSession(session, EXPIRED, culprit);
    this.clock.advance(10);
  }
}

/** Makes these tasks, given by shard, suspects by crashing two workers that hold them. */
function suspects(...shards: readonly (readonly string[])[]): PoisonFixture {
  const fixture = new PoisonFixture();
  for (const [shard, ids] of shards.entries()) fixture.publish(shard, ...ids);
  fixture.crash(fixture.work());
  const second = fixture.work();
  expect(fixture.attempts(second)).toEqual(shards.flat().map(() => 2));
  fixture.crash(second);
  return fixture;
}

test('a worker gets one suspect at a time, and all other tasks as usual', () => {
  const fixture = suspects(['a', 'b', 'c']);
  fixture.publish(0, 'd', 'e');
  const [one, two] = [fixture.work(), fixture.work()];
  expect([fixture.attempts(one), fixture.attempts(two)]).toEqual([[3, 1, 1], [3]]);
  fixture.complete(one, 0);
  expect([fixture.attempts(one), fixture.attempts(two)]).toEqual([[1, 1, 3], [3]]);
});

test('a worker gets one suspect at a time across all mailboxes of a broker', () => {
  const fixture = suspects(['a'], ['b']);
  const worker = fixture.work();
  expect(fixture.attempts(worker)).toEqual([3]);
  fixture.complete(worker, 0);
  fixture.clock.advance(GRACE_MS);
  expect(fixture.attempts(worker)).toEqual([3]);
});

test('a long-running suspect does not block other suspects forever', () => {
  const fixture = suspects(['a', 'b']);
  const worker = fixture.work();
  fixture.clock.advance(PAUSE_MS / 2);
  expect(fixture.attempts(worker)).toEqual([3]);
  fixture.clock.advance(PAUSE_MS);
  expect(fixture.attempts(worker)).toEqual([3, 3]);
});

test('if a worker crashes soon after receiving a suspect, only that suspect loses an attempt', () => {
  const fixture = suspects(['a'], ['b']);
  fixture.publish(0, 'c');
  const worker = fixture.work();
  expect(fixture.attempts(worker)).toEqual([3, 1]);
  fixture.crash(worker);
  const [one, two] = [fixture.work(), fixture.work()];
  expect([...fixture.attempts(one), ...fixture.attempts(two)].sort()).toEqual([1, 3, 4]);
});

test('a suspect loses no attempt if its worker survives much longer than earlier workers did', () => {
  const fixture = suspects(['a']);
  fixture.publish(0, 'c');
  const worker = fixture.work();
  fixture.clock.advance(PAUSE_MS);
  fixture.crash(worker);
  expect(fixture.attempts(fixture.work())).toEqual([3, 2]);
});

test('the number of uncounted losses of a task is limited', () => {
  const fixture = suspects(['a']);
  let crashes = 2;
  for (let worker = fixture.work(); fixture.attempts(worker)[0] === 3; worker = fixture.work()) {
    fixture.clock.advance(crashes * PAUSE_MS);
    fixture.crash(worker);
    expect(++crashes).toBeLessThan(20);
  }
});

test('tasks whose workers were lost after different times do not become suspects', () => {
  const fixture = new PoisonFixture();
  fixture.publish(0, 'a', 'b', 'c');
  for (const minutes of [30, 5, 50, 9]) {
    const worker = fixture.work();
    expect(fixture.attempts(worker)).toHaveLength(3);
    fixture.clock.advance(minutes * 60_000);
    fixture.crash(worker);
  }
  expect(fixture.attempts(fixture.work())).toEqual([2, 2, 2]);
});

test('tasks that workers held for hours do not become suspects', () => {
  const fixture = new PoisonFixture();
  fixture.publish(0, 'a', 'b', 'c');
  for (const attempt of [1, 2, 3]) {
    const worker = fixture.work();
    expect(fixture.attempts(worker)).toEqual([attempt, attempt, attempt]);
    fixture.clock.advance(2 * HOUR_MS);
    fixture.crash(worker);
  }
});

test('a slow poison task is identified although its worker has received another suspect meanwhile', () => {
  const fixture = new PoisonFixture();
  fixture.publish(0, 'poison', 'b');
  for (const attempts of [
    [1, 1],
    [2, 2],
    [3, 3],
    [4, 3],
    [5, 3],
  ]) {
    const worker = fixture.work();
    fixture.clock.advance(1.5 * PAUSE_MS);
    expect(fixture.attempts(worker)).toEqual(attempts);
    fixture.crash(worker);
  }
  expect(fixture.attempts(fixture.work())).toEqual([3]);
});

test('the next owner knows the suspects and their holders', () => {
  const fixture = suspects(['a', 'b', 'c']);
  fixture.restart();
  const worker = fixture.work();
  expect(fixture.attempts(worker)).toEqual([3]);
  fixture.clock.advance(100);
  fixture.restart();
  fixture.crash(worker);
  const others = [fixture.work(), fixture.work(), fixture.work()];
  expect(others.flatMap((other) => fixture.attempts(other)).sort()).toEqual([3, 3, 4]);
});

test('the wait reason of a suspect shows that it waits for a worker without another suspect', () => {
  const fixture = suspects(['a', 'b']);
  expect(fixture.waitCause()).toBe(WaitCause.NO_WORKER);
  const worker = fixture.work();
  expect(fixture.waitCause()).toBe(WaitCause.SUSPECT);
  fixture.complete(worker, 0);
  expect(fixture.waitCause()).toBe(WaitCause.WORK);
});
