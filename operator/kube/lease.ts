import type { KubeObject } from '../api/object.ts';
import type { KubeType } from './kube.ts';

/** The spec of a Lease. Times are RFC 3339 with six decimals. */
export interface LeaseSpec {
  readonly holderIdentity?: string;
  readonly leaseDurationSeconds?: number;
  readonly acquireTime?: string;
  readonly renewTime?: string;
  readonly leaseTransitions?: number;
}

/** An object that at most one process holds at a time. */
export type Lease = KubeObject<LeaseSpec>;

/** The Lease resource type. */
export const LEASE: KubeType<Lease> = {
  apiVersion: 'coordination.k8s.io/v1',
  kind: 'Lease',
  plural: 'leases',
  namespaced: true,
};

/** A Unix time in milliseconds as a MicroTime, which needs six decimals: the API server refuses three. */
export function microTime(ms: number): string {
  const micros = Math.floor((ms - Math.floor(ms)) * 1000);
  return new Date(Math.floor(ms)).toISOString().replace('Z', `${`${micros}`.padStart(3, '0')}Z`);
}
