import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { filesWith } from '../files.ts';
import { freePort } from '../network/ports.ts';

const BINARY = `${import.meta.dirname}/../../../.tools/bin/nats-server`;

/** Options of a {@link NatsServer}. */
export interface NatsServerOptions {
  /** Default: true. */
  readonly jetstream?: boolean;
  /** Default: `1s`. */
  readonly sync?: 'always' | '1s';
  /** Default: 8 MiB. */
  readonly maxPayload?: number;
  /** The size limit of its store, in bytes. Default: 1 TiB, because each cluster on it reserves its history. */
  readonly maxStore?: number;
  /** The parent of its folder. Default: the temporary folder. */
  readonly folder?: string | undefined;
  /** More lines for the configuration file. */
  readonly more?: string;
}

/** A nats-server on loopback, with its own store. */
export class NatsServer {
  readonly url: string;
  readonly dir: string;
  private readonly head: string;
  private child: ChildProcess | undefined;
  private output = '';

  static async start(options: NatsServerOptions = {}): Promise<NatsServer> {
    const server = new NatsServer(await freePort(), options);
    await server.start();
    return server;
  }

  /**
   * Starts a cluster of servers that do not advertise each other. They may still be electing a leader of JetStream.
   *
   * @param tags the tag of each server
   */
  static async cluster(
    count: number,
    options: NatsServerOptions = {},
    tags: readonly string[] = [],
  ): Promise<NatsServer[]> {
    const ports = await Promise.all(Array.from({ length: count }, freePort));
    const routes = await Promise.all(Array.from({ length: count }, freePort));
    const servers = ports.map(
      (port, index) =>
        new NatsServer(port, {
          ...options,
          more: `server_name: n${index}
            ${index < tags.length ? `server_tags: ["${tags[index]}"]` : ''}
            cluster { name: test, no_advertise: true, listen: "127.0.0.1:${routes[index]}", routes: [${routes
              .map((route) => `"nats://127.0.0.1:${route}"`)
              .join(', ')}] }
            ${options.more ?? ''}`,
        }),
    );
    await Promise.all(servers.map((server) => server.start()));
    return servers;
  }

  private constructor(port: number, options: NatsServerOptions) {
    const {
      jetstream = true,
      sync = '1s',
      maxPayload = 8 * 2 ** 20,
      maxStore = 2 ** 40,
      folder = tmpdir(),
      more = '',
    } = options;
    if (!existsSync(BINARY))
      throw new Error('there is no nats-server to test with; build it: make nats-server');
    this.url = `127.0.0.1:${port}`;
    this.dir = mkdtempSync(join(folder, 'agenthub-nats-'));
    const store = `jetstream { store_dir: "${this.dir}/store", max_file_store: ${maxStore}, sync_interval: ${sync} }`;
    this.head = `listen: "${this.url}"\nmax_payload: ${maxPayload}\n${jetstream ? store : ''}\n`;
    this.configure(more);
  }

  /** Everything that the server has logged. */
  get log(): string {
    return this.output;
  }

  /** The sizes of the files in which it keeps the messages of that stream, in bytes. */
  filesOf(stream: string): number[] {
    const folder = join(this.dir, 'store/jetstream/$G/streams', stream, 'msgs');
    const files = readdirSync(folder).filter((name) => name.endsWith('.blk'));
    return files.map((name) => statSync(join(folder, name)).size);
  }

  /** The files of its store that contain the text, as paths in the store. */
  filesWith(text: string): string[] {
    return filesWith(text, join(this.dir, 'store'));
  }

  private configure(more: string): void {
    writeFileSync(join(this.dir, 'nats.conf'), `${this.head}${more}\n`);
  }

  /** Reloads the configuration, with `more` at its end, while the server runs. Rejects if the server refuses it. */
  async reload(more: string): Promise<void> {
    const before = this.output.length;
    this.configure(more);
    this.child?.kill('SIGHUP');
    while (!/Reloaded server configuration|Failed to reload/.test(this.output.slice(before))) {
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    const failed = /Failed to reload.*/.exec(this.output.slice(before));
    if (failed) throw new Error(failed[0]);
  }

  /** The process, while it runs. */
  get pid(): number | undefined {
    return this.child?.pid;
  }

  /** Starts or restarts the server with its existing store. On another `port`, clients don't find it. */
  async start(port?: number): Promise<void> {
    const child = spawn(
      BINARY,
      ['-c', join(this.dir, 'nats.conf'), ...(port === undefined ? [] : ['-p', `${port}`])],
      { stdio: ['ignore', 'ignore', 'pipe'] },
    );
    this.child = child;
    const before = this.output.length;
    await new Promise<void>((resolve, reject) => {
      child.stderr.on('data', (chunk: Buffer) => {
        this.output += chunk.toString();
        if (this.output.includes('Server is ready', before)) resolve();
      });
      child.once('exit', () => reject(new Error(`nats-server has ended: ${this.output.slice(before)}`)));
    });
  }

  /** Kills the server, as in a crash. The page cache keeps its unflushed writes. */
  kill(): Promise<void> {
    return this.end('SIGKILL');
  }

  /** Shuts the server down. It tells the other servers, so they know at once that its streams are offline. */
  stop(): Promise<void> {
    return this.end('SIGINT');
  }

  private async end(signal: NodeJS.Signals): Promise<void> {
    const { child } = this;
    this.child = undefined;
    if (child === undefined) return;
    const ended = once(child, 'exit');
    child.kill(signal);
    await ended;
  }

  /** Shuts the server down like a terminating pod: it closes its store at once, and its connections gradually. */
  async retire(): Promise<void> {
    this.child?.kill('SIGUSR2');
    while (!this.output.includes('JetStream Shutdown'))
      await new Promise((resolve) => setTimeout(resolve, 20));
  }

  /** Starts a member of a cluster again with an empty store, under that name. The server must not be running. */
  async replace(name: string): Promise<void> {
    const file = join(this.dir, 'nats.conf');
    writeFileSync(file, readFileSync(file, 'utf8').replace(/server_name: \S+/, `server_name: ${name}`));
    rmSync(join(this.dir, 'store'), { recursive: true });
    await this.start();
  }

  /** Saves a copy of its store, for {@link loseSince}. The server must not be running. */
  keepStore(): void {
    rmSync(join(this.dir, 'kept'), { recursive: true, force: true });
    cpSync(join(this.dir, 'store'), join(this.dir, 'kept'), { recursive: true });
  }

  /** Resets its store to that copy, as if the power had failed before a flush. */
  loseSince(): void {
    rmSync(join(this.dir, 'store'), { recursive: true });
    cpSync(join(this.dir, 'kept'), join(this.dir, 'store'), { recursive: true });
  }

  /**
   * Suspends the server until {@link resume}. Resolves when all threads have stopped, which takes a while under load.
   */
  async pause(): Promise<void> {
    const { child } = this;
    child?.kill('SIGSTOP');
    const stat = `/proc/${child?.pid}/stat`;
    do await new Promise((resolve) => setTimeout(resolve, 20));
    while (existsSync(stat) && !readFileSync(stat, 'utf8').includes(') T '));
  }

  resume(): void {
    this.child?.kill('SIGCONT');
  }

  async remove(): Promise<void> {
    await this.kill();
    rmSync(this.dir, { recursive: true, force: true });
  }
}
