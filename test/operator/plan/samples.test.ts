import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { parseAllDocuments } from 'yaml';
import { usesAgentToken } from '../../../operator/plan/context.ts';
import { parseQuantity } from '../../../operator/plan/quantity.ts';
import { KIND_COMMANDS, PROMETHEUS_RELEASE } from '../../support/kube/kind-page.ts';
import { runningCluster } from './running-cluster.ts';
import { cluster } from './support.ts';

const ROOT = join(import.meta.dirname, '../../..');
const read = (path) => readFileSync(join(ROOT, path), 'utf8');
const documentsOf = (path) => parseAllDocuments(read(path)).map((document) => document.toJS());

function specOf(path) {
  const [document] = documentsOf(path);
  return document.spec ?? document.cluster.spec;
}

test('the sample single-node.yaml admits agents without a token, and has the Secret that the manual reads', () => {
  expect(documentsOf('charts/agenthub/samples/single-node.yaml')).toMatchObject([
    { spec: { auth: { anonymous: true } } },
    { kind: 'Secret', metadata: { name: 'hub-agent-token' }, stringData: { token: '' } },
  ]);
});

test.each(['minimal', 'scaling'])(
  'the sample %s.yaml has the token that the manual reads from hub-agent-token',
  (sample) => {
    const hub = cluster(specOf(`charts/agenthub/samples/${sample}.yaml`));
    expect(usesAgentToken(hub)).toBe(true);
  },
);

test('kube-prometheus-stack selects the monitors and alerts of every sample, preset and example', () => {
  const files = globSync(['charts/agenthub/{samples,values}/*.yaml', 'examples/kubernetes/**/hub.yaml'], {
    cwd: ROOT,
  });
  const objects = files.flatMap((file) =>
    runningCluster(specOf(file))
      .children.filter(({ apiVersion }) => apiVersion.startsWith('monitoring.coreos.com/'))
      .map(({ kind, metadata }) => ({ file, kind, release: metadata.labels?.['release'] })),
  );
  expect(new Set(objects.map(({ kind }) => kind))).toEqual(new Set(['ServiceMonitor', 'PrometheusRule']));
  expect(objects.filter(({ release }) => release !== PROMETHEUS_RELEASE)).toEqual([]);
});

test('the patch in the guide to observability gives an applied cluster a monitor and alerts that are selected', () => {
  const [, patch = '{}'] =
    /kubectl .*patch bc hub [^']*'([^']+)'/.exec(read('docs/operating/observability.md')) ?? [];
  const { children } = runningCluster(parseAllDocuments(patch)[0]!.toJS().spec);
  const selected = children.filter(({ metadata }) => metadata.labels?.['release'] === PROMETHEUS_RELEASE);
  expect(new Set(selected.map(({ kind }) => kind))).toEqual(new Set(['ServiceMonitor', 'PrometheusRule']));
});

test('the manual builds images for the platform of the nodes, not for that of the laptop', () => {
  const builds = ['docs/start/tutorial.md', 'docs/operating/kubernetes.md'].flatMap(
    (page) => read(page).match(/docker build .*registry.*/gi) ?? [],
  );
  expect(builds).not.toEqual([]);
  expect(builds.filter((build) => !build.includes('--platform'))).toEqual([]);
});

describe('the page from kind to Grafana', () => {
  const spec = specOf('examples/kubernetes/kind/hub.yaml');
  const containersOf = (objects) =>
    objects.flatMap(({ spec }) => {
      const { containers = [] } = spec?.template?.spec ?? spec ?? {};
      return Array.from({ length: spec?.replicas ?? 1 }, () => containers).flat();
    });
  const clients = containersOf(
    ['agents', 'load'].flatMap((name) => documentsOf(`examples/kubernetes/kind/${name}.yaml`)),
  );

  test('shows the first added broker with its sixth command', () => {
    expect(KIND_COMMANDS.findIndex((command) => command.endsWith('--watch'))).toBe(5);
  });

  test('scales by no target that depends on the machine, and that could keep idle brokers', () => {
    expect(cluster(spec).spec.autoscaling.targets).toMatchObject({ cpuPercent: 0, memoryPercent: 0 });
  });

  test('builds, loads, installs and runs the same image', () => {
    const commands = KIND_COMMANDS.join('\n');
    const images = [
      /docker build -t (\S+)/.exec(commands)?.[1],
      /kind load docker-image (\S+)/.exec(commands)?.[1],
      `${documentsOf('charts/agenthub/values.yaml')[0].image.repository}:${/image\.tag=(\w+)/.exec(commands)?.[1]}`,
      ...clients.map(({ image }) => image),
    ];
    expect(new Set(images).size).toBe(1);
  });

  test('requests at most one CPU and 2 GiB with all brokers, which leaves room for Kubernetes and Prometheus', () => {
    const { children } = runningCluster({ ...spec, replicas: spec.pools[0].maxReplicas });
    const [{ operator }] = documentsOf('charts/agenthub/values.yaml');
    const containers = [...containersOf(children), ...clients, operator];
    const requested = (resource) =>
      containers.reduce((sum, { resources }) => sum + parseQuantity(resources.requests[resource])!, 0);
    // Three brokers, NATS, the indexer, two agents, the load and the operator.
    expect(containers).toHaveLength(9);
    expect(requested('cpu')).toBeLessThanOrEqual(1);
    expect(requested('memory')).toBeLessThanOrEqual(2 * 2 ** 30);
  });
});
