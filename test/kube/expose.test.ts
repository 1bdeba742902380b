import { hash, randomBytes, randomUUID } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { connect, upload } from '../../src/client/index.ts';
import type { Hub } from '../../src/client/index.ts';
import { silent } from '../../src/std/logger.ts';
import { Authority } from '../support/access/authority.ts';
import { ISSUER, keySet, Signer } from '../support/access/signer.ts';
import { eventsIn, follow, HttpClient, replyOf } from '../support/clients/http-api.ts';
import type { Sending, SentEvent } from '../support/clients/http-api.ts';
import { scriptedWorker } from '../support/clients/http-task.ts';
import { grpcMessage } from '../support/network/http2.ts';
import { until } from '../support/inbox.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { consolePaths, disguisesOf, OPERATIONAL_PATHS } from '../support/kube/http-paths.ts';
import { HUB, install, KubeHub } from '../support/kube/hub.ts';
import { ASSIGN_IDS, ASSIGNED_ID } from '../support/kube/assigned-ids.ts';
import { startTraefik, TRAEFIK_PORT } from '../support/kube/traefik.ts';

const HTTP_HOST = 'hub.example.test';
/** The proxy routes by the name that the SDK dials, so that name must resolve. */
const GRPC_HOST = 'localhost';
const ENDPOINTS = { http: { host: HTTP_HOST }, grpc: { host: GRPC_HOST, inCards: true } };
const ROUTES = { ...ENDPOINTS, gateway: { parentRefs: [{ name: 'public' }] } };
const INGRESSES = { ...ENDPOINTS, ingress: { className: 'traefik', tlsSecretName: 'public-tls' } };
const GATEWAY = `
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: { name: public }
spec:
  gatewayClassName: traefik
  listeners:
    - name: https
      protocol: HTTPS
      port: ${TRAEFIK_PORT}
      tls: { certificateRefs: [{ name: public-tls }] }
`;
/** The policy of docs/guides/console.md. */
const POLICY = `
rules:
  - name: viewers
    who: ['group:viewers', 'group:operators']
    read: ['*']
    admin: ['list*', stats, describeCluster]
  - name: operators
    who: ['group:operators']
    publish: ['*']
    manage: ['*']
    admin: [drain]
`;
const LARGE_TASK = randomBytes(1_500_000).toString('hex');
/** Traefik's answer if no route matches. A broker answers with JSON. */
const NO_ROUTE = '404 page not found\n';
const POLL_MS = 500;

let authority: Authority;
let cluster: KubeCluster;
let hub: KubeHub;
let http: HttpClient;
let adminToken: string;

beforeAll(async () => {
  authority = new Authority();
  cluster = await KubeCluster.up();
  hub = new KubeHub(cluster);
  await hub.prepare();
  await cluster.apply(ASSIGN_IDS);
  const port = await startTraefik(cluster);
  await createCertificate('public-tls', `DNS:${HTTP_HOST},DNS:${GRPC_HOST}`);
  await hub.apply(GATEWAY);
  await install(cluster, { set: ',operator.replicas=1,openshift=true' });
  const object = parse(HUB);
  // Room and time for the largest payload.
  object.spec.nats.managed.volume.size = '10Gi';
  object.spec.config.http = { apiTimeoutMs: '5m' };
  await hub.apply(JSON.stringify({ ...object, spec: { ...object.spec, expose: ROUTES } }));
  await hub.settled(3);
  await hub.open();
  adminToken = await hub.secret('hub-internal', 'admin-token');
  const headers = { host: HTTP_HOST, authorization: `Bearer ${hub.token}` };
  http = new HttpClient(port, { ca: authority.cert, servername: HTTP_HOST, headers });
});

afterAll(async () => {
  await cluster?.down();
});

