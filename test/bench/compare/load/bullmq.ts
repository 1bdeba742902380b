import type { Client, Completed } from './client.ts';
import type { BullMq } from './packages.ts';
import { packageOf } from './packages.ts';

const QUEUE = 'queue';

/** One queue. Jobs are added in bulk, one worker handles many at a time, and completed jobs are removed. */
export async function openBullMq(port: number, completed: Completed): Promise<Client> {
  const { Queue, Worker } = packageOf<BullMq>('bullmq');
  const connection = { host: '127.0.0.1', port, maxRetriesPerRequest: null };
  const queue = new Queue(QUEUE, { connection });
  const worker = new Worker(QUEUE, async () => completed(1), { connection, concurrency: 200 });
  await worker.waitUntilReady();
  const opts = { removeOnComplete: true, removeOnFail: true };
  return {
    batch: 100,
    publish: (payloads) =>
      queue.addBulk(payloads.map((payload) => ({ name: 'task', data: payload.toString('latin1'), opts }))),
    async close() {
      await Promise.all([queue.close(), worker.close(false)]);
    },
  };
}
