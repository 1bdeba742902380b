/** The plan of this checkout's operator for a cluster that the last release's operator runs. test/kube/upgrade.test.ts uses real pods. */
import { describe, expect, test } from '@jest/globals';
import { plan } from '../../operator/plan/plan.ts';
import { configMapsOf } from '../../operator/plan/pod-view.ts';
import type { StatefulSetObject } from '../../operator/plan/pools/pool.ts';
import { templateRevision } from '../../operator/plan/pools/pool.ts';
import type { Snapshot } from '../../operator/plan/snapshot.ts';
import { find } from '../../operator/plan/snapshot.ts';
import type * as Running from '../operator/plan/running-cluster.ts';
import {
  reconciled,
  runningCluster,
  verdict,
  withBrokers,
  withSpec,
} from '../operator/plan/running-cluster.ts';
import { LAST_RELEASE as release } from './versions.ts';

const ONE_SERVER = { durability: { replicas: 1 }, nats: { managed: { servers: 1 } } };
const SEVERAL_SERVERS: [string, object][] = [
  ['the defaults', {}],
  ['five servers with TLS', { nats: { managed: { servers: 5, tls: { secretName: 'certificate' } } } }],
];

const JWT = { issuer: 'https://id.example.org', jwksUrl: 'https://id.example.org/keys' };
const POLICY = { secretName: 'policy' };

/** The API server has stored the default of the release's CRD. */
const stored = (spec) => ({ ...spec, durability: { sync: 'interval', ...spec.durability } });

function revisionsOf({ children }: Snapshot): Record<string, string | undefined> {
  const sets = children.filter(({ kind }) => kind === 'StatefulSet') as StatefulSetObject[];
  return Object.fromEntries(sets.map((set) => [set.metadata.name, templateRevision(set)]));
}

/** The name of the ConfigMap that the next broker gets, which depends on its content. */
function brokerConfigOf({ children }: Snapshot): string {
  return configMapsOf(find(children, 'StatefulSet', 'hub-default')!.spec!.template!.spec)[0]!;
}

/** The configuration that the next NATS pod gets. */
function natsConfigOf({ children }: Snapshot): string {
  const [name] = configMapsOf(find(children, 'StatefulSet', 'hub-nats')!.spec!.template!.spec);
  const map = children.find(({ kind, metadata }) => kind === 'ConfigMap' && metadata.name === name);
  return (map as unknown as { data: Record<string, string> }).data['nats.conf']!;
}

describe(`a cluster of ${release.name}`, () => {
  async function releasedCluster(spec: object): Promise<Snapshot> {
    const released = (await import(release.path('test/operator/plan/running-cluster.ts'))) as typeof Running;
    const { children, pods, natsPods } = released.runningCluster(spec);
    // The release's fixture omits a field that its brokers report.
    return withBrokers({ ...runningCluster(stored(spec)), children, pods, natsPods }, ({ reports }) => ({
      reports: { ...reports, capacity: { ...reports.capacity!, liveBrokers: [] } },
    }));
  }

  test.each<[string, object]>([
    ['one server', ONE_SERVER],
    ['service accounts', { ...ONE_SERVER, auth: { serviceAccounts: {} } }],
    [
      'an issuer of tenants',
      { ...ONE_SERVER, auth: { policy: POLICY, jwt: { ...JWT, requireNamespace: true } } },
    ],
  ])('with %s keeps its pods', async (_name, spec) => {
    const before = await releasedCluster(spec);
    const after = reconciled(before);
    expect(revisionsOf(after)).toEqual(revisionsOf(before));
    expect(brokerConfigOf(after)).toBe(brokerConfigOf(before));
    expect(plan(after).removePods).toEqual([]);
  });

  test.each(SEVERAL_SERVERS)(
    'with %s keeps its brokers, and replaces one NATS server at a time',
    async (_name, spec) => {
      const before = await releasedCluster(spec);
      const after = reconciled(before);
      expect(revisionsOf(after)['hub-default']).toBe(revisionsOf(before)['hub-default']);
      expect(natsConfigOf(after)).toContain('password: $ROUTE_PASSWORD');
      expect(plan(after).removePods.map(({ pod }) => pod)).toEqual([before.natsPods.at(-1)]);
    },
  );

  test('with an issuer that new brokers refuse is reported and scaled, and gets no other image', async () => {
    const spec = stored({ auth: { jwt: JWT }, autoscaling: { mode: 'Manual' } });
    const released = await releasedCluster(spec);
    const before = withBrokers(released, () => ({ configMaps: [brokerConfigOf(released)] }));
    const brokersOf = (changes: object) =>
      find(plan(withSpec(before, { ...spec, ...changes })).apply, 'StatefulSet', 'hub-default');
    expect(verdict(before, 'Degraded')).toBe('True IssuerUnrestricted');
    expect(brokersOf({ replicas: 4 })?.spec?.replicas).toBe(4);
    expect(plan(reconciled(before)).removePods.map(({ pod }) => pod.name)).toEqual(['hub-nats-2']);

    expect(brokersOf({ image: 'agenthub:2' })).toBeUndefined();
    const upgraded = plan(withSpec(before, { ...spec, image: 'agenthub:2' }));
    expect([upgraded.evacuate, upgraded.removePods]).toEqual([[], []]);
    expect(brokersOf({ image: 'agenthub:2', auth: { jwt: JWT, policy: POLICY } })).toBeDefined();
  });

  test('gives the pings of routes to the next NATS pod', async () => {
    expect(natsConfigOf(reconciled(await releasedCluster({})))).toContain('ping_interval: 2s');
  });
});
