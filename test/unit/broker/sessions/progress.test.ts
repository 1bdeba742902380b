import { describe, expect, test } from '@jest/globals';
import { qualified } from '../../../../src/core/namespace.ts';
import type { Consumer, Progress } from '../../../../src/broker/owner/consumer.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { ProgressFanout } from '../../../../src/broker/sessions/progress.ts';
import { type LocalSession, SessionRegistry } from '../../../../src/broker/sessions/registry.ts';
import { ShardState } from '../../../../src/core/shard/state.ts';
import { Subscriptions } from '../../../../src/core/shard/subscription.ts';
import { Metrics } from '../../../../src/obs/metrics.ts';
import { VirtualClock } from '../../../support/clock.ts';

class Desk {
  private readonly clock = new VirtualClock();
  private readonly state = new ShardState(1);
  private readonly subscriptions = new Subscriptions<Consumer>('round-robin');
  private readonly sessions = new SessionRegistry(this.clock, 1000, false, () => {});
  /** The recipient and percentage of each notification. */
  readonly told: string[] = [];
  readonly progress = new ProgressFanout(
    this.sessions,
    // The fan-out needs only the subscriptions of an owner.
    () => ({ state: this.state, subscriptions: this.subscriptions }) as unknown as Owner,
    this.clock,
    new Metrics({ clock: this.clock, taskTypes: 10 }),
  );

  private note(who: string): (progress: Progress) => void {
    return ({ percent }) => this.told.push(`${who} ${percent}`);
  }

  publisher(session: string, connected: boolean): void {
    this.sessions.connect({
      session,
      connected,
      tell: this.note(session),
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
      sink: { tell: this.note(name) },
    } as unknown as Consumer);
  }

  listen(name: string, requester: string): () => void {
    return this.progress.listen(requester, this.note(name));
  }

  pass(percent: number, origin = '', taskId = 'a'): void {
    this.progress.pass({ taskId, to: 'planner', requester: 'asker', percent }, origin);
  }
}

describe('ProgressFanout', () => {
  test('progress goes to the publishing session while that is connected', () => {
    const desk = new Desk();
    desk.publisher('publisher', true);
    desk.attach('another', 'reply:asker');
    desk.pass(10, 'publisher');
    desk.publisher('publisher', false);
    desk.pass(20, 'publisher');
    expect(desk.told).toEqual(['publisher 10', 'another 20']);
  });

  test('progress goes to all sessions of the requester, and no others, if the publisher is unknown', () => {
    const desk = new Desk();
    desk.attach('worker', 'reply:asker');
    desk.attach('listener', 'reply:asker', true);
    desk.attach('stranger', 'reply:other');
    desk.pass(10);
    desk.pass(20, 'long gone');
    expect(desk.told).toEqual(['worker 10', 'listener 10', 'worker 20', 'listener 20']);
  });

  test('progress of a task without a requester is not sent', () => {
    const desk = new Desk();
    desk.attach('worker', 'reply:');
    desk.progress.pass({ taskId: 'a', to: 'planner', percent: 1 }, '');
    expect(desk.told).toEqual([]);
  });

  test('a listener receives the progress for its requester until it unsubscribes', () => {
    const desk = new Desk();
    const stop = desk.listen('first', 'asker');
    desk.listen('second', 'asker');
    desk.listen('other', 'other');
    desk.pass(10);
    stop();
    desk.pass(20);
    expect(desk.told).toEqual(['first 10', 'second 10', 'second 20']);
  });

  test('unsubscribing twice does not remove another listener', () => {
    const desk = new Desk();
    const stop = desk.listen('first', 'asker');
    stop();
    desk.listen('second', 'asker');
    stop();
    desk.pass(10);
    expect(desk.told).toEqual(['second 10']);
  });

  test('progress of an unknown task goes to all listeners in the namespace', () => {
    const desk = new Desk();
    desk.listen('first', 'asker');
    desk.listen('other', 'other');
    desk.listen('of another namespace', qualified('acme', 'other'));
    desk.progress.passToAll('', { taskId: 'unknown', percent: 5 });
    expect(desk.told).toEqual(['first 5', 'other 5']);
  });

  test('the latest progress of at least the last ten thousand tasks is cached', () => {
    const desk = new Desk();
    desk.pass(1, '', 'first');
    desk.pass(2, '', 'second');
    desk.pass(3, '', 'first');
    expect(desk.progress.of('planner', 'first')?.percent).toBe(3);
    expect(desk.progress.of('coder', 'first')).toBeUndefined();
    for (let number = 0; number < 9999; number++) desk.pass(4, '', `task ${number}`);
    expect(desk.progress.of('planner', 'first')?.percent).toBe(3);
    for (let number = 0; number < 10_000; number++) desk.pass(4, '', `another task ${number}`);
    expect(desk.progress.of('planner', 'first')).toBeUndefined();
  });

  test('large progress reports are cached for fewer tasks, and copied out of their frame', () => {
    const desk = new Desk();
    const frame = Buffer.alloc(2 ** 20);
    const pass = (taskId: string): void =>
      desk.progress.pass({ taskId, to: 'planner', percent: 5, payload: frame.subarray(0, 2 ** 19) }, '');
    pass('first');
    const { payload } = desk.progress.of('planner', 'first')!;
    expect(payload).toHaveLength(2 ** 19);
    expect(payload!.buffer).not.toBe(frame.buffer);
    for (let number = 0; number < 50; number++) pass(`task ${number}`);
    expect(desk.progress.of('planner', 'first')).toBeDefined();
    for (let number = 0; number < 100; number++) pass(`another task ${number}`);
    expect(desk.progress.of('planner', 'first')).toBeUndefined();
  });
});
