import type { Caller } from '../auth/access-control.ts';
import { requireOperation } from '../auth/operations.ts';
import type { ClusterOverview, Flows, Overview } from '../broker/queries/overview/overview.ts';

export type { Overview };

/** The overview and the flows of one caller's namespace. */
export class OverviewClient {
  readonly #cluster: ClusterOverview;
  readonly #caller: Caller;

  constructor(cluster: ClusterOverview, caller: Caller) {
    this.#cluster = cluster;
    this.#caller = caller;
  }

  /** Totals, recent samples and what needs attention. Needs the permissions `stats` and `listMailboxes`. */
  async get(): Promise<Overview> {
    requireOperation(this.#caller, 'stats');
    requireOperation(this.#caller, 'listMailboxes');
    return this.#cluster.overview(this.#caller.names.namespace);
  }

  /** Who has recently sent tasks to whom. Needs the permission `listAgents`. */
  async flows(): Promise<Flows> {
    requireOperation(this.#caller, 'listAgents');
    return this.#cluster.flows(this.#caller.names.namespace);
  }
}
