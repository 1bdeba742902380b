/** How a client reaches its servers. */
export type ClientSpec =
  | { readonly client: 'agenthub'; readonly port: number; readonly batch: number }
  | { readonly client: 'bare'; readonly port: number; readonly batch: number }
  | {
      readonly client: 'jetstream';
      readonly servers: readonly string[];
      readonly storage: 'memory' | 'file';
      readonly replicas: number;
    }
  | {
      readonly client: 'rabbitmq';
      readonly ports: readonly number[];
      readonly queue: 'transient' | 'durable' | 'quorum';
      readonly replicas: number;
    }
  | { readonly client: 'bullmq'; readonly port: number };

/** Is notified of deliveries and completions. */
export interface ClientEvents {
  /** A worker has received the task, and completes it at once. */
  delivered(payload: Uint8Array): void;
  /** Tasks were completed, as far as the worker knows. */
  completed(tasks: number): void;
}

/** A publisher and a worker, each with its own connection. */
export interface Client {
  /** The preferred batch size. */
  readonly batch: number;
  /** Publishes tasks, and returns for each whether it was acknowledged. Never rejects. */
  publish(payloads: readonly Buffer[]): Promise<readonly boolean[]>;
  close(): Promise<void>;
}
