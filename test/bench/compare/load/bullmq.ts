import type { Client, ClientSpec, ClientEvents } from './client.ts';
import type { BullMq } from './packages.ts';
import { packageOf } from './packages.ts';

const QUEUE = 'queue';
const BULK = 100;
const CONCURRENCY = 200;

/** One queue. Jobs are added in bulk, one worker handles many at a time, and completed jobs are removed. */
export async function openBullMq(
  { port }: ClientSpec & { readonly client: 'bullmq' },
  events: ClientEvents,
): Promise<Client> {
  const { Queue, Worker } = packageOf<BullMq>('bullmq');
  const connection = { host: '127.0.0.1', port, retryStrategy: () => 100, maxRetriesPerRequest: null };
  const queue = new Queue(QUEUE, { connection });
  const worker = new Worker(
    QUEUE,
    async ({ data }) => {
      events.delivered(Buffer.from(data, 'latin1'));
      events.completed(1);
    },
    // A job is reassigned when its worker has not renewed the lock for `lockDuration` milliseconds.
    { connection, concurrency: CONCURRENCY, lockDuration: 4000, stalledInterval: 1000, maxStalledCount: 10 },
  );
  queue.on('error', () => {});
  worker.on('error', () => {});
  await worker.waitUntilReady();
  const opts = { removeOnComplete: true, removeOnFail: true };
  return {
    batch: BULK,
    async publish(payloads) {
      const jobs = payloads.map((payload) => ({ name: 'task', data: payload.toString('latin1'), opts }));
      const taken = await queue.addBulk(jobs).then(
        () => true,
        () => false,
      );
      return payloads.map(() => taken);
    },
    async close() {
      await Promise.all([queue.disconnect(), worker.close(true)]).catch(() => {});
    },
  };
}
