import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { connect } from '../../src/client/index.ts';
import { Authority } from '../support/access/authority.ts';
import { until } from '../support/inbox.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { CRASH, install, KubeHub, OPERATOR, SMALL, WAIT_TIMEOUT } from '../support/kube/hub.ts';

/** A production configuration with smaller resources. */
const HUB = `
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata: { name: hub }
spec:
  replicas: 3
  autoscaling: { mode: 'Manual' }
  durability: { replicas: 3 }
  tls: { secretName: hub-tls }
  nats:
    managed:
      servers: 3
      tls: { secretName: hub-nats-tls }
      volume: { size: 1Gi, onDelete: Delete }
      resources: ${JSON.stringify(SMALL)}
  pools:
    - name: default
      resources: ${JSON.stringify(SMALL)}
  config:
    delivery: { maxAttempts: 255, backoffInitialMs: 1ms }
`;
const CERTIFICATES = {
  'hub-tls': 'DNS:hub,DNS:hub.agents.svc,DNS:*.hub-brokers.agents.svc',
  'hub-nats-tls': 'DNS:*.hub-nats-peers.agents.svc',
};
/** A field that the simulated older chart lacks. */
const NEW_FIELD = '.spec.versions[0].schema.openAPIV3Schema.properties.spec.properties.drain.type';

let cluster: KubeCluster;
let hub: KubeHub;
let authority: Authority;
let former: string;

beforeAll(async () => {
  authority = new Authority();
  cluster = await KubeCluster.up({ nodes: 3 });
  hub = new KubeHub(cluster);
  await hub.prepare();
});

afterAll(async () => {
  await cluster?.down();
  rmSync(former, { recursive: true, force: true });
});

/** Simulates an older chart, whose CRD lacks `spec.drain`. */
function formerChart(): string {
  const chart = mkdtempSync(join(tmpdir(), 'agenthub-chart-'));
  cpSync('charts/agenthub', chart, { recursive: true });
  const change = (file: string, by: (document: never) => void): void => {
    const document: unknown = parse(readFileSync(join(chart, file), 'utf8'));
    by(document as never);
    // Written as JSON, because Helm parses YAML by an older YAML version.
    writeFileSync(join(chart, file), JSON.stringify(document));
  };
  change('Chart.yaml', (about: { version: string }) => (about.version = '0.0.9'));
  change('crds/brokerclusters.agenthub.io.yaml', (definition: Definition) => {
    const { spec } = definition.spec.versions[0].schema.openAPIV3Schema.properties;
    delete spec.properties.drain;
  });
  return chart;
}

interface Definition {
  readonly spec: {
    readonly versions: readonly [
      {
        readonly schema: {
          readonly openAPIV3Schema: {
            readonly properties: { readonly spec: { readonly properties: { drain?: object } } };
          };
        };
      },
    ];
  };
}

const known = (): Promise<string> =>
  cluster.kubectl(...['get', 'crd', 'brokerclusters.agenthub.io', '--output', `jsonpath={${NEW_FIELD}}`]);

test('a cluster with three NATS servers and TLS everywhere becomes ready', async () => {
  former = formerChart();
  // The older chart's operator would not have upgraded the CRD.
  await install(cluster, { chart: former, set: ',operator.manageDefinition=false' });
  for (const [name, names] of Object.entries(CERTIFICATES)) {
    const { cert, key } = authority.issue(name, { names });
    await hub.apply(
      JSON.stringify({
        apiVersion: 'v1',
        kind: 'Secret',
        type: 'kubernetes.io/tls',
        metadata: { name },
        stringData: { 'tls.crt': cert, 'tls.key': key, 'ca.crt': authority.cert },
      }),
    );
  }
  await hub.apply(HUB);
  await hub.wait('bc/hub', '--for=condition=Available');
  await hub.settled(3);
  expect(await hub.field('bc/hub', '.status.natsReady')).toBe('3/3');
});

test("the command line in a broker's pod needs no TLS options", async () => {
  expect(await hub.kubectl('exec', 'hub-default-0', '--', 'agenthub', 'shards')).toContain('hub-default-');
});

test('running pods and their claims inherit a label without a restart', async () => {
  const before = await hub.pods();
  await hub.change({ inheritedMetadata: { labels: { team: 'a' } } });
  for (const object of ['pod/hub-default-0', 'pod/hub-nats-0', 'pvc/data-hub-nats-0', 'secret/hub-internal'])
    await hub.wait(object, '--for=jsonpath={.metadata.labels.team}=a');
  await hub.settled(3);
  expect(await hub.pods()).toEqual(before);
});

test('agents connect through the Service only if they trust the CA', async () => {
  await hub.open();
  const { address, token } = hub;
  hub.tls = { ca: authority.cert, serverName: 'hub.agents.svc' };
  await using worker = await connect({ address, token, tls: hub.tls, agent: 'outside' });
  await worker.work('outside', (task) => task.text().toUpperCase());
  const inPod = await hub.kubectl(
    ...['exec', 'hub-default-0', '--', 'env', 'AGENTHUB_CLIENT_HOST=hub', `AGENTHUB_CLIENT_TOKEN=${token}`],
    ...['AGENTHUB_CLIENT_CA_FILE=/etc/agenthub/tls/ca.crt'],
    ...['agenthub', 'task', 'publish', 'outside', 'hello', '--wait'],
  );
  expect(inPod).toContain('HELLO');
  const invalidTlsOptions = [
    undefined,
    { serverName: 'hub.agents.svc' },
    { ca: authority.cert, serverName: 'other' },
  ];
  for (const tls of invalidTlsOptions) {
    const attempt = connect({ address, token, agent: 'a', connectTimeoutMs: 5000, ...(tls ? { tls } : {}) });
    await expect(attempt).rejects.toMatchObject({ code: 'unavailable' });
  }
});

