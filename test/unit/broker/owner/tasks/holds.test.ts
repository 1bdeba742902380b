// @own-process because the simulation patches classes
/** Held tasks at the broker, for a worker that writes its frames by hand. */
import { describe, expect, jest, test } from '@jest/globals';
import { MAX_DELIVERIES } from '../../../../../src/core/shard/task-table.ts';
import { HubError } from '../../../../../src/std/errors.ts';
import { WaitCause } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { WaitKind } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { encodeExtensions } from '../../../../../src/wire/records/task-snapshot.ts';
import { textContent } from '../../../../support/clients/event-text.ts';
import { HoldWorld } from '../../../../support/sim/worlds/hold-world.ts';
import { Run, stepOf, TASK } from '../streams/journal-run.ts';

const HOUR = 3_600_000;
const entry = (kind, value) => ({ entries: [{ entry: { case: kind, value } }] });
const header = (handlerVersion = 0) => entry('header', { replayVersion: 2, handlerVersion });
const SLEEP = entry('openWait', { id: 's', kind: WaitKind.SLEEP, durationMs: 60_000n });

class HeldRun extends Run {
  constructor(fields = {}, options = {}) {
    super(fields, options);
    this.next();
    this.write(header());
  }

  hold(afterMs = 3000, held = 'pay is new') {
    this.write(entry('warning', { kind: 'held', message: held }));
    this.settle('released', { held, afterMs });
    return this;
  }

  get owner() {
    return this.cluster.ownerOf(TASK.mailbox).broker.servedHere(TASK.mailbox);
  }

  get slot() {
    return [...this.owner.state.tasks.slots()][0];
  }

  get journal() {
    return this.owner.state.streams.get(this.slot).journal;
  }

  get count() {
    return this.owner.tasks.holds.count(this.owner.state.mailboxes.find(TASK.mailbox));
  }
}