async function createCertificate(name: string, names: string): Promise<void> {
  const { cert, key } = authority.issue(name, { names });
  const stringData = { 'tls.crt': cert, 'tls.key': key, 'ca.crt': authority.cert };
  await hub.apply(
    JSON.stringify({
      apiVersion: 'v1',
      kind: 'Secret',
      type: 'kubernetes.io/tls',
      metadata: { name },
      stringData,
    }),
  );
}

function connectThroughProxy(): Promise<Hub> {
  const tls = { ca: authority.cert };
  return connect({ address: `${GRPC_HOST}:${http.port}`, token: hub.token, tls, logger: silent });
}

/** Repeats assertions until they hold, because the operator and Traefik follow a change with a delay. */
async function eventually(check: () => Promise<void>): Promise<void> {
  const timeout = AbortSignal.timeout(120_000);
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (timeout.aborted) throw error;
      await sleep(POLL_MS);
    }
  }
}

async function expectHttpReachable(): Promise<void> {
  expect((await http.get('/v1/caller')).status).toBe(200);
}

/** Repeats a request that has reached a draining or stopped broker, as docs/operating/exposure.md asks of HTTP clients. */
async function openWithRetries(path: string, options: Sending) {
  for (;;) {
    const response = await http.open(path, options).catch((error: NodeJS.ErrnoException) => {
      // Traefik sends its 502 without reading a large body, and closes. The reset may arrive instead of the response.
      if (error.code !== 'ECONNRESET' && error.code !== 'EPIPE') throw error;
    });
    if (response && ![502, 503, 504].includes(response.statusCode!)) return response;
    response?.destroy();
    await sleep(POLL_MS);
  }
}

/** Follows a task's server-sent events to their end, and resumes after a lost connection. */
function followEvents(path: string) {
  const connections: { text: string }[] = [];
  const events = (): SentEvent[] => connections.flatMap(({ text }) => eventsIn(text));
  const read = async (): Promise<void> => {
    while (events().at(-1)?.event !== 'end') {
      const response = await openWithRetries(path, {
        headers: { 'last-event-id': events().at(-1)?.id ?? 0 },
      });
      expect(response.statusCode).toBe(200);
      const connection = follow(response);
      connections.push(connection);
      await connection.closed;
    }
  };
  const text = () =>
    events()
      .map(({ event, data }) => (event === 'output' ? data['text'] : ''))
      .join('');
  return { connections, text, ended: read() };
}

async function expectLargeTasksToPass(client: Hub): Promise<void> {
  const digest = hash('sha256', LARGE_TASK);
  expect((await client.request({ to: 'digest', payload: LARGE_TASK })).text()).toBe(digest);
  const headers = { 'idempotency-key': randomUUID() };
  const published = await replyOf(
    await openWithRetries('/v1/mailboxes/digest/tasks', { headers, method: 'POST', body: LARGE_TASK }),
  );
  expect(published).toMatchObject({ status: 202 });
  await eventually(async () => expect((await http.get(published.headers.location!)).text).toContain(digest));
}

test('with openshift=true, the operator, the brokers, NATS and the indexer run as an assigned user', async () => {
  await hub.indexerReady();
  const users = await cluster.kubectl('get', 'pods', '--all-namespaces', '--output=jsonpath={..runAsUser}');
  expect(users.split(' ').map(Number)).toEqual(Array(6).fill(ASSIGNED_ID));
  const ids = await hub.kubectl(
    'exec',
    'hub-default-0',
    '--',
    'node',
    '-p',
    '[process.getuid(), process.getgid()].join()',
  );
  expect(ids.trim()).toBe(`${ASSIGNED_ID},0`);
});

test('a route that the Gateway rejects is reported in the condition Degraded', async () => {
  await hub.change({ expose: { gateway: { parentRefs: [{ name: 'public', sectionName: 'typo' }] } } });
  await eventually(async () => {
    const message = await hub.field('bc/hub', '.status.conditions[?(@.type=="Degraded")].message');
    expect(message).toContain('Gateway public rejects HTTPRoute hub-public-http');
  });
});

