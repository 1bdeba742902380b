import { setImmediate } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import type { ControlStore } from '../../../../src/api/controls/control-store.ts';
import { MailboxControls } from '../../../../src/api/controls/mailbox-controls.ts';
import type { Broker } from '../../../../src/broker/broker.ts';
import type { BrokerRpc } from '../../../../src/broker/rpc/broker-rpc.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { VirtualClock } from '../../../support/clock.ts';

/** Pauses a mailbox while the broker `b` fails to confirm or is live, depending on the milliseconds since the call. */
async function pause(fails: (ms: number) => boolean, isLive: (ms: number) => boolean) {
  const clock = new VirtualClock({ start: 0 });
  const callEach: BrokerRpc<string, undefined>['callEach'] = (_revision, _timeoutMs, done) => {
    const error = fails(clock.elapsed()) ? new HubError('unavailable', 'no response') : undefined;
    done([{ broker: 'b', response: undefined, error }]);
  };
  const broker = {
    cluster: { isLive: () => isLive(clock.elapsed()) },
    router: { defineBrokerRpc: () => ({ callEach }) },
  } as unknown as Broker;
  const store = { update: () => Promise.resolve({ changed: true, revision: 1 }) } as unknown as ControlStore;
  const outcome = new MailboxControls(broker, store, clock)
    .setPaused('', 'ocr', true)
    .catch((error: unknown) => error);
  do await setImmediate();
  while (clock.step());
  return { outcome: await outcome, afterMs: clock.elapsed() };
}

const always = (): boolean => true;
const forOneSecond = (ms: number): boolean => ms < 1000;

test('a change fails after 5 s if a live broker does not confirm it, and the error says that it is stored', async () => {
  expect(await pause(always, always)).toMatchObject({
    afterMs: 5000,
    outcome: { code: 'unavailable', message: expect.stringMatching(/is stored, but the broker b has not/) },
  });
});

test('a change succeeds when a broker confirms it late', async () => {
  expect(await pause(forOneSecond, always)).toEqual({ outcome: true, afterMs: 1000 });
});

test('a change succeeds when the broker that does not confirm it has died', async () => {
  expect(await pause(always, forOneSecond)).toEqual({ outcome: true, afterMs: 1000 });
});
