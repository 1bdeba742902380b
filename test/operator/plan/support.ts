import { readBrokerCluster } from '../../../operator/api/brokercluster.ts';
import type { BrokerCluster } from '../../../operator/api/brokercluster.ts';
import type { SecretView, Snapshot } from '../../../operator/plan/snapshot.ts';
import type { BrokerReports, PodView } from '../../../operator/plan/pod-view.ts';
import type { NatsKeys } from '../../../operator/plan/nats/keys.ts';
import type { Capacity } from '../../../src/wire/documents/capacity.ts';

/** 2026-01-01T00:00:00Z */
export const START = 1_767_225_600_000;

/** The public keys of the brokers and of administrators in managed NATS. */
export const NATS_KEYS: NatsKeys = {
  current: 'UBROKERS',
  rotation: '',
  system: 'USYSTEM',
};

/** The Secrets that the operator has generated for a cluster with this name. */
export function existingSecrets(cluster = 'hub'): Readonly<Record<string, SecretView>> {
  const names = ['internal', 'agent-token', 'nats-credentials', 'nats-system', 'nats-routes'];
  return Object.fromEntries(
    names.map((name) => [`${cluster}-${name}`, { keys: [], fingerprint: name }] as const),
  );
}

/** A BrokerCluster named hub with this spec. */
export function cluster(
  spec: object = {},
  rest: { status?: object; annotations?: object } = {},
): BrokerCluster {
  const { annotations = {}, status } = rest;
  return readBrokerCluster({
    metadata: { name: 'hub', namespace: 'agents', uid: 'cluster-uid', generation: 1, annotations },
    spec,
    ...(status === undefined ? {} : { status }),
  });
}

/** The capacity report of a broker, which is idle by default. */
export function capacity(broker: string, overrides: Partial<Capacity> = {}): Capacity {
  return {
    broker,
    version: '0.9.0',
    liveBrokers: [],
    time: START,
    activeAgents: 0,
    activeTasks: 0,
    tasksPerSecond: 0,
    resultsPerSecond: 0,
    progressPerSecond: 0,
    messagesPerSecond: 0,
    cpu: 0,
    memory: 100 * 2 ** 20,
    memoryHighWater: 700 * 2 ** 20,
    eventLoopUtilization: 0,
    openConnections: 0,
    backlog: 0,
    oldestTaskAgeSeconds: 0,
    draining: false,
    loadScore: 0,
    shards: [],
    ...overrides,
  };
}

/** At a low rate, a task takes about 2 ms of CPU time. */
const WORK_PER_TASK = 80;

/** A shard in a capacity report. */
export function shard(number: number, tasksPerSecond = 0, bytes = 0): Capacity['shards'][number] {
  return {
    shard: number,
    queued: 0,
    bytes,
    indexBytes: bytes,
    tasksPerSecond,
    work: { perSecond: tasksPerSecond * WORK_PER_TASK },
  };
}

/** The drain report of a broker that can take over shards. */
export const SERVING = { state: 'serving', sessions: 0, activeTasks: 0, registered: true } as const;

/** A ready pod, with overrides. */
export function pod(ordinal: number, overrides: Partial<PodView> = {}): PodView {
  const name = `hub-default-${ordinal}`;
  return {
    name,
    uid: `uid-${ordinal}`,
    ordinal,
    node: 'node-1',
    ip: '10.0.0.1',
    revision: 'new',
    createdAt: START - 3_600_000,
    ready: true,
    since: START - 3_500_000,
    running: true,
    deleting: false,
    orphaned: false,
    problem: undefined,
    configMaps: [],
    reports: brokerReports(name, {}, SERVING),
    nodeLostSince: undefined,
    ...overrides,
  };
}

/** The latest reports of a broker. */
export function brokerReports(
  broker: string,
  overrides: Partial<Capacity> = {},
  drain?: BrokerReports['drain'],
): BrokerReports {
  return { capacity: capacity(broker, overrides), receivedAt: START, drain };
}

/** The snapshot of a new cluster, of which only the Secrets exist. */
export function newClusterSnapshot(cluster: BrokerCluster): Snapshot {
  return {
    now: START,
    cluster,
    kinds: {
      serviceMonitor: false,
      prometheusRule: false,
      certificate: false,
      ingress: false,
      gatewayRoutes: false,
      cronJob: false,
    },
    defaultImages: { broker: 'agenthub:1', nats: 'nats:2' },
    children: [],
    pods: {},
    natsPods: [],
    foreignAutoscalers: [],
    blockers: [],
    token: () => 'token',
    natsSeed: () => 'seed',
    routePasswords: () => ({}),
    natsKeys: NATS_KEYS,
    secrets: existingSecrets(),
  };
}
