import { backoff } from '../std/backoff.ts';
import type { Clock, Random, Timer } from '../std/clock.ts';
import type { Logger } from '../std/logger.ts';
import { ByteWriter } from '../wire/codec/bytes.ts';
import type { LinkId, LinkRole } from '../wire/peer/link-frame.ts';
import { LinkHead, LinkKind, writeLinkHead } from '../wire/peer/link-frame.ts';
import type { Bus, BusSubscription } from './bus.ts';
import type { LinkListener } from './link.ts';
import { LinkEndpoint, TICK_MS } from './link.ts';

const CREDIT_BYTES = 8 * 1024 * 1024;
/** Back-off before a closed link is replaced. */
const REOPEN = { initialMs: 50, maxMs: 2_000 };
/** Ticks after which a link counts as stable, and the back-off is reset. */
const STABLE_TICKS = 8;

/** Options of {@link Links}. */
export interface LinksOptions {
  /** This broker's id. */
  readonly self: string;
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Bytes that may be unacknowledged on a link. Default 8 MiB. */
  readonly creditBytes?: number;
  /** Whether the cluster counts a broker as live. Default: none is known to be. */
  readonly isLive?: (broker: string) => boolean;
}

/** A broker to which this one, as the gateway, maintains a link. */
interface OutboundLink {
  channel: LinkEndpoint | undefined;
  /** Consecutive links that closed before they were stable. */
  failures: number;
  reopening: Timer | undefined;
}

/**
 * All links of this broker, over a {@link Bus}. There are at most two with each other broker: one that this broker has
 * opened as the gateway (role `edge`), and one on which it is the owner.
 *
 * Every message names its link and the role of its sender. Messages of an unknown link are answered with `close`, so
 * that a restarted broker is detected at once.
 */
export class Links {
  private readonly options: LinksOptions;
  private readonly listeners: Readonly<Record<LinkRole, LinkListener>>;
  private readonly start: number;
  private opened = 0;
  private readonly outbound = new Map<string, OutboundLink>();
  /** Links on which this broker is the owner, by gateway broker. */
  private readonly accepted = new Map<string, LinkEndpoint>();
  private readonly head = new LinkHead();
  private readonly subscription: BusSubscription;
  private timer: Timer;
  private stopped = false;

  /** Starts listening. @param listeners by the role of this broker on the link */
  constructor(options: LinksOptions, listeners: Readonly<Record<LinkRole, LinkListener>>) {
    const { bus, clock, random, self } = options;
    this.options = options;
    this.listeners = listeners;
    this.start = random.uint32();
    this.subscription = bus.subscribe(subjectOf(self), (message) => this.onMessage(message));
    bus.watch((connected) => {
      if (connected && !this.stopped) this.reconnected();
    });
    this.timer = clock.after(TICK_MS, () => this.tick());
  }

  /** Number of open links, in both roles. */
  get open(): number {
    return this.channels().filter(({ state }) => state === 'open').length;
  }

  /** Opens a link on which this broker is the gateway, and replaces it whenever it closes. */
  connect(peer: string): void {
    if (this.stopped || this.outbound.has(peer)) return;
    const outbound: OutboundLink = { channel: undefined, failures: 0, reopening: undefined };
    this.outbound.set(peer, outbound);
    this.openTo(peer, outbound);
  }

  /** Closes the link that {@link connect} has opened. */
  disconnect(peer: string): void {
    this.forget(peer)?.close();
  }

  /** Closes all links. Listeners are no longer called. */
  stop(): void {
    if (this.stopped) return;
    this.stopped = true;
    this.timer.cancel();
    this.subscription.stop();
    for (const peer of [...this.outbound.keys()]) this.forget(peer)?.closeSilently();
    for (const channel of [...this.accepted.values()]) channel.closeSilently();
  }

  // Gateway role: links that this broker opens

  private openTo(peer: string, outbound: OutboundLink): void {
    outbound.reopening = undefined;
    const name = { start: this.start, number: ++this.opened };
    const channel = this.createEndpoint(peer, 'edge', name, () => {
      outbound.channel = undefined;
      if (this.outbound.get(peer) !== outbound) return;
      outbound.failures = channel.age >= STABLE_TICKS ? 1 : outbound.failures + 1;
      const wait = backoff(outbound.failures, REOPEN, this.options.random.float());
      outbound.reopening = this.options.clock.after(wait, () => this.openTo(peer, outbound));
    });
    outbound.channel = channel;
    channel.sendControl(LinkKind.open);
  }

  private forget(peer: string): LinkEndpoint | undefined {
    const outbound = this.outbound.get(peer);
    this.outbound.delete(peer);
    outbound?.reopening?.cancel();
    return outbound?.channel;
  }

  // Owner role: links that other brokers open

  private accept(head: LinkHead): void {
    const { sender, start, number } = head;
    const known = this.accepted.get(sender);
    if (known?.name.start === start && known.name.number >= number) {
      // The message is a duplicate, or late.
      if (known.name.number === number) known.sendControl(LinkKind.opened);
      return;
    }
    known?.end('the other broker opened a new link');
    const channel = this.createEndpoint(sender, 'owner', { start, number }, () => {
      if (this.accepted.get(sender) === channel) this.accepted.delete(sender);
    });
    this.accepted.set(sender, channel);
    channel.sendControl(LinkKind.opened);
    channel.open();
  }

  // Both roles

  private createEndpoint(peer: string, role: LinkRole, name: LinkId, ended: () => void): LinkEndpoint {
    const { self, clock, bus, logger, creditBytes = CREDIT_BYTES } = this.options;
    const subject = subjectOf(peer);
    return new LinkEndpoint({
      self,
      peer,
      role,
      name,
      clock,
      creditBytes,
      send: (message) => bus.publish(subject, message),
      listener: this.listeners[role],
      ended(problem) {
        if (problem !== undefined)
          logger.info({ peer, role, problem }, 'the link with another broker closed');
        ended();
      },
    });
  }

  private onMessage(message: Buffer): void {
    const { head } = this;
    try {
      head.read(message);
    } catch (error) {
      this.options.logger.debug({ error }, 'a message on a link could not be read');
      return;
    }
    const { sender, kind } = head;
    if (head.role === 'edge' && kind === LinkKind.open) return this.accept(head);
    const channel = head.role === 'edge' ? this.accepted.get(sender) : this.outbound.get(sender)?.channel;
    if (channel?.name.start === head.start && channel.name.number === head.number)
      channel.receive(head, message);
    else if (kind !== LinkKind.close) this.refuse(head);
  }

  /** Responds to a message of an unknown link. */
  private refuse(head: LinkHead): void {
    const writer = new ByteWriter(64);
    writeLinkHead(writer, LinkKind.close, head.role === 'edge' ? 'owner' : 'edge', head, this.options.self);
    this.options.bus.publish(subjectOf(head.sender), writer.take());
  }

  private tick(): void {
    this.timer = this.options.clock.after(TICK_MS, () => this.tick());
    for (const channel of this.channels()) channel.tick(this.options.isLive?.(channel.peer) === true);
  }

  /** Frames that were sent while disconnected are lost. A ping detects that at once. */
  private reconnected(): void {
    for (const channel of this.channels()) channel.ping();
  }

  private channels(): LinkEndpoint[] {
    const channels = [...this.accepted.values()];
    for (const { channel } of this.outbound.values()) if (channel) channels.push(channel);
    return channels;
  }
}

/** The subject on which a broker receives messages of its links. */
function subjectOf(broker: string): string {
  return `link.${broker}`;
}
