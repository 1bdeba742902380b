/** Starts each server that the operator or the chart renders, and tries each of its ports without credentials. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { connect as connectNats } from 'nats';
import { parse } from 'yaml';
import { brokerClusterCrd } from '../../operator/api/crd.ts';
import { BROKER_CLUSTER } from '../../operator/controller/kinds.ts';
import { plan } from '../../operator/plan/plan.ts';
import { connect } from '../../src/client/index.ts';
import { until } from '../support/inbox.ts';
import { freePort } from '../support/network/ports.ts';
import { KubeApiServer } from '../support/operator/kube-apiserver.ts';
import { kubeClient } from '../support/operator/kube-client.ts';
import { CUSTOM_RESOURCE_DEFINITION } from '../support/operator/kube-objects.ts';
import { LocalCluster, SERVERS } from '../support/operator/local-cluster.ts';
import { LocalPod } from '../support/operator/local-pod.ts';
import type { PodTemplate } from '../support/operator/local-pod.ts';
import { runningCluster } from './plan/running-cluster.ts';

const ROOT = join(import.meta.dirname, '../..');
/** The default access control, with each option that adds a pod or a port. */
const SPEC = {
  shards: 4,
  pools: [{ name: 'default', minReplicas: 1, maxReplicas: 2, workers: 2 }],
  backup: { schedule: '0 3 * * *', claimName: 'backups' },
};
/** In the id, the payload and the result of a task. */
const PRIVATE = 'salary-of-ann';
const MAILBOX = 'payroll';

/** Every path of the monitoring port, with the options that show the most. */
const MONITORING = [
  ...[
    '/',
    '/varz',
    '/healthz?details=1',
    '/stacksz',
    '/ipqueuesz?all=1',
    '/raftz?acc=AGENTHUB',
    '/debug/vars',
  ],
  ...['/connz?auth=1&subs=detail&state=all', '/routez?subs=detail', '/subsz?subs=1', '/gatewayz', '/leafz'],
  ...[
    '/accountz?acc=AGENTHUB',
    '/accountz?acc=SYS',
    '/accstatz',
    '/jsz?accounts=1&consumers=1&config=1&raft=1',
  ],
];
const PROBES = ['GET /healthz', 'GET /readyz'];
const API = [
  ...['GET /v1/tasks', 'GET /v1/unfinished-tasks', 'GET /v1/cluster', 'POST /mcp', `POST /a2a/${MAILBOX}`],
  ...[`GET /v1/mailboxes/${MAILBOX}/tasks/${PRIVATE}`, `POST /v1/mailboxes/${MAILBOX}/tasks`],
];
const OPERATIONS = ['GET /drain', 'POST /drain', 'GET /placement', 'PUT /placement', 'PUT /log-level'];

const hub = new LocalCluster(SPEC);
const opened = new AsyncDisposableStack();
const pods: Record<string, LocalPod> = {};

/** Requests everything, of which only `served` may succeed, and without a task or a credential in any response. */
const serves =
  (...served: string[]) =>
  async (pod: LocalPod, port: string): Promise<void> => {
    const requests = new Set([...served, ...PROBES, ...API, ...OPERATIONS, 'GET /metrics', 'GET /capacity']);
    const secrets = [...hub.secrets.values()].flatMap((texts) => Object.values(texts)).filter(Boolean);
    const succeeded: string[] = [];
    for (const request of requests) {
      const [method, path] = request.split(' ') as [string, string];
      const body = method === 'GET' ? {} : { body: '{}', headers: { 'content-type': 'application/json' } };
      const response = await pod.fetch(port, path, { method, ...body });
      const text = await response.text();
      expect([
        request,
        [PRIVATE, MAILBOX, ...secrets].filter((word) => text.includes(word) && !path.includes(word)),
      ]).toEqual([request, []]);
      if (![401, 404].includes(response.status)) succeeded.push(`${request} ${response.status}`);
    }
    expect(succeeded).toEqual(served.map((request) => `${request} 200`));
  };

async function refusesAgents(pod: LocalPod, port: string): Promise<void> {
  const connecting = connect({ address: `127.0.0.1:${pod.ports[port]}`, agent: MAILBOX, logger: false });
  await expect(connecting).rejects.toMatchObject({ code: 'unauthenticated' });
}

/** What a stranger gets at each port, by the names of the container and the port. */
const ROWS: Readonly<Record<string, (pod: LocalPod, port: string) => Promise<void>>> = {
  'nats client': (pod, port) =>
    expect(connectNats({ servers: `127.0.0.1:${pod.ports[port]}` })).rejects.toThrow(
      'Authorization Violation',
    ),
  'nats cluster': async (pod) => {
    for (const password of [undefined, 'guessed']) expect(await hub.admits(pod.name, password)).toBe(false);
  },
  'nats monitor': serves(...MONITORING.map((path) => `GET ${path}`), 'GET /healthz'),
  'broker grpc': refusesAgents,
  'broker worker-1': refusesAgents,
  'broker worker-2': refusesAgents,
  'broker api': serves(...PROBES),
  'broker http': serves(...PROBES, 'GET /metrics', 'GET /capacity'),
  'indexer http': serves(...PROBES, 'GET /metrics'),
  'operator http': serves(...PROBES, 'GET /metrics'),
};

