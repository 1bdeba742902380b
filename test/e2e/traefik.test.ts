import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import { connect } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { create, toBinary } from '@bufbuild/protobuf';
import { status } from '@grpc/grpc-js';
import { expect, test } from '@jest/globals';
import { Broker } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { ClientFrameSchema } from '../../src/wire/gen/agenthub/v1/session_pb.ts';
import { pathOf } from '../../src/wire/native/service.ts';
import { ServeProcess } from '../support/brokers/serve.ts';
import { until } from '../support/inbox.ts';
import { outcomeOf } from '../support/network/echo-service.ts';
import { grpcMessage } from '../support/network/http2.ts';
import { freePort } from '../support/network/ports.ts';

const ROOT = join(import.meta.dirname, '../..');
const TOKEN = 'agent-0123456789abcdef0123456789abcdef';
const CONNECT = pathOf(Broker.method.connect);
const HELLO = grpcMessage(
  toBinary(ClientFrameSchema, create(ClientFrameSchema, { hello: { incarnation: 1 } })),
);

/** Starts a broker, and Traefik with the documented configuration. */
async function startBehindTraefik() {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-traefik-'));
  const flags = ['--data-log', 'memory', '--auth-tokens', TOKEN, '--session-timeout-ms', '5m'];
  const broker = await ServeProcess.start(dir, flags);
  const address = `127.0.0.1:${await freePort()}`;
  const [, section] = readFileSync(join(ROOT, 'docs/operating/proxies.md'), 'utf8').split('\n## Traefik\n');
  const [statics, routes] = [...section.matchAll(/```yaml\n([^]*?)```/g)].map(([, yaml]) => yaml);
  writeFileSync(join(dir, 'routes.yaml'), routes.replace('broker:50051', broker.grpc));
  writeFileSync(
    join(dir, 'traefik.yaml'),
    `${statics.replace(':8443', address)}
global: { checkNewVersion: false, sendAnonymousUsage: false }
providers: { file: { filename: routes.yaml } }`,
  );
  const traefik = spawn(join(ROOT, '.tools/bin/traefik'), { cwd: dir, stdio: 'ignore' });
  await once(traefik, 'spawn');
  const isRouted = async () => {
    const client = connect(`http://${address}`).on('error', () => {});
    const outcome = await outcomeOf(open(client, CONNECT, 'wrong').end());
    client.destroy();
    return outcome.status === status.UNAUTHENTICATED;
  };
  await until(isRouted);
  const client = connect(`http://${address}`, { maxSessionMemory: 1000 });
  return {
    client,
    async [Symbol.asyncDispose]() {
      client.destroy();
      traefik.kill('SIGKILL');
      await broker.end('SIGTERM');
      rmSync(dir, { recursive: true, force: true });
    },
  };
}

function open(client: ClientHttp2Session, path: string, token: string): ClientHttp2Stream {
  const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' };
  return client.request({ ...headers, authorization: `Bearer ${token}` }).on('error', () => {});
}

test.each([
  ['with a wrong token', CONNECT],
  ['of an unknown method', '/no/such'],
])('a session behind Traefik survives 2,000 open calls %s', async (_, path) => {
  await using proxy = await startBehindTraefik();
  const session = open(proxy.client, CONNECT, TOKEN);
  const outcome = outcomeOf(session);
  session.write(HELLO);
  await once(session, 'data');

  for (let round = 0; round < 20; round++) {
    let calls = Array.from({ length: 100 }, () => open(proxy.client, path, 'wrong').resume());
    // Traefik fails a call that crosses a GOAWAY only when its next message arrives.
    await until(() => {
      calls = calls.filter((call) => !call.closed);
      for (const call of calls) call.write(HELLO);
      return calls.length === 0;
    });
  }

  session.end();
  expect((await outcome).status).toBe(status.OK);
});
