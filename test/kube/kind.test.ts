/** Executes docs/start/kind.md. The tests follow the page, so each needs those before it. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { until } from '../support/inbox.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { WAIT_TIMEOUT } from '../support/kube/hub.ts';
import { NATS_IMAGE, qualifiedName } from '../support/kube/images.ts';
import { KIND_COMMANDS, KIND_PAGE, PROMETHEUS_RELEASE } from '../support/kube/kind-page.ts';
import { DASHBOARDS } from '../support/obs/dashboards.ts';

/** These commands need Docker or the internet. The test cluster already has the image. */
const OMITTED = /^kind |^docker |-n monitoring /;
const MONITORING_KINDS = ['ServiceMonitor', 'PodMonitor', 'PrometheusRule'];

const remaining = KIND_COMMANDS.filter((command) => !OMITTED.test(command));
let cluster: KubeCluster;

beforeAll(async () => {
  cluster = await KubeCluster.up();
  // Stands in for the pull of the chart's NATS image.
  const values = await cluster.exec('helm', ['show', 'values', 'charts/agenthub']);
  const names = [NATS_IMAGE, /^natsImage: (.+)/m.exec(values)![1]!].map(qualifiedName).join(' ');
  await cluster.exec('sh', ['-c', `nsenter -t $(pidof kubelet) -m ctr -n k8s.io images tag ${names}`]);
});

afterAll(() => cluster?.down());

function nextCommand(expected: string): string {
  const command = remaining.shift();
  expect(command).toContain(expected);
  return command!;
}

/** Runs the next command of the page, and returns its output. */
const run = (expected: string) => cluster.exec('sh', ['-c', nextCommand(expected)]);

/** Runs the next command of the page until it prints a matching line, as a reader does who then presses Ctrl-C. */
async function watchUntil(line: RegExp): Promise<string> {
  const child = cluster.spawn('sh', ['-c', `exec ${nextCommand('--watch')}`]);
  let output = '';
  try {
    for await (const chunk of child.stdout!) {
      output += chunk;
      if (line.test(output)) return output;
    }
    throw new Error(`the watch has ended after: ${output}`);
  } finally {
    console.info(output);
    child.kill();
  }
}

const ask = (agent: string, text: string) =>
  cluster.kubectl('exec', 'hub-default-0', '--', 'agenthub', 'task', 'publish', agent, text, '--wait');

test('the load makes the operator add two brokers, which take shards and serve the named agents', async () => {
  await run('helm install agenthub');
  await run('kubectl apply');
  expect(await watchUntil(/^hub +3\/3 .* Ready /m)).toMatch(/^hub +\d\/1 /m);

  expect(await run('kubectl events')).toMatch(/1 → \d.* tasks\/s, target 40/);
  const shards = await run('agenthub shards');
  for (const ordinal of [0, 1, 2]) expect(shards).toContain(`hub-default-${ordinal}`);
  for (const agent of ['shouter', 'counter'])
    expect(KIND_PAGE).toContain(`\`${(await run(`publish ${agent}`)).trim()}\``);
});

test('the load reports that no task has failed', async () => {
  await run('kill 1');
  const report = await run('kubectl logs');
  console.info(report);
  expect(report).toMatch(/accepted ([1-9][\d,]+) +refused 0 +undecided 0 .* ended \1 +lost 0/);
  expect(KIND_PAGE).toContain(`\`${report.trim().split('\n').at(-1)}\``);
});

test('without the load, the operator removes both brokers, while the agents keep answering', async () => {
  let removed = false;
  const asking = async () => {
    do expect((await ask('shouter', 'still there')).trim()).toBe('STILL THERE');
    while (!removed);
  };
  await Promise.all([watchUntil(/^hub +1\/1 .* Ready /m).finally(() => (removed = true)), asking()]);
  expect(await cluster.kubectl('get', 'pods', '--selector=agenthub.io/pool', '--output=name')).toBe(
    'pod/hub-default-0\n',
  );
});

test('a Prometheus Operator that is installed later finds monitors, alerts and dashboards, and a new load', async () => {
  // Stands in for kube-prometheus-stack.
  for (const kind of MONITORING_KINDS) await cluster.apply(JSON.stringify(definitionOf(kind)));
  await cluster.kubectl('wait', 'crd', '--all', '--for=condition=Established');
  await run('helm upgrade agenthub');
  await run('load.yaml');
  expect(remaining).toEqual([]);

  const names = async (kinds: string, selector: string) =>
    (await cluster.kubectl('get', kinds, '--all-namespaces', `--selector=${selector}`, '--output=name'))
      .replaceAll('.monitoring.coreos.com', '')
      .trim()
      .split('\n');
  const selected = () => names(MONITORING_KINDS.join(), `release=${PROMETHEUS_RELEASE}`);
  const expected = [
    'servicemonitor/hub',
    'servicemonitor/hub-indexer',
    'podmonitor/agenthub-operator',
    'prometheusrule/agenthub-operator',
    'prometheusrule/hub',
  ];
  await until(async () => (await selected()).length >= expected.length);
  expect((await selected()).toSorted()).toEqual(expected.toSorted());
  expect(await names('configmaps', 'grafana_dashboard=1')).toHaveLength(DASHBOARDS.length);
  expect(DASHBOARDS.map(({ uid }) => uid)).toContain(/:3000\/d\/([\w-]+)/.exec(KIND_PAGE)?.[1]);
  await cluster.kubectl('wait', 'bc/hub', '--for=jsonpath={.status.ready}=3/3', WAIT_TIMEOUT);
});

function definitionOf(kind: string): object {
  const [group, plural] = ['monitoring.coreos.com', `${kind.toLowerCase()}s`];
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.${group}` },
    spec: {
      group,
      scope: 'Namespaced',
      names: { kind, plural },
      versions: [{ name: 'v1', served: true, storage: true, schema }],
    },
  };
}
