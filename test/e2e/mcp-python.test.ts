import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { z } from 'zod';
import { connect } from '../../src/client/index.ts';
import { TestCluster } from '../support/cluster.ts';
import { NatsServer } from '../support/nats-server.ts';
import { ServeProcess } from '../support/serve.ts';

const PYTHON = join(import.meta.dirname, '../../.tools/mcp-client/bin/python');
const SCRIPT = join(import.meta.dirname, 'mcp_client.py');
const TOKEN = 'token-of-the-python-client';

/** Starts a worker at `address`, and runs the Python client in both eras of the protocol. */
async function expectWorkingTools(address: string, httpPorts: readonly string[]) {
  await using hub = await connect({ address, token: TOKEN, env: {}, logger: false });
  const input = z.object({ a: z.number(), b: z.number() });
  await hub.work('type:add', ({ value }) => value.a + value.b, { input });
  await hub.work('type:bad', () => '', { input: { type: 'object', properties: 5 } });
  for (const mode of ['legacy', 'auto']) {
    const { stdout } = await promisify(execFile)(PYTHON, [SCRIPT, mode, TOKEN, ...httpPorts]);
    expect(JSON.parse(stdout)).toMatchObject({
      schemas: { type_add: { required: ['a', 'b'] }, type_bad: { required: ['input'] } },
      sums: ['1', '2', '3'],
      invalid: expect.stringContaining('invalid input: b: '),
      cancel: expect.stringContaining('is cancelled'),
      cancelled: expect.stringContaining('has been cancelled'),
    });
  }
}

test('the Python client uses the tools of three brokers, with each request sent to the next one', async () => {
  await using open = new AsyncDisposableStack();
  const nats = open.adopt(await NatsServer.start(), (server) => server.remove());
  const cluster = open.adopt(new TestCluster(nats, { auth: { tokens: TOKEN } }), (one) => one.remove());
  for (let count = 0; count < 3; count++) await cluster.add();
  const ports = cluster.brokers.map(({ embedded }) => `${embedded.httpPort}`);
  await expectWorkingTools(`127.0.0.1:${cluster.brokers[0]!.embedded.grpcPort}`, ports);
});

test('the Python client uses the tools of a broker with --workers', async () => {
  await using open = new AsyncDisposableStack();
  const nats = open.adopt(await NatsServer.start(), (server) => server.remove());
  const dir = open.adopt(mkdtempSync(join(tmpdir(), 'agenthub-mcp-')), (path) =>
    rmSync(path, { recursive: true }),
  );
  const pod = await ServeProcess.start(dir, [
    ...['--workers', '2', '--data-log', 'jetstream', '--nats-servers', nats.url, '--shards', '4'],
    ...['--auth-tokens', TOKEN],
  ]);
  open.defer(async () => void (await pod.end('SIGTERM')));
  await expectWorkingTools(pod.grpc, [pod.http.split(':')[1]!]);
});