describe('a held task', () => {
  test('stays held during trial runs, which add no event and use no attempt', () => {
    const run = new HeldRun({ maxAttempts: 1 }).hold();
    const { sinceMs } = run.journal.hold;
    expect(run.wait.cause).toBe(WaitCause.HELD);
    expect([run.next().attempt, run.count]).toEqual([1, 1]);
    run.hold(1, 'é'.repeat(300));
    expect([run.journal.hold, run.kinds]).toEqual([{ reason: 'é'.repeat(256), sinceMs }, 'attempt']);
    expect(run.owner.queues.outages.isEmpty).toBe(true);
  });

  test('has readers discard the output of a trial run, which no timer repeats', () => {
    const run = new HeldRun().hold(1);
    for (const text of ['first', 'second']) {
      run.next();
      run.write({ chunks: [textContent(text)] });
      run.hold(1).pass(10_000);
      expect(run.wait.cause).toBe(WaitCause.HELD);
      run.wake();
    }
    expect(run.kinds).toBe('attempt output attempt output');
  });

  test('keeps the output of a trial run, until a later one replaces it, also at a new owner', () => {
    const run = new HeldRun();
    const mayKeepOutput = () => run.next().task.continuation.journal.mayKeepOutput;
    run.write({ chunks: [textContent('first')] });
    run.hold(1);
    expect(mayKeepOutput()).toBe(true);
    run.write(entry('keepOutput', true));
    run.hold(1).failOver();
    expect(mayKeepOutput()).toBe(true);
    run.write(entry('keepOutput', true));
    expect(run.kinds).toBe('attempt output');
    run.write({ ...entry('keepOutput', false), chunks: [textContent('second')] });
    run.fail();
    expect([run.kinds, mayKeepOutput()]).toEqual(['attempt output attempt output', false]);
  });

  test.each([
    ['a step', (run) => run.write({ steps: [stepOf('a')] })],
    ['a wait', (run) => run.write(SLEEP)],
    ['a suspension', (run) => run.suspend({ question: textContent('OK?') })],
    ['a failed attempt', (run) => run.fail()],
    ['an outage', (run) => run.settle('released', { outage: '503' })],
    ['a final failure', (run) => run.fail(false)],
  ])('is not held after %s', (_name, act) => {
    const run = new HeldRun().hold(1);
    run.next();
    act(run);
    run.pass(10);
    expect([run.journal.hold, run.count]).toEqual([undefined, 0]);
  });

  test('is tried at once by a wake, which ends neither its sleep nor its trial run', () => {
    const run = new HeldRun();
    run.write(SLEEP);
    expect(run.hold(HOUR).wake()).toBeUndefined();
    run.next();
    run.wake();
    run.pass(100);
    expect([run.kinds, run.worker.aborted]).toEqual(['attempt waitOpened', []]);
  });

  test('keeps its hold and its serial key at a new owner, until it is cancelled', () => {
    const run = new HeldRun({ serialKey: 'k' });
    run.publish({ id: 'b', serialKey: 'k' });
    const { hold } = run.hold(HOUR).journal;
    run.failOver();
    expect([run.next().task.id, run.journal.hold, run.count]).toEqual(['a', hold, 1]);
    run.hold(HOUR).pass(3000);
    expect(run.worker.deliveries).toHaveLength(2);
    run.owner.cancel(run.slot, '', () => {});
    expect([run.next().task.id, run.count]).toEqual(['b', 0]);
  });

  test('expires at its deadline', () => {
    const run = new HeldRun({ ttlMs: 5000n }).hold(HOUR);
    run.pass(6000);
    expect(run.owner.state.deadLetters.get(run.slot).error).toContain('while the task was held');
    expect([run.journal.hold, run.count]).toEqual([undefined, 0]);
  });

  test('never runs out of delivery numbers', () => {
    const run = new HeldRun().hold();
    run.owner.state.tasks.deliveries[run.slot] = MAX_DELIVERIES - 1;
    run.next();
    run.hold(1).next();
    run.write({ steps: [stepOf('a')] });
    expect(run.steps).toEqual(['step a succeeded a']);
  });

  test('is stored when a full log has room again', () => {
    const run = new HeldRun();
    const { log, clock } = run.cluster;
    const full = jest
      .spyOn(log, 'append')
      .mockImplementation((...args) =>
        clock.soon(() => args.at(-1)(new HubError('exhausted', 'the log is full'))),
      );
    clock.after(2000, () => {
      expect(run.journal.hold).toBeUndefined();
      full.mockRestore();
    });
    run.settle('released', { held: 'pay is new', afterMs: 1 });
    expect([run.next().attempt, run.journal.hold.reason]).toEqual([1, 'pay is new']);
    expect.assertions(2);
  });

  test('has the snapshot tag 16', () => {
    const { journal, wait } = new HeldRun().hold();
    expect([encodeExtensions({ journal })[0], wait.cause]).toEqual([16, WaitCause.HELD]);
  });
});

test('1,000 held tasks keep their stored size through their trial runs', () => {
  const world = new HoldWorld(1, undefined, {
    brokers: 1,
    tasks: 1000,
    workers: 1,
    runMs: 2,
    grows: false,
    minutes: 2,
  });
  expect(() => world.run()).not.toThrow();
  expect(world.holds).toBeGreaterThan(3000);
});

describe('the version of a handler', () => {
  test("returns after a suspension, a failover and a replay, and can't change", () => {
    const run = new Run();
    const version = () => run.next().task.continuation?.journal.header.handlerVersion;
    version();
    run.write(header(7));
    expect(run.write(header(8))).toContain("can't change");
    run.suspend({ question: textContent('OK?') });
    run.failOver();
    run.answer({ content: textContent('yes') });
    expect(version()).toBe(7);
    run.fail(false);
    run.replay();
    expect(version()).toBe(7);
  });
});

test('a replay plan without discards still needs its confirmation', () => {
  const run = new HeldRun();
  run.write(entry('replayPlan', { confirmation: 'pay would run again' }));
  run.fail(false);
  expect(run.owner.streams.cleanups.confirmationOf(run.slot)).toBe('pay would run again');
});
