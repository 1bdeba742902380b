import type { Clock } from '../../src/std/clock.ts';
import { isNotFound, KubeError } from '../kube/errors.ts';
import type { Kube } from '../kube/kube.ts';
import { LEASE } from '../kube/lease.ts';
import type { LeaseSpec } from '../kube/lease.ts';
import { parseTime } from '../plan/format.ts';
import { RecentObjects } from './recent-objects.ts';

/** The name of the Lease of an operator that watches only the namespace in which the Lease is. */
export const NAMESPACE_LEASE = 'agenthub-namespace-operator';

/** How long an answer counts as current, in milliseconds. */
const READ_AGAIN_MS = 60_000;
/** How long ago an operator that is active may have renewed its Lease, in milliseconds; more than an answer counts. */
const ACTIVE_MS = 120_000;

/** Tells an operator for all namespaces which of them it can leave to another one. */
export class NamespaceOperators {
  readonly #kube: Kube;
  readonly #clock: Clock;
  readonly #leases: RecentObjects<LeaseSpec>;

  constructor(kube: Kube, clock: Clock) {
    this.#kube = kube;
    this.#clock = clock;
    this.#leases = new RecentObjects(clock, READ_AGAIN_MS);
  }

  /**
   * Whether the namespace has an active operator of its own.
   *
   * @throws KubeError if the API server does not say.
   */
  async has(namespace: string, signal: AbortSignal): Promise<boolean> {
    const lease = await this.#leases.read(namespace, () => this.#read(namespace, signal));
    const renewed = parseTime(lease?.renewTime) ?? 0;
    return (lease?.holderIdentity ?? '') !== '' && Math.abs(this.#clock.now() - renewed) < ACTIVE_MS;
  }

  async #read(namespace: string, signal: AbortSignal): Promise<LeaseSpec> {
    try {
      const { spec = {} } = await this.#kube.get(LEASE, { namespace, name: NAMESPACE_LEASE }, { signal });
      return spec;
    } catch (error) {
      // The roles of an older chart don't grant this right.
      const forbidden = error instanceof KubeError && error.code === 'permission';
      if (isNotFound(error) || forbidden) return {};
      throw error;
    }
  }
}
