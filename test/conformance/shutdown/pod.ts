import type { PromiseWithChild } from 'node:child_process';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { next } from '../../support/a2a/sidecar.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import type { Proxy } from '../../support/network/proxy.ts';
import { startProxy } from '../../support/network/proxy.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import { keySet, Signer, trustingIssuer } from '../../support/access/signer.ts';
import type { Command } from '../sdk/driver.ts';
import type { WorkerProgram } from './workers.ts';

const ADMIN_TOKEN = 'the-token-of-the-test';
const TOKEN_S = 3600;

/** A worker process with a token file, as in a pod, which reaches a broker of its own through a proxy. */
export class Pod implements AsyncDisposable {
  /** The test's direct connection to the broker. */
  hub!: Hub;
  proxy!: Proxy;
  /** Resolves if the process exits with 0, and otherwise rejects. */
  exited!: PromiseWithChild<{ stderr: string }>;
  private broker!: TestBroker;
  private command!: Command;
  private signer!: Signer;
  private readonly dir = mkdtempSync(join(tmpdir(), 'agenthub-pod-'));
  /** The path that each task has as its payload. */
  readonly gate = join(this.dir, 'gate');
  private readonly resources = new AsyncDisposableStack();

  /** Starts the broker, with its `session` settings, and the worker, whose first token lasts `tokenS` seconds. */
  async start(
    worker: WorkerProgram,
    graceS: number,
    { session = {}, tokenS = TOKEN_S, settings = {} } = {},
  ): Promise<void> {
    const { resources, dir } = this;
    resources.defer(() => rmSync(dir, { recursive: true }));
    const { program, args, env } = await worker.prepare(graceS, resources);
    const port = await this.startBroker(session);
    this.proxy = resources.adopt(await startProxy(port), (proxy) => proxy.close());
    this.hub = resources.use(
      await connect({ address: `127.0.0.1:${port}`, token: ADMIN_TOKEN, logger: false }),
    );
    await this.hub.work('helper', () => 'helped');
    const variables = {
      ...settings,
      AGENTHUB_BROKER_ADDR: this.proxy.address,
      AGENTHUB_CLIENT_TOKEN_FILE: await this.writeToken(tokenS),
    };
    this.command = { program, args, env: { ...env, ...variables } };
    this.startWorker();
  }

  /** Starts the worker's process, or its successor. */
  startWorker(): void {
    const { program, args, env } = this.command;
    this.exited = promisify(execFile)(program, args, { env });
    this.exited.catch(() => {});
    this.resources.adopt(this.exited.child, (child) => void child.kill('SIGKILL'));
  }

  /** Replaces the worker's token with one that is valid for that many seconds, and returns the path of the file. */
  async writeToken(expires = TOKEN_S): Promise<string> {
    return replacedFile(this.dir, 'token', await this.signer.sign('worker', { expires }));
  }

  /** Publishes a task with a single attempt, so that a lost delivery would end the task. */
  async publish(id: string): Promise<void> {
    await this.hub.publish({ to: 'jobs', id, payload: this.gate, maxAttempts: 1, retain: true });
  }

  /** Publishes a task, and waits until its handler runs. */
  async run(id: string): Promise<void> {
    await this.publish(id);
    await Promise.race([next(this.hub.events({ mailbox: 'jobs', id }), 'output'), this.exited]);
  }

  /** Sends SIGTERM, and waits until the worker has detached. */
  async terminate(): Promise<void> {
    this.exited.child.kill('SIGTERM');
    await until(async () => {
      const { mailboxes } = await this.hub.call(Admin.method.listMailboxes, { prefix: 'jobs' });
      return mailboxes[0]?.workers === 0;
    });
  }

  /** Restarts the broker on its port, with its data. */
  restartBroker(): Promise<void> {
    return this.broker.restart();
  }

  /** Lets all handlers continue. */
  openGate(): void {
    writeFileSync(this.gate, '');
  }

  untilState(id: string, state: string): Promise<void> {
    return until(async () => (await this.hub.getTask({ mailbox: 'jobs', id }))?.state === state);
  }

  async expectSucceeded(id: string): Promise<void> {
    expect(await this.hub.getTask({ mailbox: 'jobs', id })).toMatchObject({ state: 'succeeded' });
  }

  async expectQueued(id: string): Promise<void> {
    // The worker may exit before the log has committed the release of its task.
    await until(async () => (await this.hub.getTask({ mailbox: 'jobs', id }))?.state !== 'running');
    expect(await this.hub.getTask({ mailbox: 'jobs', id })).toMatchObject({ state: 'queued', attempts: 0 });
  }

  /** Expects the output and the result of exactly one run of the handler. */
  async expectCompletedOnce(id: string): Promise<void> {
    const seen = { output: '', outcome: '', result: '' };
    for await (const event of this.hub.events({ mailbox: 'jobs', id })) {
      if (event.kind === 'output') seen.output += event.content.text();
      if (event.kind === 'end')
        Object.assign(seen, { outcome: event.result.outcome, result: event.result.text() });
    }
    expect(seen).toEqual({ output: 'started helped', outcome: 'succeeded', result: 'started helped' });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.resources.disposeAsync();
  }

  /** Returns the gRPC port. */
  private async startBroker(session: Record<string, unknown>): Promise<number> {
    this.signer = await Signer.make();
    const jwks = replacedFile(this.dir, 'keys.json', keySet(this.signer));
    const grpc = { port: 0 };
    this.broker = new TestBroker({
      grpc,
      data: { log: 'file' },
      session,
      auth: { adminTokens: [ADMIN_TOKEN] },
      jwt: { ...trustingIssuer(jwks), clockSkewMs: '0' },
    });
    this.resources.defer(() => this.broker.remove());
    await this.broker.start();
    grpc.port = this.broker.embedded.grpcPort;
    return grpc.port;
  }
}
