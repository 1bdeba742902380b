import { loadConfig } from '../../../src/config/load.ts';
import type { RunningServer } from '../../../src/server/server.ts';
import { startServer } from '../../../src/server/server.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { serveCalls } from '../child.ts';
import { partOf } from '../sampling.ts';
import { UsageProbe } from '../usage.ts';

/** The broker under test, alone in its process. */
const probe = new UsageProbe();
let hub: RunningServer | undefined;
let startedWith: Readonly<Record<string, string>> = {};

const logger: Logger = {
  debug() {},
  info() {},
  warn: (fields, message) => console.error('broker:', message, fields),
  error: (fields, message) => console.error('broker:', message, fields),
  child: () => logger,
};

const calls = {
  /** Starts the broker with these flags, and returns its ports. */
  async start(flags: Readonly<Record<string, string>>): Promise<{ grpc: number; http: number }> {
    const { config } = loadConfig({ env: {}, flags: { 'grpc-port': '0', 'http-port': '0', ...flags } });
    const isFirst = hub === undefined;
    hub = await startServer(config, logger);
    void hub.failed.then((error) => {
      console.error('the broker has failed:', error);
      process.exit(1);
    });
    // A long-running broker has had a full collection, which changes the cost of later ones.
    if (isFirst) globalThis.gc?.();
    startedWith = { ...flags, 'grpc-port': String(hub.grpcPort) };
    return { grpc: hub.grpcPort, http: hub.httpPort };
  },
  /** Stops the broker gracefully, and starts it again on the same port. */
  async restart(): Promise<void> {
    await hub?.stop();
    await calls.start(startedWith);
  },
  usage: (options: { readonly collect: boolean }) => probe.read(options),
  /** The objects and buffers that only a full collection could free, in bytes. */
  oldBytes(): number {
    // Buffers are freed by another thread, which the next collection waits for.
    for (let round = 0; round < 3; round++) globalThis.gc?.({ type: 'minor' });
    const { heapUsed, arrayBuffers } = process.memoryUsage();
    return heapUsed + arrayBuffers;
  },
  /** Which of these mailboxes the broker owns. */
  owned: (mailboxes: readonly string[]): string[] =>
    mailboxes.filter((mailbox) => hub?.broker.ownerOf(mailbox) !== undefined),
  /** How many shards the broker serves. */
  shards: (): number => hub?.broker.owners.length ?? 0,
  /** The share of this thread's busy time that it spends in `file`, measured for `ms` milliseconds. */
  partOf: ({ file, ms }: { readonly file: string; readonly ms: number }): Promise<number> => partOf(file, ms),
  forgetPauses: () => probe.reset(),
  /** Number of tasks that have not ended, and the bytes of the log that they keep in memory. */
  held: (): { tasks: number; bytes: number } => ({
    tasks: hub?.broker.owners.reduce((sum, { state }) => sum + state.tasks.count, 0) ?? 0,
    bytes: hub?.broker.owners.reduce((sum, { state }) => sum + state.batches.retainedBytes, 0) ?? 0,
  }),
};

/** The functions that this process offers. */
export type BrokerCalls = typeof calls;

serveCalls(calls, () => hub?.stop());
