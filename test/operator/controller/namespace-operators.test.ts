import { expect, test } from '@jest/globals';
import { Reconciler } from '../../../operator/controller/reconciler.ts';
import type { ReconcilerOptions } from '../../../operator/controller/reconciler.ts';
import { NAMESPACE_LEASE, NamespaceOperators } from '../../../operator/controller/namespace-operators.ts';
import { microTime } from '../../../operator/kube/lease.ts';
import { VirtualClock } from '../../support/clock.ts';
import { StaticKube } from '../../support/operator/static-kube.ts';

const metadata = { name: 'hub', namespace: 'agents', uid: 'u' };
const HUB = { apiVersion: 'agenthub.io/v1alpha1', kind: 'BrokerCluster', metadata, spec: {} };

/** Whether a cluster-wide operator reconciles a cluster in a namespace with this Lease. */
async function acts(clock: VirtualClock, lease?: object): Promise<boolean> {
  const metadata = { name: NAMESPACE_LEASE, namespace: 'agents' };
  const object = { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', metadata, spec: lease };
  const kube = new StaticKube(lease === undefined ? [] : [object]);
  const observer = { observe: () => Promise.reject(new Error('it looks')) };
  const caches = { failure: undefined, clusters: { get: () => HUB } };
  const parts = { caches, observer, namespaceOperators: new NamespaceOperators(kube, clock) } as object;
  const reconciled = new Reconciler(parts as ReconcilerOptions).reconcile(
    'agents/hub',
    new AbortController().signal,
  );
  return reconciled.then(
    () => false,
    () => true,
  );
}

test("a cluster-wide operator skips a namespace while that namespace's own operator is active", async () => {
  const clock = new VirtualClock();
  const renewed = (secondsAgo: number) => microTime(clock.now() - secondsAgo * 1000);
  expect(await acts(clock)).toBe(true);
  expect(await acts(clock, { holderIdentity: 'own', renewTime: renewed(2) })).toBe(false);
  // The namespace's operator has stopped or crashed.
  expect(await acts(clock, { holderIdentity: '', renewTime: renewed(2) })).toBe(true);
  expect(await acts(clock, { holderIdentity: 'own', renewTime: renewed(600) })).toBe(true);
});
