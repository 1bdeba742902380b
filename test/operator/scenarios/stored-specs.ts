import { describe, expect, test } from '@jest/globals';
import { brokerClusterCrd } from '../../../operator/api/crd.ts';
import { BROKER_CLUSTER } from '../../../operator/controller/kinds.ts';
import {
  at,
  change,
  condition,
  direct,
  eventually,
  make,
  phase,
  uids,
} from '../../support/operator/harness.ts';
import { CUSTOM_RESOURCE_DEFINITION } from '../../support/operator/kube-objects.ts';

const SERVICE = { apiVersion: 'v1', kind: 'Service', plural: 'services', namespaced: true };
const CRD = { name: 'brokerclusters.agenthub.io' };
const jwt = { issuer: 'https://id.example.org', jwksUrl: 'https://id.example.org/keys' };

const succeeds = (call: Promise<unknown>): Promise<boolean> =>
  call.then(
    () => true,
    () => false,
  );
const becomesDegraded = (reason: string) =>
  eventually(async () => (await condition('Degraded'))?.reason === reason);

/** Changes the spec under a CRD without rules, as if it had been stored before they existed. */
async function store(spec: object): Promise<void> {
  const define = (crd: object) => direct.patch(CUSTOM_RESOURCE_DEFINITION, CRD, crd);
  const crd = brokerClusterCrd();
  await define(
    JSON.parse(JSON.stringify(crd, (key, value) => (key === 'x-kubernetes-validations' ? undefined : value))),
  );
  await eventually(() => succeeds(change(spec)));
  await define(crd);
  const path = `/apis/${BROKER_CLUSTER.apiVersion}/namespaces/${at('hub').namespace}/brokerclusters/hub`;
  const invalid = {
    body: { spec: { durability: { replicas: 2 } } },
    contentType: 'application/merge-patch+json',
  };
  await eventually(
    async () =>
      !(await succeeds(direct.raw({ method: 'PATCH', path, query: { dryRun: 'All' }, ...invalid }))),
  );
}

describe('a spec that was stored before the rule that refuses it', () => {
  test('an anonymous cluster loses its load balancer until it is confirmed, and keeps its pods', async () => {
    const service = async () => (await direct.get(SERVICE, at('hub'))).spec as { type: string };
    const settings = {
      type: 'LoadBalancer',
      loadBalancerClass: 'a.example/b',
      externalTrafficPolicy: 'Local',
    };
    await make({ replicas: 1, auth: { anonymous: true }, service: { ...settings, allowAnonymous: true } });
    await phase('Ready');
    const pods = await uids();
    const withdrawn = { service: { allowAnonymous: null } };
    await expect(change(withdrawn)).rejects.toThrow('set service.allowAnonymous');

    await store(withdrawn);
    await becomesDegraded('AnonymousServiceRefused');
    expect(JSON.stringify(await service())).not.toMatch(/nodePort|loadBalancer/i);
    await change({ disruption: { maxUnavailable: 2 } });
    await eventually(async () => (await condition('Degraded'))?.observedGeneration === 3);

    await change({ service: { allowAnonymous: true } });
    await phase('Ready');
    expect(await service()).toMatchObject(settings);
    expect(await uids()).toEqual(pods);
  }, 120_000);

  test('an issuer without a policy or required claims replaces no broker, and other fields can still change', async () => {
    await make({ replicas: 1, auth: { jwt: { ...jwt, requiredClaims: { hd: ['example.org'] } } } });
    await phase('Ready');
    const pods = await uids();
    const withdrawn = { auth: { jwt: { requiredClaims: null } } };
    await expect(change(withdrawn)).rejects.toThrow('set auth.policy');

    await store(withdrawn);
    await change({ image: 'agenthub:2' });
    await eventually(async () => (await condition('Degraded'))?.observedGeneration === 3);
    expect((await condition('Degraded'))?.reason).toBe('IssuerUnrestricted');
    expect(await uids()).toEqual(pods);
  }, 120_000);
});
