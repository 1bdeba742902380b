import { describe, expect, test } from '@jest/globals';
import { plan } from '../../../../operator/plan/plan.ts';
import {
  reconciled,
  runningCluster,
  verdict,
  withBrokers,
  withServers,
  withSpec,
} from '../running-cluster.ts';
import { SERVING, shard } from '../support.ts';

const impairment = 'NATS is unreachable: no task is accepted';
const owning = (reports, shards) => ({ ...reports, capacity: { ...reports.capacity, shards } });

describe.each([
  ['managed NATS', {}],
  [
    'external NATS in mode Manual',
    { nats: { external: { servers: ['nats:4222'] } }, autoscaling: { mode: 'Manual' } },
  ],
])('with %s', (_, spec) => {
  test.each([
    ['False NatsUnavailable', 'Degraded', (reports) => ({ ...reports, impairment })],
    ['False ShardsUnowned', 'Degraded', (reports) => owning(reports, [])],
    ['Unknown NoReports', 'Rebalancing', (reports) => ({ ...reports, failure: 'no response' })],
  ])('Available is %s if the fault outlasts a handover, and recovers at once', (expected, phase, fault) => {
    const healthy = runningCluster(spec);
    const failing = withBrokers(
      healthy,
      ({ ordinal, reports }) => ordinal === 1 && { reports: fault(reports) },
    );
    expect(plan(failing).requeueAfterMs).toBeLessThanOrEqual(5000);
    expect(verdict(reconciled(failing, 14_000), 'Available')).toBe('True BrokersReady');
    const later = reconciled(failing, 15_000);
    expect([verdict(later, 'Available'), plan(later).status.phase]).toEqual([expected, phase]);
    expect(verdict(later, 'Ready')).toMatch(/^False/);
    expect(verdict({ ...reconciled(later), pods: healthy.pods }, 'Ready')).toBe('True Complete');
  });

  test('a broker that has stopped responding is reported', () => {
    const silent = withBrokers(runningCluster(spec), ({ reports }) => ({
      reports: { ...reports, failure: 'no response' },
    }));
    expect(verdict(reconciled(silent, 120_000), 'CapacityStale')).toBe('True NoAnswer');
  });
});

test('a broker that is cut off degrades the cluster, which stays available through the others', () => {
  const all = Array.from({ length: 16 }, (_, at) => shard(at));
  const cut = withBrokers(runningCluster(), ({ ordinal, reports }) => ({
    reports: ordinal === 0 ? owning(reports, all) : { ...reports, impairment },
  }));
  const later = reconciled(cut, 15_000);
  expect([verdict(later, 'Available'), verdict(later, 'Degraded')]).toEqual([
    'True BrokersReady',
    'True BrokerCutOff',
  ]);
});

test.each([
  [true, 'True BrokersReady'],
  [false, 'False ShardsUnowned'],
  [undefined, 'False ShardsUnowned'],
])(
  'with all shards on a draining broker, and others with registered: %s, Available is %s',
  (registered, expected) => {
    const shards = Array.from({ length: 16 }, (_, at) => shard(at));
    const draining = withBrokers(runningCluster(), ({ ordinal, reports }) =>
      ordinal === 0
        ? {
            ready: false,
            reports: { ...reports, capacity: { ...reports.capacity!, shards, draining: true } },
          }
        : { reports: { ...owning(reports, []), drain: { ...SERVING, registered } } },
    );
    expect(verdict(reconciled(draining, 15_000), 'Available')).toBe(expected);
  },
);

test.each([
  [1, 'True BrokersReady'],
  [2, 'False NatsQuorumLost'],
])(
  'with %i of three NATS servers down, Available is %s, and no further loss is survived',
  (down, expected) => {
    const failing = withServers(runningCluster(), ({ ordinal }) => ({ ready: ordinal >= down }));
    expect(verdict(failing, 'Available')).toBe(expected);
    expect(plan(failing).status.survives).toEqual(['BrokerLoss', 'NatsRestart', 'PowerFailure']);
  },
);

test('a failing indexer is reported until it is disabled, and the cluster stays ready', () => {
  const failing = { ...runningCluster(), indexerProblem: { reason: 'OOMKilled', message: 'exit code 137' } };
  expect([verdict(failing, 'IndexerUnavailable'), verdict(failing, 'Ready')]).toEqual([
    'True OOMKilled',
    'True Complete',
  ]);
  expect(plan(failing).events).toMatchObject([{ type: 'Warning', reason: 'IndexerUnavailable' }]);
  expect(verdict(withSpec(failing, { indexer: { enabled: false } }), 'IndexerUnavailable')).toBeUndefined();
});
