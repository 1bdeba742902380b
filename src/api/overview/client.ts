import type { Caller } from '../../auth/access-control.ts';
import type { ClusterOverview, Flows, Overview } from './overview.ts';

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
    this.#require('stats');
    this.#require('listMailboxes');
    return this.#cluster.overview(this.#caller.names.namespace);
  }

  /** Who has recently sent tasks to whom. Needs the permission `listAgents`. */
  async flows(): Promise<Flows> {
    this.#require('listAgents');
    return this.#cluster.flows(this.#caller.names.namespace);
  }

  #require(operation: 'stats' | 'listMailboxes' | 'listAgents'): void {
    this.#caller.require({ verb: 'admin', resource: operation }, '');
  }
}
