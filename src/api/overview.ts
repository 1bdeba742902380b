import type { Caller } from '../auth/access-control.ts';
import { requireOperation } from '../auth/operations.ts';
import type { ClusterOverview, Flows, Overview } from '../broker/queries/overview/overview.ts';
import { qualified } from '../core/namespace.ts';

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
    const { names } = this.#caller;
    const overview = await this.#cluster.overview(names.namespace);
    const { setAside } = overview.attention;
    const permissions = this.#caller.currentPermissions();
    // An error may quote its task.
    const top = setAside.top.map(({ errors, ...rest }) =>
      permissions.may({ verb: 'manage', resource: qualified(names.namespace, rest.mailbox) })
        ? { ...rest, errors }
        : rest,
    );
    return { ...overview, attention: { ...overview.attention, setAside: { ...setAside, top } } };
  }

  /** Who has recently sent tasks to whom. Needs the permission `listAgents`. */
  async flows(): Promise<Flows> {
    requireOperation(this.#caller, 'listAgents');
    return this.#cluster.flows(this.#caller.names.namespace);
  }
}
