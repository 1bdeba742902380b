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
/** A saturated broker uses 2.5 times the target, so three are needed. The window leaves time to measure one broker. */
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
/** The duration of one measurement of the throughput. */
const SECONDS = 10;
/** How many measurements new brokers get to compile their code, and to take over sessions. */
const MAX_MEASUREMENTS = 36;
/** The gain must last for this many measurements in a row. */
const SUSTAINED = 3;
const MIN_GAIN = 1.5;
/** The share of the work that each of three brokers must take. */
const MIN_SHARE = 0.2;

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
  let shares = [0];
  for (let round = 0; round < MAX_MEASUREMENTS && Math.min(...shares) < MIN_SHARE; round++) {
    const turnsPerSecond = await load.throughput(SECONDS);
    // One at a time, because `reach` takes any reply of the forwarder for its own.
    const documents = [await capacityOf(0), await capacityOf(1), await capacityOf(2)];
    shares = workShares(documents);
    console.info({ turnsPerSecond, shares });
  }
  expect(Math.min(...shares)).toBeGreaterThanOrEqual(MIN_SHARE);
  await hub.wait('bc/hub', '--for=condition=ShardHot=False');
  expect(await load.finish()).toBeGreaterThan(60);
}, 1_200_000);

test('a rising load on one capability adds brokers, which raise the throughput, and every result arrives', async () => {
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
