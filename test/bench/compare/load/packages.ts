import { createRequire } from 'node:module';

const require = createRequire(new URL('../../../../tools/compare/package.json', import.meta.url));

/** The part of `amqplib` that is used. */
export interface Amqp {
  connect(url: string, socket?: { readonly noDelay: boolean }): Promise<AmqpConnection>;
}

/** A connection to RabbitMQ. */
export interface AmqpConnection {
  on(event: 'error' | 'close', listener: () => void): void;
  createChannel(): Promise<AmqpChannel>;
  createConfirmChannel(): Promise<AmqpChannel>;
  close(): Promise<void>;
}

/** A delivered message. */
export interface AmqpMessage {
  readonly content: Buffer;
  readonly properties: { readonly replyTo: string; readonly correlationId: string };
}

/** A channel. Only a confirm channel calls `confirmed`. */
export interface AmqpChannel {
  on(event: 'error' | 'close', listener: () => void): void;
  assertQueue(
    name: string,
    options: { readonly durable: boolean; readonly arguments?: Readonly<Record<string, unknown>> },
  ): Promise<unknown>;
  prefetch(count: number): Promise<unknown>;
  consume(
    queue: string,
    listener: (message: AmqpMessage | null) => void,
    options?: { readonly noAck: boolean },
  ): Promise<unknown>;
  ack(message: AmqpMessage, allUpTo?: boolean): void;
  sendToQueue(
    queue: string,
    content: Buffer,
    options: { readonly persistent: boolean } & Partial<AmqpMessage['properties']>,
    confirmed?: (error: unknown) => void,
  ): boolean;
}

/** The part of `bullmq` that is used. */
export interface BullMq {
  readonly Queue: new (
    name: string,
    options: { readonly connection: object },
  ) => {
    on(event: 'error', listener: () => void): void;
    addBulk(
      jobs: readonly { readonly name: string; readonly data: unknown; readonly opts: object }[],
    ): Promise<unknown>;
    disconnect(): Promise<void>;
    close(): Promise<void>;
  };
  readonly QueueEvents: new (
    name: string,
    options: { readonly connection: object; readonly lastEventId: string },
  ) => {
    on(
      event: 'completed',
      listener: (event: { readonly jobId: string; readonly returnvalue: unknown }) => void,
    ): void;
    on(event: 'failed', listener: (event: { readonly failedReason: string }) => void): void;
    waitUntilReady(): Promise<unknown>;
    close(): Promise<void>;
  };
  readonly Worker: new <Data = string>(
    name: string,
    work: (job: { readonly data: Data }) => Promise<unknown>,
    options: object,
  ) => {
    on(event: 'error', listener: () => void): void;
    waitUntilReady(): Promise<unknown>;
    close(force: boolean): Promise<void>;
  };
}

/** Loads a package of tools/compare. @throws Error if it is not installed. */
export function packageOf<T>(name: 'amqplib' | 'bullmq' | 'ioredis'): T {
  return require(name) as T;
}
