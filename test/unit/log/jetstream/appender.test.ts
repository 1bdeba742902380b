import { describe, expect, test } from '@jest/globals';
import type { JetStreamManager, Msg, NatsConnection } from 'nats';
import { headers } from 'nats';
import { Appender } from '../../../../src/log/jetstream/appender.ts';
import type { Stream } from '../../../../src/log/jetstream/stream-state.ts';
import type { Append } from '../../../../src/log/log.ts';
import { API, fromNatsError } from '../../../../src/nats/errors.ts';
import { VirtualClock } from '../../../support/clock.ts';
import type { Outcome } from '../../../support/log-reader.ts';
import { owner, tasks } from '../../../support/log-reader.ts';

/** An appender whose NATS says what a test wants. */
class Rig {
  readonly clock = new VirtualClock();
  readonly stream = { subjects: { tasks: 's.tasks', owner: 's.owner' }, isFollowed: false };
  readonly appender: Appender;
  readonly outcomes: Outcome[] = [];
  /** For each message that was sent, whether it asked for an answer. */
  readonly asked: boolean[] = [];
  /** What NATS answers to a question; `undefined`: nothing. */
  says: () => object | undefined = () => undefined;

  constructor(echoes = true) {
    let answer = (_error: null, _message: Msg): void => {};
    const nats = {
      subscribe: (_subject: string, { callback }: { callback: typeof answer }) => (answer = callback),
      publish: (_subject: string, _bytes: Uint8Array, { reply }: { reply: string }) => {
        this.asked.push(reply !== '');
        const said = reply === '' ? undefined : this.says();
        if (said)
          answer(null, { subject: reply, data: new Uint8Array(1), json: () => said } as unknown as Msg);
      },
    } as unknown as NatsConnection;
    const jsm = {} as JetStreamManager;
    this.appender = new Appender({ nats, jsm, clock: this.clock, inboxes: '_INBOX', echoes });
  }

  append(append: Append): Append {
    this.appender.append(this.stream as Stream, append, (error, sequence) =>
      this.outcomes.push(error?.code ?? sequence),
    );
    return append;
  }

  /** A reader is given that record. */
  read(sequence: number, { subject, id }: Append): void {
    const head = headers();
    head.set('Nats-Msg-Id', id);
    this.appender.echoed(sequence, { subject: this.stream.subjects[subject], headers: head } as Msg);
  }
}

test('an append that JetStream can not decide is sent again until it can, but less and less often', () => {
  const rig = new Rig();
  const decidedAt = rig.clock.now() + 1000;
  rig.says = () => (rig.clock.now() < decidedAt ? { error: { err_code: API.sameIdInFlight } } : { seq: 7 });
  rig.append(tasks('a task'));
  rig.clock.advance(2000);
  expect(rig.outcomes).toEqual([7]);
  expect(rig.asked.length).toBeLessThan(20);
});

test('an append without an answer is given up, even if the wall clock is set back', () => {
  const rig = new Rig();
  rig.append(tasks('a task'));
  rig.clock.set(-3_600_000);
  rig.clock.advance(2000);
  rig.appender.check(rig.clock.now());
  expect(rig.outcomes).toEqual(['unavailable']);
});

describe('an append to a stream that is read here', () => {
  function followed(echoes?: boolean): Rig {
    const rig = new Rig(echoes);
    rig.stream.isFollowed = true;
    return rig;
  }

  test('is answered by its own record, and by no other', () => {
    const rig = followed();
    const task = rig.append(tasks('a task'));
    const decision = rig.append(owner('a decision', 1));
    rig.read(2, tasks('a task'));
    expect(rig.outcomes).toEqual([]);
    rig.read(3, decision);
    rig.read(4, task);
    rig.read(4, task);
    rig.clock.advance(1000);
    expect(rig.outcomes).toEqual([3, 4]);
    expect(rig.asked).toEqual([false, false]);
  });

  test.each<[string, boolean, Append]>([
    ['asks if a record that comes back is not enough', false, tasks('a task')],
    ['asks if it is large', true, tasks('x'.repeat(100_000))],
  ])('%s', (_, echoes, append) => {
    const rig = followed(echoes);
    rig.append(append);
    expect(rig.asked).toEqual([true]);
  });

  test('asks at once when the reading ends', () => {
    const rig = followed();
    rig.append(tasks('a task'));
    rig.appender.unread(rig.stream as Stream);
    expect(rig.asked).toEqual([false, true]);
  });

  test('is not sent again after a pause in which the stream may have forgotten it', () => {
    const rig = followed();
    rig.append(tasks('a task'));
    rig.clock.set(60_000);
    rig.clock.advance(100);
    rig.appender.check(rig.clock.now());
    expect(rig.asked).toEqual([false]);
    expect(rig.outcomes).toEqual(['unavailable']);
  });

  test('asks if another one of its subject waits for its record, which still answers that one', () => {
    const rig = followed();
    const first = rig.append(tasks('first'));
    rig.append(tasks('second'));
    rig.read(1, first);
    expect(rig.asked).toEqual([false, true]);
    expect(rig.outcomes).toEqual([1]);
  });

  test('asks once if its record does not come, but not before it has had the time', () => {
    const rig = followed();
    rig.read(1, rig.append(tasks('early')));
    rig.clock.advance(20);
    rig.append(tasks('late'));
    rig.clock.advance(24);
    expect(rig.asked).toEqual([false, false]);
    rig.clock.advance(26);
    expect(rig.asked).toEqual([false, false, true]);
    rig.clock.advance(1000);
    expect(rig.asked).toHaveLength(3);
  });

  test('is not sent twice for a while after one was late, so that a slow NATS gets no more to do', () => {
    const rig = followed();
    rig.says = () => ({ seq: 1 });
    rig.append(tasks('late'));
    rig.clock.advance(4000);
    rig.append(tasks('meanwhile'));
    rig.clock.advance(2000);
    rig.append(tasks('afterwards'));
    expect(rig.asked).toEqual([false, true, true, false]);
  });
});

test.each([
  ['has more to do than it queues', 10167],
  ['has no leader', 10008],
])('an append that is refused since JetStream %s may be tried again', (_, code) => {
  const refused = { api_error: { err_code: code, description: 'not now' } };
  const { code: kind, retryAfterMs } = fromNatsError(refused, 'appending');
  expect({ kind, retryAfterMs }).toEqual({ kind: 'unavailable', retryAfterMs: 500 });
});
