import { expect, jest, test } from '@jest/globals';
import { streamLimitsOf } from '../../../../../src/broker/owner/streams/stream-limits.ts';
import { Owner } from '../../../../../src/broker/owner/owner.ts';
import { findTaskIn } from '../../../../../src/broker/tasks/views.ts';
import type { History } from '../../../../../src/history/history.ts';
import { MemoryLog } from '../../../../../src/log/memory.ts';
import { HubError } from '../../../../../src/std/errors.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { ownerOptions } from '../../../../support/fixtures/owner.ts';
import { taskBytes, taskRecord } from '../../../../support/tasks.ts';

/** An owner whose retained tasks end by cancellation, and a record store that responds when the test says so. */
class ArchiverFixture {
  readonly clock = new VirtualClock();
  readonly log = new MemoryLog({ clock: this.clock, shards: 1 });
  readonly puts: { id: string; record: Buffer; done: (error: HubError | undefined) => void }[] = [];
  owner: Owner;
  private readonly history: History;
  private readonly shardStreamBytes: number;

  constructor(history: Partial<History> = {}, shardStreamBytes = Infinity) {
    const records: History['records'] = {
      put: (_mailbox, id, record, done) => this.puts.push({ id, record: Buffer.from(record), done }),
      get() {},
    };
    this.history = {
      records,
      index: undefined,
      storesPayloads: () => true,
      storesErrors: () => true,
      ...history,
    };
    this.shardStreamBytes = shardStreamBytes;
    this.owner = this.takeOver();
  }

  get pending(): string[] {
    return [...this.owner.state.records.values()].map(({ id }) => id);
  }

  takeOver(): Owner {
    const { clock, log, history, shardStreamBytes } = this;
    const streamLimits = streamLimitsOf({
      taskBytes: 1024,
      streamBytes: 1024,
      inputsPerTask: 1,
      shardStreamBytes,
    });
    const owner = new Owner(ownerOptions({ clock, log, history, streamLimits }));
    owner.follow(() => owner.begin(0, () => owner.deliver()));
    clock.advance(100);
    return (this.owner = owner);
  }

  /** Returns the slot of the task. */
  publish(id: string): number {
    const { clock, log, owner } = this;
    const task = taskBytes({ id, to: 'chat', payload: Buffer.from('secret'), retain: true });
    log.append(0, { subject: 'tasks', bytes: taskRecord(clock.now(), task), id: '' }, () => {});
    clock.advance(10);
    return (findTaskIn([owner], 'chat', id) as { slot: number }).slot;
  }

  end(id: string): void {
    this.owner.cancel(this.publish(id), '', () => {});
    this.clock.advance(10);
  }

  respond(error?: HubError): void {
    for (const { done } of this.puts.splice(0)) done(error);
    this.clock.advance(30);
  }

  wait(seconds: number): void {
    for (let second = 0; second < seconds; second++) {
      this.clock.advance(1000);
      this.owner.housekeep();
    }
    this.clock.advance(30);
  }
}

test('a record stays in its shard until the store has it, also across a takeover', () => {
  const fixture = new ArchiverFixture();
  fixture.end('a');
  const [first] = fixture.puts.splice(0);
  fixture.owner.stop();
  fixture.takeOver();
  expect(fixture.pending).toEqual(['a']);
  expect(fixture.puts.map(({ record }) => record)).toEqual([first!.record]);
  fixture.respond();
  expect(fixture.pending).toEqual([]);
});

test('an owner that the log does not confirm stores no record, which the next owner may have erased', () => {
  const fixture = new ArchiverFixture();
  fixture.end('a');
  fixture.respond(new HubError('unavailable', 'the store is down'));
  const { log, clock, owner } = fixture;
  log.append = () => {};
  clock.advance(10_000);
  owner.housekeep();
  clock.advance(100);
  expect(fixture.puts).toEqual([]);
});

test('replaying a dead letter discards the pending record of its failure', () => {
  const fixture = new ArchiverFixture();
  const { owner, clock } = fixture;
  const slot = fixture.publish('a');
  owner.tasks.expiry.expire(slot, 'deadline', 'too late', clock.now());
  clock.advance(10);
  expect(fixture.pending).toEqual(['a']);
  owner.tasks.repairs.redrive(slot, clock.now());
  clock.advance(10);
  expect(fixture.pending).toEqual([]);
});

