import { expect, test } from '@jest/globals';
import type { SampledTask } from '../../../src/obs/flow-sampler.ts';
import { FlowSampler } from '../../../src/obs/flow-sampler.ts';

function send(sampler: FlowSampler, tasks: number, mailboxes: readonly string[]): readonly SampledTask[] {
  for (let index = 0; index < tasks; index++)
    if (sampler.wantsNext()) sampler.add('planner', mailboxes[index % mailboxes.length]!);
  return sampler.take();
}

test('the first 1,000 tasks are all sampled', () => {
  const exact = { requester: 'planner', mailbox: 'a', weight: 1 };
  expect(send(new FlowSampler(), 1000, ['a'])).toEqual(Array.from({ length: 1000 }, () => exact));
});

test('a million tasks that alternate between two mailboxes are estimated from few samples', () => {
  const samples = send(new FlowSampler(), 1_000_000, ['a', 'b']);
  expect(samples.length).toBeLessThan(2500);
  for (const part of Map.groupBy(samples, ({ mailbox }) => mailbox).values()) {
    const estimate = part.reduce((sum, { weight }) => sum + weight, 0);
    expect(Math.abs(estimate - 500_000)).toBeLessThan(75_000);
  }
});

test('after a restart, a single task is sampled again', () => {
  const sampler = new FlowSampler();
  send(sampler, 100_000, ['a']);
  sampler.restart();
  expect(send(sampler, 1, ['b'])).toEqual([{ requester: 'planner', mailbox: 'b', weight: 1 }]);
});
