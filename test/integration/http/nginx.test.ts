import { readFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { status } from '@grpc/grpc-js';
import { afterEach, expect, test } from '@jest/globals';
import type { ConnectOptions, Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Registry } from '../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { pathOf } from '../../../src/wire/native/service.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { follow, HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { outcomeOf } from '../../support/network/echo-service.ts';
import { grpcMessage } from '../../support/network/http2.ts';
import type { Nginx } from '../../support/network/nginx.ts';
import { startHttpNginx, startNginx } from '../../support/network/nginx.ts';
import { part } from '../../support/proto.ts';

const ROOT = `${import.meta.dirname}/../../..`;
const DOCS = readFileSync(`${ROOT}/docs/operating/proxies.md`, 'utf8');
const PAYLOAD = Buffer.alloc(1_500_000, 'a');

const { start } = brokers();
let nginx: Nginx | undefined;
let hub: Hub | undefined;

afterEach(async () => {
  await hub?.close();
  await nginx?.stop();
});

/** The directives of the documented `server` block, apart from its addresses. */
function documentedDirectives(): string {
  const [, directives] = /```nginx\nserver \{\s+listen \d+ http2;([^]*?)location \/ \{/.exec(DOCS) ?? [];
  if (directives === undefined) throw new Error('docs/operating/proxies.md has no server block for nginx');
  return directives;
}

async function connectThroughNginx(directives: string, options: ConnectOptions): Promise<Hub> {
  const { embedded } = await start({ insecure: 'true' });
  nginx = await startNginx(`127.0.0.1:${embedded.grpcPort}`, directives);
  hub = await connect({ ...options, address: nginx.address });
  return hub;
}

test('with the documented settings, a 1.5 MB task and its result pass through nginx', async () => {
  const client = await connectThroughNginx(documentedDirectives(), { agent: 'planner' });
  await client.work('clerk', ({ payload }) => payload);
  const result = await client.request({ to: 'clerk', payload: PAYLOAD });
  expect(PAYLOAD.equals(result.payload)).toBe(true);
  expect(nginx!.log).not.toContain('[error]');
});

test('with the default settings of nginx, the SDK names the proxy and its size limit as the likely cause', async () => {
  const warnings: string[] = [];
  const logger = { ...silent, warn: (_fields: object, message: string) => void warnings.push(message) };
  const client = await connectThroughNginx('', { logger, publishTimeoutMs: 2000 });
  const published = client.publish({ to: 'clerk', payload: PAYLOAD });
  await expect(published).rejects.toMatchObject({ code: 'deadline' });
  await until(() => warnings.some((warning) => warning.includes('proxy')));
  expect(warnings).toContainEqual(expect.stringMatching(/proxy.*client_max_body_size/));
});

test('a client without credentials does not harm the clients that use the same connections of nginx', async () => {
  const token = 'the-token-of-the-planner';
  const { embedded } = await start({ auth: { tokens: token, adminTokens: 'the-token-of-the-admin' } });
  nginx = await startNginx(`127.0.0.1:${embedded.grpcPort}`, documentedDirectives(), { keepalive: true });
  const client = connectHttp2(`http://${nginx.address}`).on('error', () => {});
  const locate = async (headers = {}): Promise<number | undefined> => {
    const required = {
      ':method': 'POST',
      ':path': pathOf(Broker.method.locate),
      'content-type': 'application/grpc',
    };
    const call = client.request({ ...required, ...headers }).on('error', () => {});
    return (await outcomeOf(call.end(grpcMessage(part(1, 'clerk'))))).status;
  };
  // One call at a time, so that nginx reuses one connection beyond its budget.
  const refusals = async (): Promise<void> => {
    for (let call = 0; call < 40; call++) expect(await locate()).toBe(status.UNAUTHENTICATED);
  };
  await refusals();
  expect(await locate({ authorization: `Bearer ${token}` })).toBe(status.OK);
  hub = await connect({ address: nginx.address, token, agent: 'planner' });
  await hub.work('clerk', ({ payload }) => payload);
  const [result] = await Promise.all([hub.request({ to: 'clerk', payload: Buffer.from('a') }), refusals()]);
  expect(Buffer.from(result.payload).toString()).toBe('a');
  expect(nginx.log).not.toContain('[error]');
  client.destroy();
});

test('with the documented settings, an A2A stream passes through nginx event by event', async () => {
  const [, directives = ''] = /```nginx\nserver \{\s+listen \d+;([^]*?)\}\n```/.exec(DOCS) ?? [];
  const broker = await start({ insecure: true });
  const mailbox = 'type:a/b c%ü';
  await broker.call(Registry.method.putCard, { mailbox, card: { description: 'Waits.' } });
  nginx = await startHttpNginx(directives.replaceAll('broker:8080', `127.0.0.1:${broker.embedded.httpPort}`));
  const client = new HttpClient(Number(nginx.address.split(':')[1]));
  const card = await client.get(`/a2a/${encodeURIComponent(mailbox)}/.well-known/agent-card.json`);
  const { host, pathname } = new URL(card.json.url);
  expect(host).toBe(nginx.address);

  const headers = { 'a2a-version': '1.0', 'content-type': 'application/json' };
  const message = { messageId: 'first', role: 'ROLE_USER', parts: [{ text: '' }] };
  const body = JSON.stringify({ jsonrpc: '2.0', id: 7, method: 'SendStreamingMessage', params: { message } });
  const stream = follow(await client.open(pathname, { method: 'POST', headers, body }));
  const results = () =>
    [...stream.text.matchAll(/^data: (.*)$/gm)].map(([, data]) => JSON.parse(data!).result);
  await until(() => stream.text.endsWith('\n\n'));
  await client.post(`${pathname}tasks/${results()[0].task.id}:cancel`, '', headers);
  await stream.closed;
  expect(results().at(-1).statusUpdate.status.state).toBe('TASK_STATE_CANCELED');
});

test('with the documented settings, nginx serves the console and the API under a path prefix', async () => {
  const [, locations] = /^## Console.*?^```nginx\n(.*?)^```/ms.exec(DOCS)!;
  const token = 'secret-of-an-administrator';
  const { embedded } = await start({ auth: { adminTokens: token } });
  nginx = await startHttpNginx(locations!.replaceAll('broker:8080', `127.0.0.1:${embedded.httpPort}`));

  const html = readFileSync(`${ROOT}/console/dist/index.html`, 'utf8');
  const page = await fetch(`http://${nginx.address}/hub`);
  expect([page.url, await page.text()]).toEqual([`http://${nginx.address}/hub/`, html]);
  const [script] = /\.\/assets\/[^"]+\.js/.exec(html)!;
  expect((await fetch(new URL(script, page.url), { method: 'HEAD' })).status).toBe(200);
  const published = await fetch(new URL('v1/mailboxes/team%2Fplanner/tasks?wait=0s', page.url), {
    method: 'POST',
    headers: { authorization: `Bearer ${token}`, origin: new URL(page.url).origin },
  });
  expect(await published.json()).toMatchObject({ mailbox: 'team/planner' });
});
