import { describe, expect, test } from '@jest/globals';
import { qualified } from '../../../../src/core/namespace.ts';
import type { Consumer, Progress } from '../../../../src/broker/owner/queues/consumer.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { ProgressFanout } from '../../../../src/broker/sessions/progress.ts';
import { type LocalSession, SessionRegistry } from '../../../../src/broker/sessions/registry.ts';
import { ShardState } from '../../../../src/core/shard/state.ts';
import { Subscriptions } from '../../../../src/core/shard/subscription.ts';
import { Metrics } from '../../../../src/obs/metrics.ts';
import { VirtualClock } from '../../../support/clock.ts';

class ProgressFixture {
  private readonly clock = new VirtualClock();
  private readonly state = new ShardState(1);
  private readonly subscriptions = new Subscriptions<Consumer>('round-robin');
  private readonly sessions = new SessionRegistry(this.clock, 1000, false, () => {});
  /** The recipient and percentage of each notification. */
  readonly notified: string[] = [];
  readonly progress = new ProgressFanout(
    this.sessions,
    // The fan-out needs only the subscriptions of an owner.
    () => ({ state: this.state, queues: { subscriptions: this.subscriptions } }) as unknown as Owner,
    this.clock,
    new Metrics({ clock: this.clock, taskTypes: 10 }),
  );

  private recorderFor(name: string): (progress: Progress) => void {
    return ({ percent }) => this.notified.push(`${name} ${percent}`);
  }

  publisher(session: string, connected: boolean): void {
    this.sessions.connect({
      id: session,
      connected,
      sendProgress: this.recorderFor(session),
      replaced() {},
    } as unknown as LocalSession);
  }

  attach(name: string, mailbox: string, listener = false): void {
    const given = {
      listener,
      session: name,
      filtered: false,
      types: new Set<string>(),
      window: 1,
      inFlight: 0,
    };
    this.subscriptions.add({
      ...given,
      id: this.subscriptions.nextId(),
      mailbox: this.state.mailboxes.acquire(mailbox),
      sink: { sendProgress: this.recorderFor(name) },
    } as unknown as Consumer);
  }

  listen(name: string, requester: string): () => void {
    return this.progress.listen(requester, this.recorderFor(name));
  }

  pass(percent: number, origin = '', taskId = 'a'): void {
    this.progress.publish({ taskId, to: 'planner', requester: 'asker', percent }, origin);
  }
}

describe('ProgressFanout', () => {
  test('progress goes to the publishing session while that is connected', () => {
    const fixture = new ProgressFixture();
    fixture.publisher('publisher', true);
    fixture.attach('another', 'reply:asker');
    fixture.pass(10, 'publisher');
    fixture.publisher('publisher', false);
    fixture.pass(20, 'publisher');
    expect(fixture.notified).toEqual(['publisher 10', 'another 20']);
  });

  test('progress goes to all sessions of the requester, and no others, if the publisher is unknown', () => {
    const fixture = new ProgressFixture();
    fixture.attach('worker', 'reply:asker');
    fixture.attach('listener', 'reply:asker', true);
    fixture.attach('stranger', 'reply:other');
    fixture.pass(10);
    fixture.pass(20, 'long gone');
    expect(fixture.notified).toEqual(['worker 10', 'listener 10', 'worker 20', 'listener 20']);
  });

  test('progress of a task without a requester is not sent', () => {
    const fixture = new ProgressFixture();
    fixture.attach('worker', 'reply:');
    fixture.progress.publish({ taskId: 'a', to: 'planner', percent: 1 }, '');
    expect(fixture.notified).toEqual([]);
  });

  test('a listener receives the progress for its requester until it unsubscribes', () => {
    const fixture = new ProgressFixture();
    const stop = fixture.listen('first', 'asker');
    fixture.listen('second', 'asker');
    fixture.listen('other', 'other');
    fixture.pass(10);
    stop();
    fixture.pass(20);
    expect(fixture.notified).toEqual(['first 10', 'second 10', 'second 20']);
  });

  test('unsubscribing twice does not remove another listener', () => {
    const fixture = new ProgressFixture();
    const stop = fixture.listen('first', 'asker');
    stop();
    fixture.listen('second', 'asker');
    stop();
    fixture.pass(10);
    expect(fixture.notified).toEqual(['second 10']);
  });

  test('progress of an unknown task goes to all listeners in the namespace', () => {
    const fixture = new ProgressFixture();
    fixture.listen('first', 'asker');
    fixture.listen('other', 'other');
    fixture.listen('of another namespace', qualified('acme', 'other'));
    fixture.progress.publishToAll('', { taskId: 'unknown', percent: 5 });
    expect(fixture.notified).toEqual(['first 5', 'other 5']);
  });

  test('the latest progress of at least the last ten thousand tasks is cached', () => {
    const fixture = new ProgressFixture();
    fixture.pass(1, '', 'first');
    fixture.pass(2, '', 'second');
    fixture.pass(3, '', 'first');
    expect(fixture.progress.of('planner', 'first')?.percent).toBe(3);
    expect(fixture.progress.of('coder', 'first')).toBeUndefined();
    for (let number = 0; number < 9999; number++) fixture.pass(4, '', `task ${number}`);
    expect(fixture.progress.of('planner', 'first')?.percent).toBe(3);
    for (let number = 0; number < 10_000; number++) fixture.pass(4, '', `another task ${number}`);
    expect(fixture.progress.of('planner', 'first')).toBeUndefined();
  });

  test('large progress reports are cached for fewer tasks, and copied out of their frame', () => {
    const fixture = new ProgressFixture();
    const frame = Buffer.alloc(2 ** 20);
    const pass = (taskId: string): void =>
      fixture.progress.publish(
        { taskId, to: 'planner', percent: 5, payload: frame.subarray(0, 2 ** 19) },
        '',
      );
    pass('first');
    const { payload } = fixture.progress.of('planner', 'first')!;
    expect(payload).toHaveLength(2 ** 19);
    expect(payload!.buffer).not.toBe(frame.buffer);
    for (let number = 0; number < 50; number++) pass(`task ${number}`);
    expect(fixture.progress.of('planner', 'first')).toBeDefined();
    for (let number = 0; number < 100; number++) pass(`another task ${number}`);
    expect(fixture.progress.of('planner', 'first')).toBeUndefined();
  });
});
