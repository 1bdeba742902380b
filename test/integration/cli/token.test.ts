import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { Command } from 'commander';
import { Cli } from '../../../src/cli/cli.ts';
import { systemClock } from '../../../src/std/system.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Authority } from '../../support/access/authority.ts';
import { until } from '../../support/inbox.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-token-'));
afterAll(() => rmSync(dir, { recursive: true }));

const { start } = brokers();

test('a command without a session reads its token file again when the broker refuses the token', async () => {
  const { grpcPort } = (await start({ auth: { tokens: ['the-token-after-the-rotation'] } })).embedded;
  const terminal = new TestTerminal({
    AGENTHUB_BROKER_ADDR: `127.0.0.1:${grpcPort}`,
    AGENTHUB_CLIENT_TOKEN_FILE: replacedFile(dir, 'token', 'the-token-before-the-rotation'),
  });
  using caller = new Cli(terminal, systemClock, '0.0.0').caller(new Command());
  const listTasks = () => caller.call(Broker.method.listTasks, { mailbox: 'jobs' });
  await expect(listTasks()).rejects.toMatchObject({ code: 'unauthenticated' });
  replacedFile(dir, 'token', 'the-token-after-the-rotation');
  expect(await Promise.all([listTasks(), listTasks()])).toMatchObject([{ tasks: [] }, { tasks: [] }]);
});

test('the session of a command waits while its token file is empty', async () => {
  const token = 'the-token-of-the-worker';
  const auth = { tokens: [token], adminTokens: ['the-token-of-the-administrator'] };
  const first = await start({ auth });
  const port = first.embedded.grpcPort;
  const terminal = new TestTerminal({
    AGENTHUB_BROKER_ADDR: `127.0.0.1:${port}`,
    AGENTHUB_CLIENT_TOKEN_FILE: replacedFile(dir, 'token', token),
  });
  await using hub = await new Cli(terminal, systemClock, '0.0.0').connect(new Command());
  replacedFile(dir, 'token', '');
  await first.stop();
  await start({ auth, grpc: { port } });
  await until(() => terminal.stderr.text.includes("can't get the token"));
  replacedFile(dir, 'token', token);
  expect(await hub.publish({ to: 'jobs' })).toMatchObject({ mailbox: 'jobs' });
});

test('a command without a session reconnects with a renewed certificate', async () => {
  const server = new Authority();
  const pair = server.issue();
  const [certFile, keyFile] = [
    replacedFile(dir, 'tls.crt', pair.cert),
    replacedFile(dir, 'tls.key', pair.key),
  ];
  /** Issues the certificate of the client, and starts a broker that accepts no other. */
  const renew = (name: string, port: number) => {
    const authority = new Authority(name);
    const { cert, key } = authority.issue('alice');
    replacedFile(dir, 'cert', cert);
    replacedFile(dir, 'key', key);
    const clientCaFile = replacedFile(dir, name, authority.cert);
    return start({ tls: { certFile, keyFile, clientCaFile }, auth: { certificates: 'cn' }, grpc: { port } });
  };
  const first = await renew('old', 0);
  const port = first.embedded.grpcPort;
  const terminal = new TestTerminal({
    AGENTHUB_BROKER_ADDR: `127.0.0.1:${port}`,
    AGENTHUB_CLIENT_CA_FILE: replacedFile(dir, 'ca', server.cert),
    AGENTHUB_CLIENT_CERT_FILE: join(dir, 'cert'),
    AGENTHUB_CLIENT_KEY_FILE: join(dir, 'key'),
  });
  using caller = new Cli(terminal, systemClock, '0.0.0').caller(new Command());
  const listTasks = () => caller.call(Broker.method.listTasks, { mailbox: 'jobs' });
  await listTasks();
  await first.stop();
  await renew('new', port);
  expect(await listTasks()).toMatchObject({ tasks: [] });
});
