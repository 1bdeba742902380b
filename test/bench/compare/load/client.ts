/** The client of a system, and its mode. */
export type ClientSpec =
  | { readonly client: 'agenthub'; readonly batch: number }
  | { readonly client: 'jetstream' }
  | { readonly client: 'rabbitmq'; readonly queueType: 'classic' | 'quorum' }
  | { readonly client: 'bullmq' };

/** Is called with the number of tasks that the worker has just completed. */
export type Completed = (tasks: number) => void;

/** A publisher and a worker, each with its own connection. */
export interface Client {
  /** The number of tasks in each publish. */
  readonly batch: number;
  /** Resolves when the server has acknowledged the tasks. Rejects if it refuses one. */
  publish(payloads: readonly Buffer[]): Promise<unknown>;
  close(): Promise<void>;
}

/** How many unfinished tasks the worker of a broker may hold. */
export const WINDOW = 4096;
