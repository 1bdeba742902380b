import { afterEach } from '@jest/globals';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ConnectionOptions, NatsConnection } from 'nats';
import { connect } from 'nats';
import type { NatsStoreOptions } from '../../../src/cluster/nats/store.ts';
import { NatsStore } from '../../../src/cluster/nats/store.ts';
import type { JetStreamLog, JetStreamLogOptions } from '../../../src/log/jetstream/jetstream-log.ts';
import { sleep } from '../../../src/std/clock.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';
import { openJetStream } from './jetstream.ts';
import type { NatsServerOptions } from './server.ts';
import { NatsServer } from './server.ts';

const RETRY_MS = 100;
const RETRY_LIMIT_MS = 180_000;

/** Opens NATS servers and their clients, and closes them after each test. Logs and stores have the prefix `t`. */
export class NatsFixtures {
  private readonly cleanups: (() => unknown)[] = [];

  constructor() {
    afterEach(async () => {
      for (const cleanup of this.cleanups.splice(0).reverse()) await cleanup();
    });
  }

  /** Runs `cleanup` after the test, before those that were registered earlier. */
  defer(cleanup: () => unknown): void {
    this.cleanups.push(cleanup);
  }

  async server(options: NatsServerOptions = {}): Promise<NatsServer> {
    const server = await NatsServer.start(options);
    this.defer(() => server.remove());
    return server;
  }

  /** Three servers, named `n0` to `n2`. */
  async cluster(options: NatsServerOptions = {}): Promise<NatsServer[]> {
    const servers = await NatsServer.cluster(3, options);
    this.defer(() => Promise.all(servers.map((server) => server.remove())));
    return servers;
  }

  /** A plain client, without any code of the broker. */
  async client(servers: string | string[], options: ConnectionOptions = {}): Promise<NatsConnection> {
    const nats = await connect({ servers, maxReconnectAttempts: -1, reconnectTimeWait: 100, ...options });
    this.defer(() => nats.close());
    return nats;
  }

  async log(url: string, options: Partial<JetStreamLogOptions> = {}): Promise<JetStreamLog> {
    const log = await openJetStream(url, { prefix: 't', ...options });
    this.defer(() => log.close());
    return log;
  }

  async store(url: string, options: Partial<NatsStoreOptions> = {}): Promise<NatsStore> {
    const store = await NatsStore.open({
      servers: [url],
      prefix: 't',
      replicas: 1,
      storage: 'file',
      maxBytesPerShard: 0,
      clock: systemClock,
      logger: silent,
      name: 'test',
      ...options,
    });
    this.defer(() => store.close());
    return store;
  }

  /** Writes a temporary file, and returns its path. */
  file(content: string | Uint8Array): string {
    const dir = mkdtempSync(join(tmpdir(), 'agenthub-nats-file-'));
    this.defer(() => rmSync(dir, { recursive: true }));
    writeFileSync(join(dir, 'file'), content);
    return join(dir, 'file');
  }
}

/** A logger that keeps each warning and error as one line: the message, then the fields as JSON. */
export function recordingLogger(): { readonly logger: Logger; readonly lines: readonly string[] } {
  const lines: string[] = [];
  const record: Logger['warn'] = (fields, message) => void lines.push(`${message} ${JSON.stringify(fields)}`);
  return { logger: { ...silent, warn: record, error: record }, lines };
}

/** The names of all streams, sorted. */
export async function streamNames(nats: NatsConnection): Promise<string[]> {
  const jsm = await nats.jetstreamManager();
  return (await jsm.streams.names().next()).sort();
}

/**
 * Repeats an operation until it succeeds, as is necessary while NATS servers elect leaders.
 * After `limitMs`, by default three minutes, it rejects with the last error, which a timeout of the test would not show.
 */
export async function eventually<T>(operation: () => Promise<T>, limitMs = RETRY_LIMIT_MS): Promise<T> {
  const deadline = Date.now() + limitMs;
  for (;;) {
    try {
      return await operation();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await sleep(systemClock, RETRY_MS);
    }
  }
}
