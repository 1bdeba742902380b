import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { PORTS } from '../../operator/plan/context.ts';
import { readCapacity } from '../../src/wire/documents/capacity.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { install, KubeHub, SMALL } from '../support/kube/hub.ts';
import { RequestLoad } from '../support/kube/request-load.ts';
import { workShares } from '../support/load/work-shares.ts';

interface Setup {
  /** The request and the limit of a broker. */
  readonly cpu: string;
  readonly cpuPercent: number;
  readonly windowSeconds: number;
  readonly rule: string;
}

const SPREAD = '{ taskTypes: "chat", spread: auto }';
/** A saturated broker uses 2.5 times the target, so three are needed. The window ignores short peaks of a light load. */
const REQUESTS: Setup = { cpu: '100m', cpuPercent: 40, windowSeconds: 30, rule: SPREAD };
/** The target is so low that 60 streams need three brokers on a fast machine too. */
const STREAMS: Setup = { cpu: '300m', cpuPercent: 10, windowSeconds: 0, rule: '' };

const manifest = ({ cpu, cpuPercent, windowSeconds, rule }: Setup): string => `
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata: { name: hub }
spec:
  replicas: 1
  autoscaling:
    targets: { cpuPercent: ${cpuPercent} }
    intervalSeconds: 5
    scaleUp: { stabilizationWindowSeconds: ${windowSeconds} }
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
      rules: [${rule}]
      resources:
        requests: { cpu: ${cpu}, memory: 256Mi }
        limits: { cpu: ${cpu}, memory: 1Gi }
`;
/** The duration of one measurement. */
const SECONDS = 10;
/** How many measurements new brokers get to compile their code, and to take over sessions. */
const MAX_MEASUREMENTS = 36;

let cluster: KubeCluster;
let hub: KubeHub;

beforeEach(async () => {
  cluster = await KubeCluster.up();
  hub = new KubeHub(cluster);
  await hub.prepare();
  await install(cluster, { set: ',operator.replicas=1' });
});

afterEach(() => cluster?.down());

const desiredBrokers = async () => Number(await hub.field('bc/hub', '.status.desiredBrokers'));

async function create(setup: Setup): Promise<void> {
  await hub.apply(manifest(setup));
  await hub.wait('bc/hub', '--for=condition=Ready');
}

async function capacityOf(ordinal: number) {
  const port = await cluster.reach(
    await hub.field(`pod/hub-default-${ordinal}`, '.status.podIP'),
    PORTS.http,
  );
  const response = await fetch(`http://127.0.0.1:${port}/capacity`, { headers: { connection: 'close' } });
  return readCapacity(await response.text());
}

/**
 * Waits until each of three brokers has a share of the work within the bounds. Shares don't depend on the speed of the
 * machine. `make bench ONLY=scale-out` measures the throughput.
 */
async function expectShares(load: RequestLoad, { min, max }: { min: number; max: number }): Promise<void> {
  let shares = [0];
  const isShared = () => shares.every((share) => share >= min && share <= max);
  for (let round = 0; round < MAX_MEASUREMENTS && !isShared(); round++) {
    const resultsPerSecond = await load.throughput(SECONDS);
    // One at a time, because `reach` takes any reply of the forwarder for its own.
    shares = workShares([await capacityOf(0), await capacityOf(1), await capacityOf(2)]);
    console.info({ resultsPerSecond, shares });
  }
  expect(Math.min(...shares)).toBeGreaterThanOrEqual(min);
  expect(Math.max(...shares)).toBeLessThanOrEqual(max);
}

test('a streaming capability is hot until it has the advised rule, and added brokers then share its work', async () => {
  await create(STREAMS);
  const load = await RequestLoad.start(cluster, hub, 'type:chat');
  await load.set({ callers: 60, pauseMs: 0, tokens: 500 });
  await hub.wait('bc/hub', '--for=condition=ShardHot');
  expect(await hub.field('bc/hub', '.status.conditions[?(@.type=="ShardHot")].message')).toContain(SPREAD);
  const cpu = await hub.field('bc/hub', '.status.pools[0].scaling.metrics[?(@.name=="cpu")].current');
  expect(Number.parseFloat(cpu)).toBeGreaterThan(0);
  expect(await desiredBrokers()).toBe(1);

  await hub.apply(manifest({ ...STREAMS, rule: SPREAD }));
  await hub.settled(3);
  await expectShares(load, { min: 0.2, max: 0.6 });
  await hub.wait('bc/hub', '--for=condition=ShardHot=False');
  expect(await load.finish()).toBeGreaterThan(60);
}, 1_200_000);

test('a rising load on one capability adds brokers, which take at least a third of the work, and every result arrives', async () => {
  await create(REQUESTS);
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
  await hub.wait('bc/hub', '--for=jsonpath={.status.desiredBrokers}=3');
  await hub.settled(3);
  expect(await hub.field('bc/hub', '.status.pools[0].scaling.changes[0].reason')).toMatch(/^1 → .* of CPU/);
  // Brokers balance their utilization. Under so small a limit, even a small share of the work makes a broker busy.
  await expectShares(load, { min: 0.05, max: 2 / 3 });

  expect(await load.finish()).toBeGreaterThan(0);
  expect(await hub.kubectl('get', 'events', '--field-selector=reason=ShardHot', '--no-headers')).toBe('');
}, 1_200_000);
