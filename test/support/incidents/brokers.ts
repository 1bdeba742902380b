import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ProcessCluster } from '../brokers/process-cluster.ts';
import { ServeProcess } from '../brokers/serve.ts';
import { freePort } from '../network/ports.ts';

/** Broker processes that keep their data and their ports when they start again. */
export type Brokers = Pick<ProcessCluster, 'address' | 'start' | 'startBroker' | 'killBroker' | 'remove'>;

/** With two attempts, a few failures show whether an outage uses attempts. */
const FLAGS = [
  '--delivery-max-attempts=2',
  '--delivery-backoff-initial-ms=10ms',
  '--delivery-backoff-max-ms=100ms',
  // On a busy machine, a worker may need longer than the default to reconnect, and would then lose its tasks.
  '--session-grace-ms=1m',
];

/** One broker with a file log, or a cluster. */
export function createBrokers(count: 1 | 3): Brokers {
  return count === 1 ? new SingleBroker() : new ProcessCluster(FLAGS);
}

class SingleBroker implements Brokers {
  private readonly dir = mkdtempSync(join(tmpdir(), 'agenthub-incidents-'));
  private port = 0;
  private process: ServeProcess | undefined;

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  async start(): Promise<void> {
    this.port = await freePort();
    await this.startBroker();
  }

  async startBroker(): Promise<void> {
    this.process = new ServeProcess(this.dir, ['--grpc-port', `${this.port}`, ...FLAGS]);
    await this.process.ready();
  }

  async killBroker(): Promise<void> {
    await this.process?.end('SIGKILL');
  }

  async remove(): Promise<void> {
    await this.killBroker();
    rmSync(this.dir, { recursive: true });
  }
}
