import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { Authority, MountedSecret } from '../support/access/authority.ts';
import { eventsIn, HttpClient, replyOf } from '../support/clients/http-api.ts';
import { NatsServer } from '../support/nats/server.ts';
import { freePort } from '../support/network/ports.ts';
import { ServeProcess } from '../support/brokers/serve.ts';

const POLICY = `rules: [{ who: ['cert:ann'], be: [ann], publish: [planner], admin: [describeCluster] }]`;
const TASKS = '/v1/mailboxes/planner/tasks';

test('with --workers, the HTTP API and A2A name callers by their certificates, and the port keeps administration private', async () => {
  await using open = new AsyncDisposableStack();
  const nats = open.adopt(await NatsServer.start(), (server) => server.remove());
  const authority = new Authority();
  const secret = open.adopt(new MountedSecret(authority.issue(), authority.cert), (one) => one.remove());
  const dir = open.adopt(mkdtempSync(join(tmpdir(), 'agenthub-workers-')), (path) =>
    rmSync(path, { recursive: true }),
  );
  writeFileSync(join(dir, 'policy.yaml'), POLICY);
  const privatePort = await freePort();
  const pod = await ServeProcess.start(dir, [
    ...['--workers', '2', '--data-log', 'jetstream', '--nats-servers', nats.url, '--shards', '4'],
    ...['--tls-cert-file', secret.certFile, '--tls-key-file', secret.keyFile],
    ...['--tls-client-ca-file', secret.clientCaFile, '--auth-certificates', 'cn'],
    ...['--auth-policy-file', join(dir, 'policy.yaml'), '--http-private-port', `${privatePort}`],
  ]);
  open.defer(async () => void (await pod.end('SIGKILL')));
  const port = Number(pod.http.split(':')[1]);
  const as = (name: string, at = port) =>
    new HttpClient(at, { ca: authority.cert, ...authority.issue(name) });
  const [ann, bob, nobody] = [as('ann'), as('bob'), new HttpClient(port, { ca: authority.cert })];

  const task = await ann.publish('planner');
  expect((await ann.get(task)).json).toMatchObject({ state: 'queued', requester: 'ann' });
  expect([(await bob.post(TASKS)).status, (await nobody.post(TASKS)).status]).toEqual([403, 401]);
  expect((await nobody.get('/healthz')).status).toBe(200);
  expect((await ann.get('/v1/cluster')).status).toBe(404);
  expect((await as('ann', privatePort).get('/v1/cluster')).status).toBe(200);

  const stream = await ann.open(`${task}/events`);
  const agent = (await ann.get('/a2a/planner/.well-known/agent-card.json')).json;
  expect(agent.url).toBe(`https://127.0.0.1:${port}/a2a/planner/`);
  const subscription = `/a2a/planner/tasks/${task.split('/').at(-1)}:subscribe?A2A-Version=1.0`;
  expect([(await bob.get(subscription)).status, (await nobody.get(subscription)).status]).toEqual([404, 401]);
  const updates = replyOf(await ann.open(subscription));
  const [reply, { code }] = await Promise.all([replyOf(stream), pod.end('SIGTERM')]);
  expect((await updates).text).toMatch(/^data: \{"task":.*event: error\ndata: .*"UNAVAILABLE"/s);
  expect([reply.status, eventsIn(reply.text), code]).toEqual([200, [], 0]);
});
