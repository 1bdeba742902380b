import { AckPolicy, connect, RetentionPolicy } from 'nats';
import type { Client, Completed } from './client.ts';
import { WINDOW } from './client.ts';

const STREAM = 'queue';
const CONSUMER = 'workers';

/** A work queue in files, with one message per task. Publishes are acknowledged by the server, and deliveries one by one. */
export async function openJetStream(port: number, completed: Completed): Promise<Client> {
  const options = { servers: `127.0.0.1:${port}` };
  const [publisher, worker] = await Promise.all([connect(options), connect(options)]);
  const { streams, consumers } = await publisher.jetstreamManager();
  const retention = RetentionPolicy.Workqueue;
  await streams.add({ name: STREAM, subjects: [STREAM], retention });
  await consumers.add(STREAM, {
    durable_name: CONSUMER,
    ack_policy: AckPolicy.Explicit,
    max_ack_pending: 10_000,
  });
  const consumer = await worker.jetstream().consumers.get(STREAM, CONSUMER);
  const messages = await consumer.consume({
    max_messages: WINDOW,
    callback(message) {
      message.ack();
      completed(1);
    },
  });
  const js = publisher.jetstream({ timeout: 30_000 });
  return {
    batch: 1,
    publish: ([payload]) => js.publish(STREAM, payload),
    async close() {
      messages.stop();
      await Promise.all([publisher.close(), worker.close()]);
    },
  };
}
