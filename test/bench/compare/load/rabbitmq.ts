import type { Client, Completed } from './client.ts';
import { WINDOW } from './client.ts';
import type { Amqp, AmqpMessage } from './packages.ts';
import { packageOf } from './packages.ts';

/** One durable queue with publisher confirms. The deliveries of one tick share an acknowledgement. */
export async function openRabbitMq(port: number, queueType: string, completed: Completed): Promise<Client> {
  const dial = () => packageOf<Amqp>('amqplib').connect(`amqp://guest:guest@127.0.0.1:${port}`);
  const [publisher, worker] = await Promise.all([dial(), dial()]);
  const [publishing, working] = [await publisher.createConfirmChannel(), await worker.createChannel()];
  const queue = `tasks-${queueType}`;
  await publishing.assertQueue(queue, { durable: true, arguments: { 'x-queue-type': queueType } });
  await working.prefetch(WINDOW);
  let latest: AmqpMessage | undefined;
  const acknowledge = (): void => {
    working.ack(latest!, true);
    latest = undefined;
  };
  await working.consume(queue, (message) => {
    if (message === null) return;
    if (latest === undefined) process.nextTick(acknowledge);
    latest = message;
    completed(1);
  });
  return {
    batch: 1,
    publish: ([payload]) =>
      new Promise<void>((resolve, reject) => {
        publishing.sendToQueue(queue, payload!, { persistent: true }, (cause) =>
          cause ? reject(new Error('RabbitMQ refused a task', { cause })) : resolve(),
        );
      }),
    async close() {
      await Promise.all([publisher.close(), worker.close()]);
    },
  };
}
