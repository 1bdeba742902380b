import { expect, test } from '@jest/globals';
import type { JetStreamManager, Msg, NatsConnection } from 'nats';
import { Appender } from '../../../../src/log/jetstream/appender.ts';
import type { Stream } from '../../../../src/log/jetstream/stream-state.ts';
import type { Append } from '../../../../src/log/log.ts';
import { API, fromNatsError } from '../../../../src/nats/errors.ts';
import { VirtualClock } from '../../../support/clock.ts';
import type { Outcome } from '../../../support/log-reader.ts';
import { tasks } from '../../../support/log-reader.ts';

/** An appender whose NATS says what a test wants. */
class Rig {
  readonly clock = new VirtualClock();
  readonly stream = { subjects: { tasks: 's.tasks', owner: 's.owner' } };
  readonly appender: Appender;
  readonly outcomes: Outcome[] = [];
  publishes = 0;
  /** What NATS answers to a question; `undefined`: nothing. */
  says: () => object | undefined = () => undefined;

  constructor() {
    let answer = (_error: null, _message: Msg): void => {};
    const nats = {
      subscribe: (_subject: string, { callback }: { callback: typeof answer }) => (answer = callback),
      publish: (_subject: string, _bytes: Uint8Array, { reply }: { reply: string }) => {
        this.publishes++;
        const said = this.says();
        if (said)
          answer(null, { subject: reply, data: new Uint8Array(1), json: () => said } as unknown as Msg);
      },
    } as unknown as NatsConnection;
    const jsm = {} as JetStreamManager;
    this.appender = new Appender({ nats, jsm, clock: this.clock, inboxes: '_INBOX' });
  }

  append(append: Append): void {
    this.appender.append(this.stream as Stream, append, (error, sequence) =>
      this.outcomes.push(error?.code ?? sequence),
    );
  }
}

test('an append that JetStream can not decide is sent again until it can, but less and less often', () => {
  const rig = new Rig();
  const decidedAt = rig.clock.now() + 1000;
  rig.says = () => (rig.clock.now() < decidedAt ? { error: { err_code: API.sameIdInFlight } } : { seq: 7 });
  rig.append(tasks('a task'));
  rig.clock.advance(2000);
  expect(rig.outcomes).toEqual([7]);
  expect(rig.publishes).toBeLessThan(20);
});

test('an append without an answer is given up, even if the wall clock is set back', () => {
  const rig = new Rig();
  rig.append(tasks('a task'));
  rig.clock.set(-3_600_000);
  rig.clock.advance(2000);
  rig.appender.check(rig.clock.now());
  expect(rig.outcomes).toEqual(['unavailable']);
});

test.each([
  ['has more to do than it queues', 10167],
  ['has no leader', 10008],
])('an append that is refused since JetStream %s may be tried again', (_, code) => {
  const refused = { api_error: { err_code: code, description: 'not now' } };
  const { code: kind, retryAfterMs } = fromNatsError(refused, 'appending');
  expect({ kind, retryAfterMs }).toEqual({ kind: 'unavailable', retryAfterMs: 500 });
});
