import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { z } from 'zod';
import { connect } from '../../src/client/index.ts';
import { Authority } from '../support/access/authority.ts';
import { TestCluster } from '../support/brokers/cluster.ts';
import { Inbox } from '../support/inbox.ts';
import { NatsServer } from '../support/nats/server.ts';
import { ProcessCluster } from '../support/brokers/process-cluster.ts';
import { ServeProcess } from '../support/brokers/serve.ts';

const PYTHON = join(import.meta.dirname, '../../.tools/mcp-client/bin/python');
const SCRIPT = join(import.meta.dirname, 'mcp_client.py');
const TOKEN = 'token-of-the-python-client';

/** Calls one tool with a new client, and returns the text of the result. `tls` has the files of mutual TLS. */
async function callTool(url: string, name: string, args: object, ...tls: string[]): Promise<string> {
  const script = join(import.meta.dirname, 'mcp_call.py');
  const { stdout } = await promisify(execFile)(PYTHON, [script, url, name, JSON.stringify(args), ...tls]);
  return stdout.trim();
}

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

test('a call fails when its broker is killed, and the other brokers and the restarted one have its task', async () => {
  await using open = new AsyncDisposableStack();
  const cluster = open.adopt(new ProcessCluster([]), (one) => one.remove());
  await cluster.start();
  const urls = cluster.backends.map(({ httpPort }) => `http://127.0.0.1:${httpPort}/mcp`);
  await using hub = await connect({ address: cluster.address, env: {}, logger: false });
  const started = new Inbox<string>();
  const gate = Promise.withResolvers<string>();
  await hub.work('slow', (task) => (started.push(task.id), gate.promise));

  const failed = expect(callTool(urls[0], 'ask_agent', { agent: 'slow', task: 'x' })).rejects.toThrow(
    'Traceback',
  );
  const id = await started.next();
  await cluster.killBroker(0);
  await failed;
  expect(await callTool(urls[1], 'list_tasks', { agent: 'slow' })).toContain(id);
  gate.resolve('finished');
  expect(await callTool(urls[2], 'get_result', { task_id: id })).toBe('finished');
  await cluster.startBroker(0);
  expect(await callTool(urls[0], 'get_result', { task_id: id })).toBe('finished');
}, 120_000);

test('a client certificate gives the Python client the permissions of its name', async () => {
  await using open = new AsyncDisposableStack();
  const dir = open.adopt(mkdtempSync(join(tmpdir(), 'agenthub-mcp-')), (path) =>
    rmSync(path, { recursive: true }),
  );
  const file = (name: string, text: string) => (writeFileSync(join(dir, name), text), join(dir, name));
  const [authority, foreign] = [0, 1].map(() => new Authority());
  const ca = file('ca.pem', authority.cert);
  const identity = (name: string, issuer = authority) =>
    file(`${name}.pem`, Object.values(issuer.issue(name)).join(''));
  const policy = [
    { who: ['cert:worker'], work: ['echo'], be: ['echo'] },
    { who: ['cert:ann'], publish: ['echo'], be: ['ann'] },
    { who: ['cert:bob'], be: ['bob'] },
  ];
  const own = identity('localhost');
  const pod = await ServeProcess.start(join(dir, 'data'), [
    ...['--tls-cert-file', own, '--tls-key-file', own, '--tls-client-ca-file', ca],
    ...[
      '--auth-certificates',
      'cn',
      '--auth-policy-file',
      file('policy.json', JSON.stringify({ rules: policy })),
    ],
  ]);
  open.defer(async () => void (await pod.end('SIGTERM')));
  const tls = { ca: authority.cert, ...authority.issue('worker') };
  await using hub = await connect({ address: pod.grpc, tls, env: {}, logger: false });
  await hub.work('echo', (task) => `${task.text()}, ${task.requester}`);

  const ask = (...certificate: string[]) =>
    callTool(`https://${pod.http}/mcp`, 'ask_agent', { agent: 'echo', task: 'Hello' }, ca, ...certificate);
  expect(await ask(identity('ann'))).toBe('Hello, ann');
  expect(await ask(identity('bob'))).toMatch(/cert:bob may not/);
  await expect(ask()).rejects.toThrow(/HTTP 401: .*certificate/);
  await expect(ask(identity('ann', foreign))).rejects.toThrow(/HTTP 401: .*certificate/);
}, 120_000);