const chart = execFileSync(
  join(ROOT, '.tools/bin/helm'),
  ['template', 'agenthub', join(ROOT, 'charts/agenthub')],
  {
    encoding: 'utf8',
  },
)
  .split(/^---$/m)
  .map((document) => parse(document) as { kind: string; spec: { template: PodTemplate } } | null);

/** The pod specs anywhere in these objects. */
function containersIn(value: unknown): PodTemplate['spec']['containers'] {
  if (typeof value !== 'object' || value === null) return [];
  const { containers = [], initContainers = [] } = value as Record<string, PodTemplate['spec']['containers']>;
  return [...containers, ...initContainers, ...Object.values(value).flatMap(containersIn)];
}

test('each port of a rendered pod has a row', () => {
  const containers = containersIn([plan(runningCluster(SPEC)).apply, chart]);
  expect(containers.map(({ name }) => name)).toContain('backup');
  const ports = containers.flatMap(({ name, ports = [] }) => ports.map((port) => `${name} ${port.name}`));
  expect(ports.sort()).toEqual(Object.keys(ROWS).sort());
});

describe('a stranger', () => {
  async function startOperator(): Promise<LocalPod> {
    const server = opened.adopt(await KubeApiServer.start(), (each) => each.remove());
    const kube = opened.adopt(kubeClient(server.kubeconfig(), 10_000), (each) => each.close());
    await kube.create(CUSTOM_RESOURCE_DEFINITION, brokerClusterCrd() as never);
    await until(() => kube.serves(BROKER_CLUSTER));
    const port = await freePort();
    const pod = new LocalPod(
      'operator',
      chart.find((object) => object?.kind === 'Deployment')!.spec.template,
      {
        folder: '',
        read: () => ({}),
        port: () => port,
        env: {
          KUBECONFIG: server.kubeconfig(),
          AGENTHUB_OPERATOR_HTTP_HOST: '127.0.0.1',
          AGENTHUB_OPERATOR_HTTP_PORT: `${port}`,
        },
      },
    );
    opened.defer(() => pod.stop());
    await pod.started();
    return pod;
  }

  beforeAll(async () => {
    opened.use(hub);
    pods['operator'] = await startOperator();
    hub.reconcile();
    // The indexer follows a ready broker, and the plan of a local cluster sees none.
    hub.children = [
      ...hub.children,
      ...plan(runningCluster(SPEC)).apply.filter(({ metadata }) => metadata.name.startsWith('hub-indexer')),
    ];
    await hub.start(...SERVERS);
    await hub.start('hub-default-0', 'hub-indexer');
    for (const pod of hub.pods.values()) pods[pod.template.spec.containers[0]!.name] = pod;
    for (const [name, port] of [
      ['operator', 'http'],
      ['broker', 'http'],
      ['indexer', 'http'],
    ] as const)
      await until(async () => (await pods[name]!.fetch(port, '/readyz')).ok);

    const address = `127.0.0.1:${pods['broker']!.ports['grpc']}`;
    const client = opened.use(
      await connect({ address, token: hub.secrets.get('hub-agent-token')!['token']! }),
    );
    await client.work(MAILBOX, (task) => task.text());
    await client.request({ to: MAILBOX, id: PRIVATE, payload: PRIVATE });
    await client.publish({ to: `${MAILBOX}-absent`, id: PRIVATE, payload: PRIVATE });
  }, 240_000);

  afterAll(() => opened.disposeAsync());

  test.each(Object.keys(ROWS))('gets no task and no credential at the port: %s', async (row) => {
    const [container, port] = row.split(' ') as [string, string];
    await ROWS[row]!(pods[container]!, port);
  });

  test("finds no port that a pod does not declare, except one for each of a broker's processes, which hangs up", async () => {
    const undeclared = Object.entries(pods).flatMap(([container, pod]) =>
      pod
        .listeningPorts()
        .flatMap((port) => (Object.values(pod.ports).includes(port) ? [] : { container, port })),
    );
    expect(undeclared.map(({ container }) => container)).toEqual(['broker', 'broker']);
    for (const { port } of undeclared)
      await expect(fetch(`http://127.0.0.1:${port}/v1/tasks`)).rejects.toMatchObject({
        cause: { code: 'UND_ERR_SOCKET' },
      });
  });
});
