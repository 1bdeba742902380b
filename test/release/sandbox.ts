import type { ChildProcess } from 'node:child_process';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import type { RequestListener, Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { afterAll } from '@jest/globals';
import { NatsServer } from '../support/nats/server.ts';
import { COMPILED, NATS_SYNC } from '../support/brokers/serve.ts';
import { createMockServer } from '../support/network/mock-server.ts';

/** The time limit for a test that starts several processes, in milliseconds. It only ends a test that hangs. */
export const TIMEOUT_MS = 300_000;

/** The environment of all processes: `node` is the Node of the tests, and no variable configures AgentHub. */
const ENV = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('AGENTHUB_'))),
  PATH: `${dirname(process.execPath)}:${process.env['PATH']}`,
  NODE_COMPILE_CACHE: COMPILED,
};

/** A running server. */
export interface ServerProcess {
  /** Sends the signal, and resolves with the exit code. */
  stop(signal: NodeJS.Signals): Promise<number | null>;
  /** @throws Error with its log if it has exited without {@link stop}. */
  checkExit(): void;
}

/** A running `agenthub serve`. */
export interface BrokerProcess extends ServerProcess {
  /** The addresses of its ports, as `host:port`. */
  readonly grpc: string;
  readonly http: string;
}

/** Sandboxes that are not disposed yet. A test that times out never disposes of its own. */
const open = new Set<Sandbox>();
afterAll(() => Promise.all([...open].map((sandbox) => sandbox[Symbol.asyncDispose]())));

/** A temporary folder outside the checkout, with processes that run in it. Disposal removes both. */
export class Sandbox implements AsyncDisposable {
  readonly dir = mkdtempSync(join(tmpdir(), 'agenthub-sandbox-'));
  private readonly children: { child: ChildProcess; closed: Promise<unknown> }[] = [];
  private readonly natsServers: NatsServer[] = [];
  private readonly httpServers: Server[] = [];
  private readonly serverEnv: NodeJS.ProcessEnv;

  /** @param variables further environment variables of brokers and indexers */
  constructor(variables: Readonly<Record<string, string>> = {}) {
    this.serverEnv = { ...ENV, ...NATS_SYNC, ...variables };
    open.add(this);
  }

  /** Runs a program to its end, and resolves with its standard output. Rejects with all its output if it fails. */
  run(file: string, ...args: string[]): Promise<string> {
    return this.runIn(this.dir, file, ...args);
  }

  /** Like {@link run}, with another working directory. */
  async runIn(cwd: string, file: string, ...args: string[]): Promise<string> {
    const running = promisify(execFile)(file, args, { cwd, env: ENV, maxBuffer: Infinity });
    void this.track(running.child);
    const { stdout } = await running.catch((error: Error & { stdout: string }) => {
      throw new Error(`${error.message}${error.stdout}`);
    });
    return stdout;
  }

  /** Starts a program that runs until disposal. */
  start(file: string, ...args: string[]): void {
    void this.track(spawn(file, args, { cwd: this.dir, env: ENV, stdio: 'ignore' }));
  }

  /** Starts a broker with the command line `cli`, by default on free ports, and waits until it is ready. */
  serve(cli: string, ...flags: string[]): Promise<BrokerProcess> {
    return this.startServer(cli, 'serve', ['--grpc-port', '0', ...flags]);
  }

  /** Starts the indexer of a cluster with the flags of its brokers, and waits until it runs. */
  indexer(cli: string, ...flags: string[]): Promise<ServerProcess> {
    return this.startServer(cli, 'indexer', flags);
  }

  /** Starts a NATS server or a cluster, and resolves with the value for `--nats-servers`. */
  async nats(count = 1): Promise<string> {
    const servers = count === 1 ? [await NatsServer.start()] : await NatsServer.cluster(count);
    this.natsServers.push(...servers);
    return servers.map(({ url }) => url).join(',');
  }

  /** Starts an HTTP server in this process, and resolves with its origin. */
  async listen(listener: RequestListener): Promise<string> {
    const server = createMockServer(listener).listen(0, '127.0.0.1');
    this.httpServers.push(server);
    await once(server, 'listening');
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    open.delete(this);
    for (const server of this.httpServers) server.close().closeAllConnections();
    for (const { child } of this.children) child.kill('SIGKILL');
    await Promise.all(this.children.map(({ closed }) => closed));
    await Promise.all(this.natsServers.map((server) => server.remove()));
    rmSync(this.dir, { recursive: true, force: true });
  }

  private async startServer(cli: string, command: string, flags: string[]): Promise<BrokerProcess> {
    const args = [command, '-o', 'json', '--http-port', '0', ...flags];
    const options = { cwd: this.dir, env: this.serverEnv };
    // An installed command may be a shell script, as with pnpm.
    const child = /\.[jt]s$/.test(cli) ? spawn('node', [cli, ...args], options) : spawn(cli, args, options);
    const closed = this.track(child);
    let stderr = '';
    child.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()));
    const [line] = (await Promise.race([once(createInterface(child.stdout), 'line'), closed])) as unknown[];
    if (typeof line !== 'string')
      throw new Error(`agenthub ${command} exited before it was ready: ${stderr}`);
    const { grpc, http } = JSON.parse(line) as { grpc: string; http: string };
    const stop = async (signal: NodeJS.Signals): Promise<number | null> => {
      child.kill(signal);
      await closed;
      return child.exitCode;
    };
    const checkExit = (): void => {
      if (!child.killed && (child.exitCode ?? child.signalCode) !== null)
        throw new Error(`agenthub ${command} has exited: ${stderr}`);
    };
    return { grpc, http, stop, checkExit };
  }

  /** Registers a process for disposal. Resolves when it has ended. */
  private track(child: ChildProcess): Promise<unknown[]> {
    const closed = new Promise<unknown[]>((resolve) => child.once('close', () => resolve([])));
    this.children.push({ child, closed });
    return closed;
  }
}