// The first update drains brokers that redirect sessions to addresses of pods, the second brokers that don't.
describe.each([
  ['Gateway API routes', ROUTES, { service: { advertise: false } }],
  ['Ingresses', { ...INGRESSES, gateway: null }, { service: { advertise: true } }],
])('through Traefik with %s', (_, expose, update) => {
  beforeAll(async () => {
    await hub.change({ expose });
    await eventually(async () => {
      const kinds = await hub.field('httproutes,grpcroutes,ingresses', '.items[*].kind');
      expect(kinds).toBe(expose.gateway ? 'HTTPRoute GRPCRoute' : 'Ingress Ingress');
      await expectHttpReachable();
      await (await connectThroughProxy()).close();
    });
  });

  test('gRPC streams, server-sent events and 3 MB tasks pass during a rolling update', async () => {
    await using worker = await connectThroughProxy();
    await using client = await connectThroughProxy();
    await worker.work('digest', (task) => hash('sha256', task.text()));
    const script = await scriptedWorker(worker, 'writer');
    const id = randomUUID();
    const stream = client.stream({ to: 'writer', id });
    const streamed = Array.fromAsync(stream, ({ kind }) => kind);
    let written = 'start';
    script.push(written);
    await until(() => stream.text === written);
    const sse = followEvents(`/v1/mailboxes/writer/tasks/${id}/events`);
    await until(() => sse.text() === written);

    let isRolling = true;
    const sendTraffic = async (): Promise<void> => {
      for (let round = 0; isRolling; round++) {
        script.push(` ${round}`);
        written += ` ${round}`;
        if (round % 10 === 0) await expectLargeTasksToPass(client);
        await sleep(POLL_MS);
      }
      script.push(null);
    };
    await Promise.all([
      hub.roll(update).finally(() => (isRolling = false)),
      sendTraffic(),
      sse.ended,
      streamed,
    ]);

    expect([stream.text, sse.text()]).toEqual([written, written]);
    expect((await streamed).filter((kind) => kind !== 'output')).toEqual(['attempt', 'end']);
    expect(sse.connections.length).toBeGreaterThan(1);
  });

  test('metrics and drain have no route, even with the admin token', async () => {
    const headers = { authorization: `Bearer ${adminToken}` };
    for (const path of ['/metrics', '/capacity', '/healthz', '/v1/cluster'])
      expect([path, (await http.get(path, { headers })).text]).toEqual([path, NO_ROUTE]);
    for (const path of ['/drain', '/v1/brokers/hub-default-0/drain'])
      expect([path, (await http.post(path, '', headers)).text]).toEqual([path, NO_ROUTE]);
    expect((await http.post('/v1/mailboxes/writer/pause', '', headers)).status).toBe(404);
    const call = (method: string) =>
      http.get(`/agenthub.v1.${method}`, {
        method: 'POST',
        servername: GRPC_HOST,
        headers: { ...headers, host: GRPC_HOST, 'content-type': 'application/grpc' },
        body: grpcMessage(new Uint8Array()),
      });
    expect((await call('Broker/DescribeCluster')).text).toContain('hub-default-0');
    expect((await call('Admin/Stats')).text).toBe(NO_ROUTE);
    expect((await call('Admin/Drain')).text).toBe(NO_ROUTE);
  });

  test('agent cards have the public addresses, whatever the Host of the request', async () => {
    await using worker = await connectThroughProxy();
    await worker.work('team/echo', (task) => task.text());
    const headers = { host: `${HTTP_HOST}:${http.port}`, 'a2a-version': '1.0' };
    const card = await http.get('/a2a/team%2Fecho/.well-known/agent-card.json', { headers });
    expect(card).toMatchObject({ status: 200 });
    expect(new Set(card.json.supportedInterfaces.map(({ url }: { url: string }) => url))).toEqual(
      new Set([`https://${HTTP_HOST}/a2a/team%2Fecho/`, `${GRPC_HOST}:443`]),
    );
  });

  test('the console loads, and only its own origin may call the API', async () => {
    const [script] = /\/assets\/[^"]+\.js/.exec((await http.get('/')).text)!;
    expect((await http.get(script)).status).toBe(200);
    const statusFrom = async (origin: string) =>
      (await http.get('/v1/caller', { headers: { origin } })).status;
    expect(await statusFrom(`https://${HTTP_HOST}`)).toBe(200);
    expect(await statusFrom('https://other.example.test')).toBe(403);
  });

  test('an MCP client lists the tools', async () => {
    const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' };
    const reply = await http.post(
      '/mcp',
      JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/list' }),
      headers,
    );
    expect(reply.text).toContain('get_result');
  });
});

test('a payload and a result of 256 MiB pass the Ingresses, over HTTP and over gRPC', async () => {
  await hub.change({ expose: { ...INGRESSES, gateway: null } });
  await eventually(async () => {
    expect(await hub.field('httproutes,grpcroutes,ingresses', '.items[*].kind')).toBe('Ingress Ingress');
    await expectHttpReachable();
    await (await connectThroughProxy()).close();
  });
  const payload = randomBytes(256 * 2 ** 20);
  const published = await http.post('/v1/mailboxes/mirror/tasks', payload, { 'idempotency-key': 'largest' });
  expect(published).toMatchObject({ status: 202 });
  await using worker = await connectThroughProxy();
  await worker.work('mirror', (task) => upload(task.open()));
  await eventually(async () => {
    const response = await http.open('/v1/mailboxes/mirror/tasks/largest/result');
    const result = await buffer(response);
    expect([response.statusCode, result.equals(payload)]).toEqual([200, true]);
  });
});

test('the API server refuses to expose administration without a policy', async () => {
  await expect(hub.change({ expose: { http: { administration: true } } })).rejects.toThrow(
    'needs authentication and a policy',
  );
});

describe('with administration and single sign-on', () => {
  let asViewer: Record<string, string>;
  let asOperator: Record<string, string>;

  beforeAll(async () => {
    const signer = await Signer.make('key');
    const asMemberOf = async (group: string) => ({
      authorization: `Bearer ${await signer.sign('alice', { groups: [group], expires: 3600 })}`,
    });
    [asViewer, asOperator] = [await asMemberOf('viewers'), await asMemberOf('operators')];
    const stringData = { 'policy.yaml': POLICY, 'jwks.json': keySet(signer) };
    await hub.apply(
      JSON.stringify({ apiVersion: 'v1', kind: 'Secret', metadata: { name: 'access' }, stringData }),
    );
    const secret = { secretName: 'access' };
    await hub.roll({
      expose: { http: { administration: true } },
      auth: { policy: secret, jwt: { issuer: ISSUER, jwks: secret, sso: { clientId: 'hub-console' } } },
    });
  });

  describe.each([
    ['an HTTPRoute', { ...ROUTES, ingress: null }, 'HTTPRoute GRPCRoute'],
    ['an Ingress', { ...INGRESSES, gateway: null }, 'Ingress Ingress'],
  ])('through %s', (_, expose, kinds) => {
    // The patch keeps `http.administration`, and replaces no broker.
    beforeAll(async () => {
      await hub.change({ expose });
      await eventually(async () => {
        expect(await hub.field('httproutes,grpcroutes,ingresses', '.items[*].kind')).toBe(kinds);
        expect((await http.get('/v1/cluster', { headers: asViewer })).json?.brokers).toHaveLength(3);
      });
    });

    // Traefik has no route for a moment while it follows the change, so the tests repeat their requests.
    test('every path that the console calls reaches a broker', () =>
      eventually(async () => {
        for (const path of consolePaths()) {
          const { headers } = await http.get(path, { headers: asViewer });
          expect([path, headers['x-request-id']]).toEqual([path, expect.any(String)]);
        }
      }));

    test('the policy decides what viewers, operators and agents may do', () =>
      eventually(async () => {
        const callers = [{ authorization: '' }, {}, asViewer, asOperator];
        const statuses = async (method: string, path: string) =>
          (await Promise.all(callers.map((headers) => http.get(path, { method, headers })))).map(
            ({ status }) => status,
          );
        const [{ id }] = (await http.get('/v1/cluster', { headers: asViewer })).json.brokers;
        expect((await http.get('/v1/caller', { headers: asViewer })).json.administration).toBe(true);
        expect(await statuses('GET', '/v1/overview')).toEqual([401, 403, 200, 200]);
        expect(await statuses('POST', '/v1/mailboxes/unused/pause')).toEqual([401, 403, 403, 200]);
        expect(await statuses('GET', `/v1/brokers/${encodeURIComponent(id)}/drain`)).toEqual([
          401, 403, 403, 200,
        ]);
      }));

    test("metrics and the pods' drain route stay private, also behind a disguised path", async () => {
      const headers = { authorization: `Bearer ${adminToken}` };
      for (const path of OPERATIONAL_PATHS) {
        expect([path, (await http.get(path, { headers })).text]).toEqual([path, NO_ROUTE]);
        for (const sent of disguisesOf(path))
          expect([sent, (await http.get(sent, { headers })).status]).not.toEqual([sent, 200]);
      }
    });

    test('the console and MCP clients learn where to sign in, without a token', () =>
      eventually(async () => {
        const headers = { authorization: '' };
        expect((await http.get('/sso.json', { headers })).json).toMatchObject({
          provider: { clientId: 'hub-console' },
        });
        const metadata = '/.well-known/oauth-protected-resource/mcp';
        expect((await http.get(metadata, { headers })).json).toMatchObject({
          resource: `https://${HTTP_HOST}/mcp`,
          authorization_servers: [ISSUER],
        });
        const refused = await http.post('/mcp', '{}', { ...headers, 'content-type': 'application/json' });
        expect(refused.headers['www-authenticate']).toContain(`https://${HTTP_HOST}${metadata}`);
      }));
  });

  test('turning both off removes their routes, and administration from the public port', async () => {
    await hub.roll({ expose: { http: { administration: false } }, auth: { policy: null, jwt: null } });
    const headers = { authorization: `Bearer ${adminToken}` };
    await eventually(async () => {
      for (const path of ['/v1/cluster', '/sso.json', '/.well-known/oauth-protected-resource'])
        expect([path, (await http.get(path, { headers })).text]).toEqual([path, NO_ROUTE]);
      expect((await http.post('/v1/mailboxes/unused/resume', '', headers)).status).toBe(404);
      await expectHttpReachable();
    });
  });
});

// Traefik 3.7.1 ignores the policy for a GRPCRoute: https://github.com/traefik/traefik/issues/12176
test('an HTTPRoute reaches brokers that have TLS, with a BackendTLSPolicy', async () => {
  await createCertificate('hub-tls', 'DNS:hub.agents.svc,DNS:*.hub-brokers.agents.svc');
  await hub.kubectl('create', 'configmap', 'hub-ca', `--from-literal=ca.crt=${authority.cert}`);
  await hub.apply(`
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: { name: hub-public-http }
spec:
  targetRefs: [{ group: '', kind: Service, name: hub-public-http }]
  validation:
    hostname: hub.agents.svc
    caCertificateRefs: [{ group: '', kind: ConfigMap, name: hub-ca }]
`);
  await hub.change({ replicas: 1, tls: { secretName: 'hub-tls' }, expose: { ...ROUTES, ingress: null } });
  await hub.settled(1);
  await eventually(expectHttpReachable);
});

test('removing spec.expose deletes the routes and their Services', async () => {
  await hub.change({ expose: null });
  await eventually(async () => {
    expect(await hub.field('httproutes,grpcroutes,ingresses,services', '..metadata.name')).not.toContain(
      'public',
    );
    expect((await http.get('/v1/caller')).text).toBe(NO_ROUTE);
  });
});
