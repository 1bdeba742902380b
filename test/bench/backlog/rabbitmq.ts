import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { BACKLOG_WINDOW, numberedPayload, numberOf, sendAll } from '../../support/load/backlog.ts';
import type { Amqp } from '../compare/load/packages.ts';
import { packageOf } from '../compare/load/packages.ts';
import { rabbitMq } from '../compare/servers.ts';
import { evict } from './files.ts';

const QUEUE = 'documents';

/** Fills a durable lazy queue of RabbitMQ, and returns the bytes per second of draining it from a cold cache. */
export async function drainRabbitMq(folder: string, count: number, bytes: number): Promise<number> {
  const dir = mkdtempSync(join(folder, 'rabbitmq-'));
  const { daemons, beside = [] } = await rabbitMq({ queue: 'durable', nodes: 1 })(dir);
  try {
    const url = `amqp://guest:guest@127.0.0.1:${daemons[0]!.options.port}`;
    const connection = await packageOf<Amqp>('amqplib').connect(url, { noDelay: true });
    const channel = await connection.createConfirmChannel();
    await channel.assertQueue(QUEUE, { durable: true, arguments: { 'x-queue-mode': 'lazy' } });
    const send = (number: number): Promise<void> =>
      new Promise((resolve, reject) => {
        channel.sendToQueue(QUEUE, numberedPayload(number, bytes), { persistent: true }, (cause) =>
          cause ? reject(new Error('RabbitMQ refused a message', { cause })) : resolve(),
        );
      });
    await sendAll(0, count, send);
    evict(dir);
    await channel.prefetch(BACKLOG_WINDOW);
    const started = performance.now();
    const { promise, resolve, reject } = Promise.withResolvers<number>();
    let left = count;
    await channel.consume(QUEUE, (message) => {
      if (!message || numberOf(message.content) < 0) return reject(new Error('RabbitMQ lost a message'));
      channel.ack(message);
      if (--left === 0) resolve(performance.now() - started);
    });
    const ms = await promise;
    await connection.close();
    return ((count * bytes) / ms) * 1000;
  } finally {
    await Promise.all([...daemons, ...beside].map((daemon) => daemon.kill()));
    rmSync(dir, { recursive: true, force: true });
  }
}
