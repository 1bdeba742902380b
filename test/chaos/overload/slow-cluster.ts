import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Authority, MountedSecret } from '../../support/access/authority.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { freePort } from '../../support/network/ports.ts';

const COMMAND = [process.execPath, join(import.meta.dirname, 'slow-broker/main.ts')];
const DECLARED_DEAD = /^.*a broker has stopped sending heartbeats.*$/gm;

/** The slow broker processes `b0` and `b1`, with TLS and the default timeouts, and their NATS server. */
export class SlowCluster implements AsyncDisposable {
  /** The latest process of each broker. */
  readonly brokers: ServeProcess[] = [];
  readonly dir = mkdtempSync(join(tmpdir(), 'agenthub-overload-'));
  readonly #authority = new Authority();
  readonly #secret = new MountedSecret(this.#authority.issue(), this.#authority.cert);
  readonly #processes: ServeProcess[] = [];
  #ports: readonly number[] = [];
  #nats: NatsServer | undefined;

  get addresses(): string[] {
    return this.#ports.map((port) => `127.0.0.1:${port}`);
  }

  /** The environment with which an SDK trusts the brokers. */
  get clientEnv(): Record<string, string> {
    return { AGENTHUB_CLIENT_CA_FILE: this.#secret.clientCaFile };
  }

  async start(): Promise<void> {
    this.#nats = await NatsServer.start();
    this.#ports = [await freePort(), await freePort()];
    await Promise.all(this.#ports.map((_, index) => this.startBroker(index)));
  }

  async startBroker(index: number): Promise<void> {
    const flags = [
      ...['--data-log', 'jetstream', '--nats-servers', this.#nats!.url, '--shards', '8'],
      ...['--service-name', `b${index}`, '--grpc-port', `${this.#ports[index]}`, '--log-format', 'json'],
      ...['--tls-cert-file', this.#secret.certFile, '--tls-key-file', this.#secret.keyFile],
    ];
    const broker = new ServeProcess(join(this.dir, `${index}`), flags, {}, COMMAND);
    this.#processes.push((this.brokers[index] = broker));
    await broker.ready();
  }

  /** The name of a broker, for each time that another broker has declared it dead. */
  declaredDead(): string[] {
    return this.#processes
      .flatMap(({ stderr }) => stderr.match(DECLARED_DEAD) ?? [])
      .map((line) => (JSON.parse(line) as { broker: string }).broker.split('-')[0]!);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#processes.map((broker) => broker.end('SIGKILL')));
    await this.#nats?.remove();
    this.#secret.remove();
    rmSync(this.dir, { recursive: true, force: true });
  }
}
