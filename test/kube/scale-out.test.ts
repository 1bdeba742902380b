import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { KubeCluster } from '../support/kube/cluster.ts';
import { install, KubeHub, SMALL } from '../support/kube/hub.ts';
import { RequestLoad } from '../support/kube/request-load.ts';

/** A saturated broker uses 2.5 times the target, so three are needed. The window leaves time to measure one broker. */
const HUB = `
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata: { name: hub }
spec:
  replicas: 1
  autoscaling:
    targets: { cpuPercent: 40 }
    intervalSeconds: 5
    scaleUp: { stabilizationWindowSeconds: 30 }
  durability: { replicas: 1 }
  indexer: { enabled: false }
  nats:
    managed:
      servers: 1
      volume: { size: 10Gi, onDelete: Delete }
      resources: ${JSON.stringify(SMALL)}
  pools:
    - name: default
      minReplicas: 1
      maxReplicas: 3
      rules: [{ taskTypes: chat, spread: auto }]
      resources:
        requests: { cpu: 100m, memory: 256Mi }
        limits: { cpu: 100m, memory: 1Gi }
`;
/** The duration of one measurement of the throughput. */
const SECONDS = 10;
/** How many measurements new brokers get to compile their code, and to take over sessions. */
const MAX_MEASUREMENTS = 36;
/** The gain must last for this many measurements in a row. */
const SUSTAINED = 3;
const MIN_GAIN = 1.5;

let cluster: KubeCluster;
let hub: KubeHub;

beforeAll(async () => {
  cluster = await KubeCluster.up();
  hub = new KubeHub(cluster);
  await hub.prepare();
  await install(cluster, { set: ',operator.replicas=1' });
  await hub.apply(HUB);
  await hub.wait('bc/hub', '--for=condition=Ready');
});

afterAll(() => cluster?.down());

const desiredBrokers = async () => Number(await hub.field('bc/hub', '.status.desiredBrokers'));

test('a rising load on one capability adds brokers, which raise the throughput, and every result arrives', async () => {
  const quota = await hub.kubectl(
    'exec',
    'hub-default-0',
    '--',
    'busybox',
    'cat',
    '/sys/fs/cgroup/cpu/cpu.cfs_quota_us',
  );
  expect(Number(quota)).toBe(10_000);
  const load = await RequestLoad.start(cluster, hub, 'type:chat');
  await load.set({ callers: 1, pauseMs: 500 });
  expect(await load.throughput(SECONDS)).toBeGreaterThan(0);
  expect(await desiredBrokers()).toBe(1);

  await load.set({ callers: 384, pauseMs: 0 });
  const withOne: number[] = [];
  while (withOne.length < MAX_MEASUREMENTS && (await desiredBrokers()) === 1)
    withOne.push(await load.throughput(SECONDS));
  await hub.settled(3);
  expect(await hub.field('bc/hub', '.status.pools[0].scaling.changes[0].reason')).toMatch(/^1 → .* of CPU/);

  const needed = MIN_GAIN * Math.max(...withOne);
  const withThree: number[] = [];
  const sustained = () => Math.min(...withThree.slice(-SUSTAINED));
  while (withThree.length < SUSTAINED || (withThree.length < MAX_MEASUREMENTS && sustained() <= needed))
    withThree.push(await load.throughput(SECONDS));
  console.info('results per second', {
    withOne: withOne.map(Math.round),
    withThree: withThree.map(Math.round),
  });
  expect(sustained()).toBeGreaterThan(needed);

  expect(await load.finish()).toBeGreaterThan(0);
  expect(await hub.kubectl('get', 'events', '--field-selector=reason=ShardHot', '--no-headers')).toBe('');
}, 1_200_000);
