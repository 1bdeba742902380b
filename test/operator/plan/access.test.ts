import { describe, expect, test } from '@jest/globals';
import { plan } from '../../../operator/plan/plan.ts';
import { configMapsOf } from '../../../operator/plan/pod-view.ts';
import { find } from '../../../operator/plan/snapshot.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import { reconciled, runningCluster, verdict, withBrokers, withSpec } from './running-cluster.ts';

const auth = { anonymous: true };
const LOAD_BALANCER = { type: 'LoadBalancer', loadBalancerClass: 'fast', externalTrafficPolicy: 'Local' };
const expose = { http: { host: 'hub.example.org' }, ingress: {} };
const patched = (spec: object, name?: string) => ({ patches: [{ kind: 'Service', name, patch: { spec } }] });

const services = (snapshot: Snapshot) => plan(snapshot).apply.filter(({ kind }) => kind === 'Service');
const publicServices = (snapshot: Snapshot): string[] =>
  services(snapshot)
    .filter(({ spec }) => /NodePort|LoadBalancer|externalIPs/.test(JSON.stringify(spec)))
    .map(({ metadata }) => metadata.name);
const degraded = (snapshot: Snapshot) =>
  plan(snapshot).status.conditions!.find(({ type }) => type === 'Degraded')!;

/** The brokers mount the configuration of the current template. */
function mounted(snapshot: Snapshot): Snapshot {
  const configMaps = configMapsOf(
    find(snapshot.children, 'StatefulSet', 'hub-default')!.spec!.template!.spec,
  );
  return withBrokers(snapshot, () => ({ configMaps }));
}

describe('a cluster with auth.anonymous', () => {
  const ports = [{ name: 'grpc', nodePort: 30_051 }];
  describe.each<[string, { service?: object; [field: string]: unknown }, string]>([
    ['a load balancer', { service: LOAD_BALANCER }, 'hub'],
    ['a node port', { service: { type: 'NodePort' } }, 'hub'],
    ['a patched type', patched({ type: 'NodePort', ports }, 'hub'), 'hub'],
    ['patched external addresses', patched({ externalIPs: ['192.0.2.1'] }, 'hub-brokers'), 'hub-brokers'],
    [
      'a load balancer for NATS',
      patched({ type: 'LoadBalancer', loadBalancerIP: '192.0.2.1' }, 'hub-nats'),
      'hub-nats',
    ],
    [
      'a load balancer behind its Ingress',
      {
        expose: { ...expose, allowAnonymous: true },
        ...patched({ type: 'LoadBalancer' }, 'hub-public-http'),
      },
      'hub-public-http',
    ],
  ])('and %s', (_, spec, name) => {
    test('keeps its Services private and its pods running, and the condition names the cure', () => {
      const snapshot = runningCluster({ ...spec, auth });
      expect(services(snapshot).find(({ metadata }) => metadata.name === name)?.spec).toMatchObject({
        type: 'ClusterIP',
      });
      expect(JSON.stringify(services(snapshot))).not.toMatch(/nodePort|loadBalancer|external/i);
      expect(degraded(snapshot)).toMatchObject({
        reason: 'AnonymousServiceRefused',
        message: expect.stringMatching(`Service ${name} .*set service.allowAnonymous`),
      });
      expect(verdict(snapshot, 'Available')).toMatch(/^True/);
      expect(plan(snapshot).removePods).toEqual([]);
    });

    test('gets it with the confirmation, and a cluster with tokens needs none', () => {
      const confirmed = { ...spec, auth, service: { ...spec.service, allowAnonymous: true } };
      for (const snapshot of [runningCluster(confirmed), runningCluster(spec)]) {
        expect(publicServices(snapshot)).toEqual([name]);
        expect(degraded(snapshot).status).toBe('False');
      }
    });
  });

  test('becomes public only when the last anonymous broker has left', () => {
    const hasIngress = (snapshot: Snapshot) => plan(snapshot).apply.some(({ kind }) => kind === 'Ingress');
    const changed = withSpec(mounted(runningCluster({ auth })), { service: LOAD_BALANCER, expose });
    expect([publicServices(changed), hasIngress(changed), degraded(changed).status]).toEqual([
      [],
      false,
      'False',
    ]);
    const updated = mounted(reconciled(changed));
    expect([publicServices(updated), hasIngress(updated)]).toEqual([['hub'], true]);
  });

  test('keeps a confirmed load balancer, and so its address, while authentication is turned on', () => {
    const confirmed = runningCluster({ auth, service: { ...LOAD_BALANCER, allowAnonymous: true } });
    expect(publicServices(withSpec(mounted(confirmed), { service: LOAD_BALANCER }))).toEqual(['hub']);
  });
});
