import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Backend } from '../network/balancer.ts';
import { TestIndexer } from './cluster-history.ts';
import { NatsServer } from '../nats/server.ts';
import { freePort } from '../network/ports.ts';
import { ServeProcess } from './serve.ts';

/** Three broker processes, their NATS server and an indexer. A broker keeps its name and its ports when it starts again. */
export class ProcessCluster {
  readonly backends: Backend[] = [];
  readonly #dir = mkdtempSync(join(tmpdir(), 'agenthub-cluster-'));
  readonly #processes: ServeProcess[] = [];
  readonly #flags: readonly string[];
  #indexer: TestIndexer | undefined;
  #nats: NatsServer | undefined;

  /** @param flags more flags for `agenthub serve` */
  constructor(flags: readonly string[]) {
    this.#flags = flags;
  }

  /** The gRPC addresses of all brokers, as the SDKs take them. */
  get address(): string {
    return this.backends.map(({ grpcPort }) => `127.0.0.1:${grpcPort}`).join();
  }

  async start(): Promise<void> {
    this.#nats = await NatsServer.start();
    for (let count = 0; count < 3; count++)
      this.backends.push({ grpcPort: await freePort(), httpPort: await freePort() });
    await Promise.all(this.backends.map((_, index) => this.startBroker(index)));
    this.#indexer = new TestIndexer({ nats: { servers: this.#nats.url } });
    await this.#indexer.start();
  }

  async startBroker(index: number): Promise<void> {
    const { grpcPort, httpPort } = this.backends[index]!;
    this.#processes[index] = new ServeProcess(join(this.#dir, `${index}`), [
      ...['--data-log', 'jetstream', '--nats-servers', this.#nats!.url, '--shards', '6'],
      ...['--service-name', `b${index}`, '--grpc-port', `${grpcPort}`, '--http-port', `${httpPort}`],
      ...this.#flags,
    ]);
    await this.#processes[index].ready();
  }

  async killBroker(index: number): Promise<void> {
    await this.#processes[index]!.end('SIGKILL');
  }

  async remove(): Promise<void> {
    await Promise.all(this.#processes.map((broker) => broker.end('SIGKILL')));
    await this.#indexer?.remove();
    await this.#nats?.remove();
    rmSync(this.#dir, { recursive: true, force: true });
  }
}
