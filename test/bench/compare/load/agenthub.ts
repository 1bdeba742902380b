import { connect } from '../../../../src/client/index.ts';
import type { Client, Completed } from './client.ts';
import { WINDOW } from './client.ts';

const MAILBOX = 'worker';
const OPTIONS = { window: WINDOW };

/** The SDK: batches of tasks, or one promise per task if `batch` is 1. */
export async function openAgentHub(port: number, batch: number, completed: Completed): Promise<Client> {
  const options = { address: `127.0.0.1:${port}`, env: {} };
  const [publisher, worker] = await Promise.all([connect(options), connect(options)]);
  if (batch === 1) await worker.work(MAILBOX, () => completed(1), OPTIONS);
  else {
    await worker.workBatch(
      MAILBOX,
      (deliveries, own) => {
        own.settleAll(deliveries);
        completed(deliveries.length);
      },
      OPTIONS,
    );
  }
  return {
    batch,
    async publish(payloads) {
      if (batch === 1) return publisher.publish({ to: MAILBOX, payload: payloads[0]! });
      const { outcomes } = await publisher.publishBatch(
        payloads.map((payload) => ({ to: MAILBOX, payload })),
      );
      for (const { error } of outcomes) if (error !== undefined) throw error;
      return outcomes;
    },
    async close() {
      await Promise.all([publisher.close(), worker.close()]);
    },
  };
}