test('a failing store gets one write a second, and all records when it has recovered', () => {
  const fixture = new ArchiverFixture();
  for (const id of ['a', 'b', 'c']) fixture.end(id);
  fixture.respond(new HubError('unavailable', 'the store is down'));
  fixture.end('d');
  expect(fixture.puts).toHaveLength(0);
  fixture.wait(1);
  expect(fixture.puts).toHaveLength(1);
  fixture.respond();
  fixture.respond();
  expect(fixture.pending).toEqual([]);
});

test('a record whose payloads are omitted stays for a minute, and is then stored without them', () => {
  const fixture = new ArchiverFixture({ storesPayloads: () => false });
  fixture.end('a');
  fixture.wait(59);
  expect([fixture.pending, fixture.puts]).toEqual([['a'], []]);
  fixture.wait(2);
  expect(fixture.puts.map(({ record }) => record.includes('secret'))).toEqual([false]);
});

test.each([
  ['a minute', Infinity, 61],
  ['a second if it takes much of the quota', 100, 1],
])('without a store, a record is dropped after %s', (_, quota, seconds) => {
  const fixture = new ArchiverFixture({ records: undefined }, quota);
  fixture.end('a');
  expect(fixture.pending).toEqual(['a']);
  fixture.wait(seconds);
  expect(fixture.pending).toEqual([]);
});

test('a shard refuses retained tasks and delays writes while its pending records exceed the quota', () => {
  const fixture = new ArchiverFixture({}, 100);
  const { quota } = fixture.owner.streams;
  for (const id of ['a', 'b', 'c']) fixture.end(id);
  const refusal = { code: 'exhausted', limit: 'limits.shardStreamBytes', retryAfterMs: expect.any(Number) };
  expect(quota.recordsFull()).toMatchObject(refusal);
  const slot = fixture.publish('live');
  expect(() => quota.checkRoom(slot)).toThrow(expect.objectContaining(refusal));
  fixture.respond();
  expect(quota.recordsFull()).toBeUndefined();
  expect(() => quota.checkRoom(slot)).not.toThrow();
});

test('while the pending records of one namespace fill the quota, other namespaces may exceed it by half', () => {
  const fixture = new ArchiverFixture({}, 1000);
  const { quota } = fixture.owner.streams;
  const refused = () => ['', 'quiet'].map((namespace) => quota.recordsFull(namespace) !== undefined);
  let count = 0;
  while (quota.fill < 1) fixture.end(`${count++}`);
  expect(refused()).toEqual([true, false]);
  while (quota.fill < 1.5) fixture.end(`${count++}`);
  expect(refused()).toEqual([true, true]);
});

test('the release of a stored record joins the next record of the log', () => {
  const fixture = new ArchiverFixture();
  fixture.end('a');
  const append = jest.spyOn(fixture.log, 'append');
  fixture.puts.shift()!.done(undefined);
  fixture.end('b');
  expect([fixture.pending, append.mock.calls.map(([, { subject }]) => subject)]).toEqual([
    ['b'],
    ['tasks', 'owner'],
  ]);
});

test('held records that expire together are released in records of the usual size', () => {
  const fixture = new ArchiverFixture({ records: undefined });
  for (let count = 0; count < 2000; count++) fixture.end(String(count).padEnd(250, '-'));
  fixture.clock.advance(60_000);
  const append = jest.spyOn(fixture.log, 'append');
  fixture.wait(1);
  expect(fixture.pending).toEqual([]);
  expect(Math.max(...append.mock.calls.map(([, { bytes }]) => bytes.length))).toBeLessThan(200 * 1024);
});

test('an erased record is not written again, and stays until its write has ended', () => {
  const fixture = new ArchiverFixture();
  const { owner, clock } = fixture;
  fixture.end('a');
  owner.streams.archiver.erase(owner.state.records.get('chat', 'a')!);
  clock.advance(100);
  expect(fixture.pending).toEqual(['a']);
  fixture.respond(new HubError('unavailable', 'down'));
  owner.housekeep();
  clock.advance(100);
  expect([fixture.puts, fixture.pending]).toEqual([[], []]);
});

test('a record that a replay drops while it is being loaded is not written', () => {
  const fixture = new ArchiverFixture();
  const { owner, clock } = fixture;
  jest
    .spyOn(owner.offload.contents, 'loadRecord')
    .mockImplementation((record, done) => void clock.after(100, () => done(undefined, record)));
  const slot = fixture.publish('a');
  owner.tasks.transitions.deadLetter(slot, 'rejected', 'no luck', clock.now());
  clock.advance(10);
  expect(fixture.pending).toEqual(['a']);
  owner.tasks.repairs.redrive(slot, clock.now());
  clock.advance(200);
  expect(fixture.puts).toEqual([]);
});
