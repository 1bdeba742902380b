/** test/e2e/shutdown.test.ts has the cases that must outlast timeouts. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import { suspendAfterQuiet, suspendAtShutdown } from './shutdown/parents.ts';
import { Pod } from './shutdown/pod.ts';
import { StepsPod } from './shutdown/steps.ts';
import type { WorkerProgram } from './shutdown/workers.ts';
import { APP, WORKERS } from './shutdown/workers.ts';

describe.each(WORKERS)('$name after SIGTERM', (worker) => {
  test('the worker starts no more tasks, finishes the running one across a reconnect, and exits with 0', async () => {
    await using pod = new Pod();
    await pod.start(worker, 600);
    await pod.run('long');
    if (!worker.alwaysStops) {
      // An aborted handler keeps its slot in the worker, but not in the broker, which delivers the next task.
      await pod.run('stubborn');
      await pod.hub.cancel({ mailbox: 'jobs', id: 'stubborn' });
      await pod.publish('prefetched');
      await pod.untilState('prefetched', 'running');
    }

    await pod.terminate();
    if (!worker.alwaysStops) await pod.untilState('prefetched', 'queued');
    await pod.publish('late');
    pod.proxy.cut();
    pod.openGate();

    await pod.exited;
    await pod.expectCompletedOnce('long');
    await pod.expectQueued('late');
  });

  test('a task that exceeds the grace period is requeued without using an attempt, with a warning', async () => {
    await using pod = new Pod();
    await pod.start(worker, 0.05);
    await pod.run('long');
    await pod.terminate();
    expect((await pod.exited).stderr).toContain('the grace period has ended');
    await pod.expectQueued('long');
  });
});

describe.each([...WORKERS, APP])('$name without tasks', (worker) => {
  test.each(['crashes', 'freezes'])(
    'if the broker %s a second after the last task, SIGTERM ends the worker without its grace period',
    async (fault) => {
      await using pod = new Pod();
      await pod.start(worker, 600, { session: { heartbeatMs: '10m', timeoutMs: '1h' } });
      pod.openGate();
      await pod.publish('offline');
      await Promise.race([pod.untilState('offline', 'succeeded'), pod.exited]);
      await sleep(1000);
      if (fault === 'crashes') pod.proxy.shut(true);
      else pod.proxy.stall(true);

      pod.exited.child.kill('SIGTERM');
      await pod.exited;
      expect(pod.exited.child.exitCode).toBe(0);
    },
  );
});

async function stopDuringSteps(worker: WorkerProgram): Promise<void> {
  await using pod = new StepsPod();
  await pod.start(worker, 10);
  await pod.runUntil('idle', 'start');
  await pod.runUntil('nested', 'first', 'beside');
  await pod.runUntil('short', 'first');

  await pod.terminate();
  pod.open('short', 'first');
  await Promise.all([pod.expectUndisturbed('short'), sleep(5000)]);
  pod.open('nested', 'first');
  pod.open('idle', 'start');
  await pod.untilState('idle', 'queued');
  pod.open('nested', 'beside');

  await pod.expectHandedOver({ idle: [], nested: ['beside', 'first'] });
}

test.each([
  [
    'after half of the grace period, running steps finish, and the next worker starts the others',
    stopDuringSteps,
  ],
  [
    'a parent that only awaits sub-tasks is suspended, and is not replayed for each of them',
    suspendAfterQuiet,
  ],
  ['SIGTERM suspends a parent at once, unless a replay might repeat its work', suspendAtShutdown],
])('%s', async (_, scenario) => {
  // All SDKs at once, because each mostly waits.
  const failures = WORKERS.filter(({ hasSteps }) => hasSteps).map((worker) =>
    scenario(worker).catch((error: Error) => `${worker.name}: ${error.stack}`),
  );
  expect((await Promise.all(failures)).join('')).toBe('');
});
