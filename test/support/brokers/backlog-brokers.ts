import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { BACKLOG_MAILBOX } from '../load/backlog.ts';
import { NatsServer } from '../nats/server.ts';
import { ServeProcess } from './serve.ts';

/** Broker processes that hold a backlog: one on the file log, or three on JetStream. */
export class BacklogBrokers implements AsyncDisposable {
  readonly dir: string;
  readonly #flags: string[];
  readonly #command: readonly string[] | undefined;
  readonly #brokers: ServeProcess[] = [];
  #nats: NatsServer | undefined;
  #peakOfKilled = 0;

  /** @param command runs the CLI. Default: from its source. */
  constructor(flags: readonly string[], command?: readonly string[], folder = tmpdir()) {
    this.#command = command;
    this.dir = mkdtempSync(join(folder, 'agenthub-backlog-'));
    this.#flags = [...flags];
  }

  get address(): string {
    return this.#brokers.map(({ grpc }) => grpc).join();
  }

  /** The highest resident memory that any broker has ever had, in bytes. */
  get peakBytes(): number {
    return Math.max(this.#peakOfKilled, this.peakOfRunning);
  }

  /** Like {@link peakBytes}, without the brokers that were killed. */
  get peakOfRunning(): number {
    return Math.max(...this.#brokers.map(({ pid }) => counterOf(pid, 'status', 'VmHWM') * 1024));
  }

  async start(log: 'file' | 'jetstream'): Promise<void> {
    if (log === 'jetstream') {
      this.#nats = await NatsServer.start({ folder: this.dir });
      this.#flags.push('--data-log=jetstream', `--nats-servers=${this.#nats.url}`);
    }
    await Promise.all(Array.from({ length: this.#nats ? 3 : 1 }, () => this.#add()));
  }

  /** Kills the owner of the backlog, restarts it if it is the only broker, and waits until the backlog is served again. */
  async crash(): Promise<void> {
    const queued = await Promise.all(
      this.#brokers.map((broker) => metricOf(broker, 'agenthub_queued_bytes')),
    );
    this.#peakOfKilled = this.peakBytes;
    const [owner] = this.#brokers.splice(queued.indexOf(Math.max(...queued)), 1);
    await owner!.end('SIGKILL');
    if (!this.#nats) await this.#add();
    await using hub = await connect({ address: this.address, logger: silent });
    while (!(await hub.getTask({ mailbox: BACKLOG_MAILBOX, id: '0' }).catch(() => undefined)))
      await sleep(20);
  }

  /** The sum of a metric over the brokers that run. */
  async metric(series: string): Promise<number> {
    const values = await Promise.all(this.#brokers.map((broker) => metricOf(broker, series)));
    return values.reduce((sum, value) => sum + value, 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#brokers.splice(0).map((broker) => broker.end('SIGKILL')));
    await this.#nats?.remove();
    rmSync(this.dir, { recursive: true, force: true });
  }

  async #add(): Promise<void> {
    const broker = new ServeProcess(
      join(this.dir, `broker-${this.#brokers.length}`),
      this.#flags,
      {},
      this.#command,
    );
    this.#brokers.push(broker);
    await broker.ready();
  }
}

function counterOf(pid: number | undefined, file: string, name: string): number {
  return Number(
    new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(readFileSync(`/proc/${pid}/${file}`, 'utf8'))![1],
  );
}

async function metricOf({ http }: ServeProcess, series: string): Promise<number> {
  const lines = (await (await fetch(`http://${http}/metrics`)).text())
    .split('\n')
    .filter((line) => line.startsWith(series));
  if (lines.length === 0) throw new Error(`there is no metric ${series}`);
  return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
}
