import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { connect, RetryLater } from '../../src/client/index.ts';
import { until } from '../support/inbox.ts';
import type { Deployment } from './deployment.ts';
import { oneBroker, threeBrokers } from './deployment.ts';

const SETTINGS = { shards: 6 };

describe.each([
  ['one broker', oneBroker],
  ['three brokers', threeBrokers],
])('%s', (_name, deploy) => {
  let deployment: Deployment;
  let hub: Hub;
  beforeAll(async () => {
    deployment = await deploy(SETTINGS);
    hub = await connect({ address: `127.0.0.1:${deployment.far.embedded.grpcPort}`, env: {}, logger: false });
  });
  afterAll(async () => {
    await hub.close({ graceMs: 0 });
    await deployment.remove();
  });

  /** Names that are spread over all shards. */
  const mailboxesOf = (prefix: string): string[] => Array.from({ length: 6 }, (_, index) => `${prefix}-${index}`);

  test('mailboxes with a shared concurrency limit run that many tasks together, and all are served', async () => {
    await hub.setThrottle('gpu-*', '2 shared gpu');
    let [running, peak] = [0, 0];
    const finishers: (() => void)[] = [];
    for (const mailbox of mailboxesOf('gpu')) {
      await hub.work({ mailbox, concurrency: 4 }, async () => {
        peak = Math.max(peak, ++running);
        await new Promise<void>((finish) => finishers.push(finish));
        running--;
      });
    }
    const results = mailboxesOf('gpu').flatMap((to) => [hub.request({ to }), hub.request({ to })]);
    for (let left = results.length; left > 0; left--) {
      await until(() => finishers.length >= Math.min(2, left));
      finishers.shift()!();
    }
    await Promise.all(results);
    expect(peak).toBe(2);
  });

  test('mailboxes with a shared cost limit get back what a handler has not used', async () => {
    await hub.setThrottle('llm-*', '100 cost/1h shared llm');
    const mailboxes = mailboxesOf('llm');
    for (const mailbox of mailboxes) await hub.work(mailbox, (_task, context) => context.reportCost(10));
    // Together the estimates are more than the limit.
    await Promise.all(mailboxes.map((to) => hub.request({ to, cost: 50 })));
    await hub.request({ to: 'llm-0', cost: 40 });
    await hub.publish({ to: 'llm-1', id: 'over', cost: 31 });
    await until(async () => (await hub.getTask({ mailbox: 'llm-1', id: 'over' }))?.waitsFor === 'throttle');
    await hub.removeThrottle('llm-*');
    await until(async () => (await hub.getTask({ mailbox: 'llm-1', id: 'over' }))?.state === 'succeeded');
  });

  test('a handler that holds its mailbox keeps the other tasks from starting', async () => {
    const mailbox = deployment.name('refused');
    await hub.publishBatch(['a', 'b', 'c'].map((id) => ({ to: mailbox, id })));
    const started: string[] = [];
    await hub.work(mailbox, ({ id }) => {
      started.push(id);
      throw new RetryLater(3_600_000, { holdMailbox: true });
    });
    await until(async () => (await hub.getTask({ mailbox, id: 'c' }))?.waitsFor === 'throttle');
    expect(started).toEqual(['a']);
  });
});
