import type { Link, LinkListener } from '../../cluster/link.ts';
import type { RemoteEdgeOptions } from './remote-gateway.ts';
import { RemoteGateway } from './remote-gateway.ts';
import { SettlementDedup } from './settlement-dedup.ts';

/** How long a gateway without a link is remembered, in milliseconds. After that it counts as dead. */
const CUT_MS = 60_000;

/**
 * The owner side of the relay: serves the sessions of other brokers at the local owners. The other side is
 * `RelayClient`.
 *
 * A gateway's state is discarded when its link closes, and the gateway reports it again on the next link. Only accepted
 * settlements are kept, because the gateway resends those whose responses it has not received.
 */
export class RelayServer implements LinkListener {
  private readonly options: RemoteEdgeOptions;
  private readonly edges = new Map<string, RemoteGateway>();
  private readonly taken = new Map<string, SettlementDedup>();

  constructor(options: RemoteEdgeOptions) {
    this.options = options;
  }

  /** Call when the owner of the shard has stopped serving. */
  left(shard: number): void {
    this.options.barrier.drop(shard);
    for (const edge of this.edges.values()) edge.unseat(shard);
  }

  opened(link: Link): void {
    const taken = this.taken.get(link.peer) ?? new SettlementDedup();
    this.taken.set(link.peer, taken);
    this.edges.set(link.peer, new RemoteGateway(link, taken, this.options));
  }

  received(link: Link, bytes: Buffer, start: number, end: number): void {
    this.at(link)?.hear(bytes, start, end);
  }

  drained(link: Link): void {
    this.at(link)?.resume();
  }

  closed(link: Link): void {
    const edge = this.at(link);
    if (!edge) return;
    const { peer } = link;
    this.edges.delete(peer);
    this.options.clock.after(CUT_MS, () => {
      if (!this.edges.has(peer)) this.taken.delete(peer);
    });
    edge.lost();
  }

  /** The gateway on this link, unless another link has replaced it. */
  private at(link: Link): RemoteGateway | undefined {
    const edge = this.edges.get(link.peer);
    return edge?.link === link ? edge : undefined;
  }
}
