import type { Link, LinkListener } from '../../cluster/link.ts';
import type { RemoteEdgeOptions } from './remote-gateway.ts';
import { RemoteGateway } from './remote-gateway.ts';
import { SettlementDedup } from './settlement-dedup.ts';

/** How long an edge without a link is remembered, in milliseconds. By then, it counts as dead. */
const CUT_MS = 60_000;

/**
 * Serves the sessions of other brokers at the owners here. The other end is a `Relay`.
 *
 * What is known about an edge is forgotten when its link closes, and the edge says it again on the next one. Only
 * accepted settlements are remembered, because the edge repeats those whose answers it has not got.
 */
export class RelayServer implements LinkListener {
  private readonly options: RemoteEdgeOptions;
  private readonly edges = new Map<string, RemoteGateway>();
  private readonly taken = new Map<string, SettlementDedup>();

  constructor(options: RemoteEdgeOptions) {
    this.options = options;
  }

  /** The owner of the shard has stopped serving. */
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

  /** The edge on this link, unless another link has replaced it. */
  private at(link: Link): RemoteGateway | undefined {
    const edge = this.edges.get(link.peer);
    return edge?.link === link ? edge : undefined;
  }
}
