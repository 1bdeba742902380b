import type { Link, LinkListener } from '../../cluster/link.ts';
import type { Timer } from '../../std/clock.ts';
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
  /** The timers that discard the settlements of gateways without a link. */
  private readonly expiries = new Map<string, Timer>();

  constructor(options: RemoteGatewayOptions) {
    this.options = options;
  }

  /** The number of sessions whose copies may not have reached their gateways yet. */
  get awaitingCopies(): number {
    return this.gateways.values().reduce((sum, gateway) => sum + gateway.awaitingCopies, 0);
  }

  /** Call when the owner of the shard has stopped serving. */
  shardReleased(shard: number): void {
    this.options.barrier.drop(shard);
    for (const gateway of this.gateways.values()) gateway.unbindShard(shard);
  }

  /** Forgets all gateways, and cancels their timers. */
  close(): void {
    for (const timer of this.expiries.values()) timer.cancel();
    this.expiries.clear();
    this.gateways.clear();
    this.settlements.clear();
  }

  opened(link: Link): void {
    this.expiries.get(link.peer)?.cancel();
    this.expiries.delete(link.peer);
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
    const expiry = this.options.clock.after(GATEWAY_TTL_MS, () => {
      this.expiries.delete(peer);
      this.settlements.delete(peer);
    });
    this.expiries.set(peer, expiry);
    gateway.lost();
  }

  /** The gateway on this link, unless another link has replaced it. */
  private gatewayOf(link: Link): RemoteGateway | undefined {
    const gateway = this.gateways.get(link.peer);
    return gateway?.link === link ? gateway : undefined;
  }
}
