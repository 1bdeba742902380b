import { expect, test } from '@jest/globals';
import type { JetStreamManager, Msg, NatsConnection } from 'nats';
import { Appender } from '../../../../src/log/jetstream/appender.ts';
import type { Stream } from '../../../../src/log/jetstream/stream-state.ts';
import type { Append } from '../../../../src/log/log.ts';
import { API, fromNatsError } from '../../../../src/nats/errors.ts';
import { VirtualClock } from '../../../support/clock.ts';
import type { Outcome } from '../../../support/log-reader.ts';
import { tasks } from '../../../support/log-reader.ts';

/** An appender with a scripted NATS connection. */
class Rig {
  readonly clock = new VirtualClock();
  readonly stream = { subjects: { tasks: 's.tasks', owner: 's.owner' } };
  readonly appender: Appender;
  readonly outcomes: Outcome[] = [];
  publishes = 0;
  /** The PubAck for the next publish; `undefined`: none. */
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

test('an append that JetStream cannot decide yet is resent with exponential back-off', () => {
  const rig = new Rig();
  const decidedAt = rig.clock.now() + 1000;
  rig.says = () => (rig.clock.now() < decidedAt ? { error: { err_code: API.sameIdInFlight } } : { seq: 7 });
  rig.append(tasks('a task'));
  rig.clock.advance(2000);
  expect(rig.outcomes).toEqual([7]);
  expect(rig.publishes).toBeLessThan(20);
});

test('an append without a PubAck times out, even if the wall clock is set back', () => {
  const rig = new Rig();
  rig.append(tasks('a task'));
  rig.clock.set(-3_600_000);
  rig.clock.advance(2000);
  rig.appender.check(rig.clock.now());
  expect(rig.outcomes).toEqual(['unavailable']);
});

test.each([
  ['is overloaded', 10167],
  ['has no leader', 10008],
])('an append that is refused because JetStream %s is retryable', (_, code) => {
  const refused = { api_error: { err_code: code, description: 'not now' } };
  const { code: kind, retryAfterMs } = fromNatsError(refused, 'appending');
  expect({ kind, retryAfterMs }).toEqual({ kind: 'unavailable', retryAfterMs: 500 });
});
