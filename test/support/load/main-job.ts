import { expect } from '@jest/globals';
import type { ConnectOptions, Hub, TaskInput, TaskResult } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { EventBus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import type { TestBroker } from '../brokers/broker.ts';
import { until } from '../inbox.ts';

/**
 * Exercises the main features of a broker: tasks are published in every way, processed, retried and cancelled, and
 * their results arrive. `near` and `far` may be two brokers of one cluster.
 */
export async function mainJob(near: TestBroker, far = near, options: ConnectOptions = {}): Promise<void> {
  const open = ({ embedded }: TestBroker, agent: string): Promise<Hub> =>
    connect({ address: `127.0.0.1:${embedded.grpcPort}`, agent, logger: false, ...options });
  await using requester = await open(near, 'asker');
  await using worker = await open(far, 'clerk');
  const reported = Promise.withResolvers<number>();
  const begun = Promise.withResolvers<void>();
  const aborted = Promise.withResolvers<void>();
  for (const mailbox of ['clerk', { capability: 'file' }]) {
    await worker.work(mailbox, async (task, { attempt, progress, signal }) => {
      if (task.type === 'long') {
        progress(50);
        await reported.promise;
      } else if (task.type === 'flaky' && attempt === 1) {
        throw new Error('no paper');
      } else if (task.type === 'endless') {
        signal.addEventListener('abort', () => aborted.resolve());
        begun.resolve();
        await aborted.promise;
      }
      return `${task.text()} is done`;
    });
  }

  const request = async (task: TaskInput): Promise<string> => {
    const onProgress = ({ percent }: { readonly percent: number }): void => reported.resolve(percent);
    return (await requester.request({ ...task, payload: 'it' }, { onProgress })).text();
  };
  expect(await request({ capability: 'file' })).toBe('it is done');
  expect(await request({ to: 'clerk', type: 'flaky', backoffMs: 1 })).toBe('it is done');
  expect(await request({ to: 'clerk', type: 'long' })).toBe('it is done');
  expect(await reported.promise).toBe(50);

  const results = requester.results();
  // Results from different shards arrive in any order.
  const outcomes = new Map<string, string>();
  const outcomeOf = async (id: string): Promise<string> => {
    while (!outcomes.has(id)) {
      const { value } = (await results.next()) as { value: TaskResult };
      outcomes.set(value.taskId, value.outcome);
    }
    return outcomes.get(id)!;
  };
  const batch = await requester.publishBatch([{ to: 'clerk' }, { capability: 'file' }]);
  for (const { id } of batch.outcomes) expect(await outcomeOf(id)).toBe('succeeded');

  const endless = await requester.publish({ to: 'clerk', type: 'endless' });
  await begun.promise;
  expect(await requester.cancel(endless)).toBe('cancelled');
  await aborted.promise;
  expect(await outcomeOf(endless.id)).toBe('cancelled');

  const names = { requesterAgentId: 'asker', responderAgentId: 'clerk' };
  await requester.call(EventBus.method.publishTask, { task: { taskId: 'bus', taskType: 'file', ...names } });
  expect(await outcomeOf('bus')).toBe('succeeded');

  // A cluster learns of new agents within half a second.
  let broadcast = await requester.publish({ to: '*' });
  await until(async () => {
    if (broadcast.recipients === 0) broadcast = await requester.publish({ to: '*' });
    return broadcast.recipients === 1;
  });
  expect(await outcomeOf(broadcast.id)).toBe('succeeded');
}