test('the indexer reaches NATS over TLS, and finds an ended task', async () => {
  await hub.indexerReady();
  await until(async () => (await hub.search('outside')).length > 0);
  expect(await hub.search('outside')).toEqual(['HELLO']);
});

test('the Helm test trusts the CA in the Secret', async () => {
  const pod = await cluster.exec('helm', [
    ...['template', 'hub', 'charts/agenthub', '--namespace', 'agents', '--set', 'image.tag=dev'],
    ...['--show-only', 'templates/tests/task.yaml', '--set', 'cluster.spec.tls.secretName=hub-tls'],
  ]);
  await hub.apply(pod);
  await hub.wait('pod/hub-test', '--for=jsonpath={.status.phase}=Succeeded');
  await hub.kubectl('delete', 'pod/hub-test');
});

test('a chart upgrade updates the CRD under load, and restarts no broker', async () => {
  expect(await known()).toBe('');
  const before = await hub.pods();
  await hub.underLoad(async () => {
    await install(cluster, { verb: 'upgrade', set: ',operator.manageDefinition=true' });
    while ((await known()) !== 'object');
    await hub.settled(3);
  });
  expect(await hub.pods()).toEqual(before);
});

test('each of three NATS servers is deleted under load, and nothing is lost', async () => {
  await hub.underLoad(async () => {
    for (const server of ['hub-nats-0', 'hub-nats-1', 'hub-nats-2']) {
      await hub.replace(server);
      await hub.wait('bc/hub', '--for=jsonpath={.status.natsReady}=3/3');
      await hub.settled(3);
    }
  });
});

test('brokers with TLS are removed and added under load', async () => {
  await hub.underLoad(async () => {
    await hub.scale(2);
    await hub.settled(2);
    await hub.scale(3);
    await hub.settled(3);
  });
});

const SERVERS = ['hub-nats-0', 'hub-nats-1', 'hub-nats-2'];
const nodeOf = (pod: string): Promise<string> => hub.field(`pod/${pod}`, '.spec.nodeName');
const survives = (): Promise<string> => hub.field('bc/hub', '.status.survives');

async function healthy(colocated: 'True' | 'False'): Promise<void> {
  await hub.wait('bc/hub', `--for=condition=NatsColocated=${colocated}`);
  await hub.wait('bc/hub', '--for=condition=Ready');
}

test('servers that share a node after a drain are reported, and move apart under load when the node is back', async () => {
  await healthy('False');
  const only = ['--pod-selector=app.kubernetes.io/component=nats', '--delete-emptydir-data'];
  await cluster.kubectl('drain', 'node2', ...only, WAIT_TIMEOUT);
  await healthy('True');
  expect(await survives()).not.toContain('NatsVolumeLoss');
  await hub.underLoad(async () => {
    await cluster.kubectl('uncordon', 'node2');
    await healthy('False');
  });
  expect((await Promise.all(SERVERS.map(nodeOf))).sort()).toEqual(['node1', 'node2', 'node3']);
  expect(await survives()).toContain('NatsVolumeLoss');
});

test('when a node with two servers fails, the cluster is unavailable, and its brokers are replaced', async () => {
  // Node 1 can't be powered off, so it gets the operators and the surviving broker.
  await cluster.kubectl('cordon', 'node2', 'node3');
  await cluster.kubectl('--namespace', OPERATOR, 'delete', 'pods', '--field-selector=spec.nodeName=node3');
  await cluster.kubectl('--namespace', OPERATOR, 'rollout', 'status', 'deployment/agenthub-operator');
  if ((await nodeOf('hub-default-0')) === 'node3') await hub.replace('hub-default-0');
  await cluster.kubectl('cordon', 'node1');
  await cluster.kubectl('uncordon', 'node3');
  for (const pod of ['hub-default-1', 'hub-default-2'])
    if ((await nodeOf(pod)) !== 'node3') await hub.replace(pod);
  for (const pod of SERVERS) if ((await nodeOf(pod)) === 'node2') await hub.replace(pod);
  await cluster.kubectl('uncordon', 'node1');
  await healthy('True');

  await cluster.node(3).off();
  await hub.wait(
    'bc/hub',
    '--for=jsonpath={.status.conditions[?(@.type=="Available")].reason}=NatsQuorumLost',
  );
  await hub.wait('bc/hub', '--for=condition=Available=False');
  // Kubernetes itself would evict the pod only after this wait has timed out.
  await hub.wait('pod/hub-default-1', '--for=delete');

  await cluster.node(3).on();
  await hub.wait('bc/hub', '--for=condition=Ready');
  await hub.underLoad(() => hub.settled(3), CRASH);
});
