/** The long form of test/conformance/shutdown.test.ts. */
import { setTimeout as sleep } from 'node:timers/promises';
import { jest, test } from '@jest/globals';
import { Pod } from '../conformance/shutdown/pod.ts';
import { StepsPod } from '../conformance/shutdown/steps.ts';
import { WORKERS } from '../conformance/shutdown/workers.ts';

const SESSION = { timeoutMs: '10s', graceMs: '10s' };
/** Longer than a silent session lasts, and than every default grace period. */
const CALL_S = 35;
const TOKEN_S = 30;
/** Longer than a closing client waits for other acknowledgements. */
const OUTAGE_S = 8;

jest.setTimeout(180_000);

test.concurrent.each(WORKERS)(
  '$name: after SIGTERM, a call outlasts the session timeout, the default grace period and its rotated token',
  async (worker) => {
    await using pod = new Pod();
    await pod.start(worker, 600, { session: SESSION, tokenS: TOKEN_S });
    await pod.run('long');
    await pod.terminate();
    await pod.writeToken();
    await pod.publish('late');
    await sleep(CALL_S * 1000);
    pod.proxy.cut();
    pod.openGate();

    await pod.exited;
    await pod.expectCompletedOnce('long');
    await pod.expectQueued('late');
  },
);

test.concurrent.each(WORKERS)(
  '$name: after SIGTERM, a result waits for the end of a network outage',
  async (worker) => {
    await using pod = new Pod();
    await pod.start(worker, 600, { session: { graceMs: '1m' } });
    await pod.run('offline');
    await pod.terminate();
    pod.proxy.shut(true);
    pod.openGate();
    await sleep(OUTAGE_S * 1000);
    pod.proxy.shut(false);

    await pod.exited;
    await pod.expectSucceeded('offline');
  },
);

test.concurrent.each(WORKERS)(
  '$name: after SIGTERM, a call outlasts a restart of the broker',
  async (worker) => {
    await using pod = new Pod();
    await pod.start(worker, 600);
    await pod.run('long');
    await pod.terminate();
    await pod.restartBroker();
    pod.openGate();

    await pod.exited;
    await pod.expectCompletedOnce('long');
  },
);

test.concurrent.each(WORKERS.filter(({ hasSteps }) => hasSteps))(
  '$name: after SIGTERM, slow steps move early, a short step runs its inner steps, and a held step does not time out',
  async (worker) => {
    await using pod = new StepsPod();
    await pod.start(worker, 30);
    await pod.runUntil('slow', 'first');
    await pod.publishBlocked('short', ['start', 'first']);
    await sleep(20_000);
    await pod.runUntil('limited', 'first', 'beside');

    await pod.terminate();
    await sleep(10_000);
    pod.open('slow', 'first');
    pod.open('short', 'start');
    await sleep(5000);
    pod.open('short', 'first');
    pod.open('limited', 'first');
    await sleep(7000);
    pod.open('limited', 'beside');

    await pod.expectHandedOver({
      slow: ['beside', 'first'],
      short: ['beside', 'first', 'second'],
      limited: ['beside', 'first'],
    });
  },
);
