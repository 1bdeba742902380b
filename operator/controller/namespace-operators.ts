import type { Clock } from '../../src/std/clock.ts';
import { isNotFound, KubeError } from '../kube/errors.ts';
import type { Kube } from '../kube/kube.ts';
import { LEASE } from '../kube/lease.ts';
import type { LeaseSpec } from '../kube/lease.ts';
import { parseTime } from '../plan/format.ts';
import { RecentObjects } from './recent-objects.ts';

/** The name of the Lease of a namespace-scoped operator. The Lease is in the watched namespace. */
export const NAMESPACE_LEASE = 'agenthub-namespace-operator';

/** How long a Lease is cached. */
const CACHE_TTL_MS = 60_000;
/** An operator counts as active for this long after renewing its Lease. Must exceed the cache time. */
const ACTIVE_MS = 120_000;

/** Tells a cluster-wide operator which namespaces have their own operator. */
export class NamespaceOperators {
  readonly #kube: Kube;
  readonly #clock: Clock;
  readonly #leases: RecentObjects<LeaseSpec>;

  constructor(kube: Kube, clock: Clock) {
    this.#kube = kube;
    this.#clock = clock;
    this.#leases = new RecentObjects(clock, CACHE_TTL_MS);
  }

  /**
   * Whether the namespace has an active operator of its own.
   *
   * @throws KubeError if the Lease can't be read.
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
      // Roles that an administrator has made may lack this permission.
      const forbidden = error instanceof KubeError && error.code === 'permission';
      if (isNotFound(error) || forbidden) return {};
      throw error;
    }
  }
}
