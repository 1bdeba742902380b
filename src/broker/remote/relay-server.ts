import type { Link, LinkListener } from '../../cluster/link.ts';
import type { RemoteGatewayOptions } from './remote-gateway.ts';
import { RemoteGateway } from './remote-gateway.ts';
import { SettlementDedup } from './settlement-dedup.ts';

/** How long a gateway without a link is remembered, in milliseconds. After that it counts as dead. */
const GATEWAY_TTL_MS = 60_000;

/**
 * The owner side of the relay: serves the sessions of other brokers at the local owners. The other side is
 * `RelayClient`.
 *
 * A gateway's state is discarded when its link closes, and the gateway reports it again on the next link. Only accepted
 * settlements are kept, because the gateway resends those whose responses it has not received.
 */
export class RelayServer implements LinkListener {
  private readonly options: RemoteGatewayOptions;
  private readonly gateways = new Map<string, RemoteGateway>();
  private readonly settlements = new Map<string, SettlementDedup>();

  constructor(options: RemoteGatewayOptions) {
    this.options = options;
  }

  /** Call when the owner of the shard has stopped serving. */
  shardReleased(shard: number): void {
    this.options.barrier.drop(shard);
    for (const gateway of this.gateways.values()) gateway.unbindShard(shard);
  }

  opened(link: Link): void {
    const settlements = this.settlements.get(link.peer) ?? new SettlementDedup();
    this.settlements.set(link.peer, settlements);
    this.gateways.set(link.peer, new RemoteGateway(link, settlements, this.options));
  }

  received(link: Link, bytes: Buffer, start: number, end: number): void {
    this.gatewayOf(link)?.receive(bytes, start, end);
  }

  drained(link: Link): void {
    this.gatewayOf(link)?.resume();
  }

  closed(link: Link): void {
    const gateway = this.gatewayOf(link);
    if (!gateway) return;
    const { peer } = link;
    this.gateways.delete(peer);
    this.options.clock.after(GATEWAY_TTL_MS, () => {
      if (!this.gateways.has(peer)) this.settlements.delete(peer);
    });
    gateway.lost();
  }

  /** The gateway on this link, unless another link has replaced it. */
  private gatewayOf(link: Link): RemoteGateway | undefined {
    const gateway = this.gateways.get(link.peer);
    return gateway?.link === link ? gateway : undefined;
  }
}
