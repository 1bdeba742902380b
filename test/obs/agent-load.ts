import { setTimeout } from 'node:timers/promises';
import type { Hub } from '../../src/client/index.ts';
import { OUTAGE_RETRY, RetryLater } from '../../src/client/index.ts';
import { until } from '../support/inbox.ts';

const OVERLOADED = Object.assign(new Error('overloaded'), { status: 503, headers: { 'retry-after': '2' } });

/** Runs agents that pay, retry, sleep, ask, hold, only fail, exceed their time limit and meet an outage, until `isStopped` returns true. */
export async function runAgents(hub: Hub, isStopped: () => boolean): Promise<void> {
  await hub.work('type:research', async (_, { step, sleep, ask }) => {
    const retry = { maxAttempts: 2, backoffMs: 1 };
    await step('search', ({ attempt }) => attempt > 1 || Promise.reject(new Error('no result')), {
      retry,
      cost: 40,
    });
    await step('model', () => setTimeout(300), { cost: 900 });
    await sleep(5000);
    await ask('Publish the report?', { answer: {} });
  });
  await hub.work('type:chat', (_, { step }) =>
    step('model', () => Promise.reject(OVERLOADED), { retry: OUTAGE_RETRY }),
  );
  await hub.work('type:crawl', () => setTimeout(200));
  await hub.work('type:render', () => {});
  await hub.work('type:render', () => Promise.reject(new Error('no GPU')));
  await hub.work('type:mail', () => Promise.reject(new RetryLater(10_000, { holdMailbox: true })));
  const newer = await hub.work('type:billing', (_, { ask }) => ask('Pay?', { answer: {} }), { version: 1 });
  const held = await hub.publish({ to: 'type:billing' });
  await until(async () => (await hub.getTask(held))?.state === 'suspended');
  await newer.close();
  await hub.work('type:billing', () => {});
  await hub.answer(held, 'yes');
  const tasks = [
    { to: 'type:research' },
    { to: 'type:chat' },
    { to: 'type:mail' },
    { to: 'type:render' },
    { to: 'type:crawl', maxRunMs: 50, maxAttempts: 1 },
  ];
  while (!isStopped()) {
    await hub.publishBatch(tasks).catch(() => {});
    await setTimeout(1000);
  }
}
