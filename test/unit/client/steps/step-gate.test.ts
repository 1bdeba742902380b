/** What test/conformance/shutdown.test.ts can't control: exact times. */
import { expect, test } from '@jest/globals';
import { GracePeriod } from '../../../../src/client/steps/grace-period.ts';
import { sleep } from '../../../../src/std/clock.ts';
import { JournalBroker } from '../../../support/brokers/journal-broker.ts';

test.each([
  { now: 49, expectedMs: 51, admits: true },
  { now: 49, expectedMs: 52, admits: false },
  { now: 50, expectedMs: 0, admits: false },
  { now: 70, expectedMs: 19, outerStartedAt: 21, admits: true },
  { now: 70, expectedMs: 20, outerStartedAt: 21, admits: false },
  { now: 70, expectedMs: 0, outerStartedAt: 20, admits: false },
])('in a grace period from 0 to 100: %j', ({ now, expectedMs, outerStartedAt, admits }) => {
  const grace = new GracePeriod();
  grace.begin(0, 100);
  grace.begin(10, 1000);
  expect(grace.admits(now, expectedMs, outerStartedAt)).toBe(admits);
});

test.each([
  { graceMs: 900, verdict: 'released' },
  { graceMs: 1500, verdict: 'completed' },
])(
  'after a step of 1 s in an earlier run, $graceMs ms of grace leave a task $verdict',
  async ({ graceMs, verdict }) => {
    const broker = new JournalBroker();
    const hub = await broker.connected();
    const working = hub.work('w', async (_task, { step, attempt }) => {
      await step('slow', () => sleep(broker.clock, 1000));
      if (attempt === 1) throw new Error('the first attempt fails');
      await sleep(broker.clock, 1);
      return step('next', () => 'done');
    });
    await broker.settle();
    broker.deliver();
    await broker.settle();
    broker.clock.advance(1000);
    await broker.serve();
    broker.deliver();
    await broker.settle();

    expect((await working).running).toBe(1);
    void (await working).close({ graceMs });
    for (const ms of [1, 100]) {
      broker.clock.advance(ms);
      await broker.settle();
    }
    expect((await broker.serve())?.verdict.case).toBe(verdict);
  },
);
