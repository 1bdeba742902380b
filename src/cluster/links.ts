import { backoff } from '../std/backoff.ts';
import type { Clock, Random, Timer } from '../std/clock.ts';
import type { Logger } from '../std/logger.ts';
import { ByteWriter } from '../wire/codec/bytes.ts';
import type { LinkName, LinkRole } from '../wire/peer/link-frame.ts';
import { LinkHead, LinkKind, writeLinkHead } from '../wire/peer/link-frame.ts';
import type { Bus, Heard } from './bus.ts';
import type { LinkListener } from './link.ts';
import { Channel, TURN_MS } from './link.ts';

const CREDIT_BYTES = 8 * 1024 * 1024;
/** Back-off before a closed link is replaced. */
const REOPEN = { initialMs: 50, maxMs: 2_000 };
/** Ticks after which a link counts as stable, and the back-off is reset. */
const GOOD_TURNS = 8;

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
}

/** A broker to which this one, as the gateway, maintains a link. */
interface Wanted {
  channel: Channel | undefined;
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
  private readonly wanted = new Map<string, Wanted>();
  /** Links on which this broker is the owner, by gateway broker. */
  private readonly accepted = new Map<string, Channel>();
  private readonly head = new LinkHead();
  private readonly heard: Heard;
  private timer: Timer;
  private stopped = false;

  /** Starts listening. @param listeners by the role of this broker on the link */
  constructor(options: LinksOptions, listeners: Readonly<Record<LinkRole, LinkListener>>) {
    const { bus, clock, random, self } = options;
    this.options = options;
    this.listeners = listeners;
    this.start = random.uint32();
    this.heard = bus.subscribe(subjectOf(self), (message) => this.hear(message));
    bus.watch((connected) => {
      if (connected && !this.stopped) this.reconnected();
    });
    this.timer = clock.after(TURN_MS, () => this.turn());
  }

  /** Number of open links, in both roles. */
  get open(): number {
    return this.channels().filter(({ state }) => state === 'open').length;
  }

  /** Opens a link on which this broker is the gateway, and replaces it whenever it closes. */
  want(peer: string): void {
    if (this.stopped || this.wanted.has(peer)) return;
    const wanted: Wanted = { channel: undefined, failures: 0, reopening: undefined };
    this.wanted.set(peer, wanted);
    this.openTo(peer, wanted);
  }

  /** Closes the link that {@link connect} has opened. */
  unwant(peer: string): void {
    this.forget(peer)?.close();
  }

  /** Closes all links. Listeners are no longer called. */
  stop(): void {
    if (this.stopped) return;
    this.stopped = true;
    this.timer.cancel();
    this.heard.stop();
    for (const peer of [...this.wanted.keys()]) this.forget(peer)?.shut();
    for (const channel of [...this.accepted.values()]) channel.shut();
  }

  // Gateway role: links that this broker opens

  private openTo(peer: string, wanted: Wanted): void {
    wanted.reopening = undefined;
    const name = { start: this.start, number: ++this.opened };
    const channel = this.make(peer, 'edge', name, () => {
      wanted.channel = undefined;
      if (this.wanted.get(peer) !== wanted) return;
      wanted.failures = channel.age >= GOOD_TURNS ? 1 : wanted.failures + 1;
      const wait = backoff(wanted.failures, REOPEN, this.options.random.float());
      wanted.reopening = this.options.clock.after(wait, () => this.openTo(peer, wanted));
    });
    wanted.channel = channel;
    channel.say(LinkKind.open);
  }

  private forget(peer: string): Channel | undefined {
    const wanted = this.wanted.get(peer);
    this.wanted.delete(peer);
    wanted?.reopening?.cancel();
    return wanted?.channel;
  }

  // Owner role: links that other brokers open

  private accept(head: LinkHead): void {
    const { sender, start, number } = head;
    const known = this.accepted.get(sender);
    if (known?.name.start === start && known.name.number >= number) {
      // The message is a duplicate, or late.
      if (known.name.number === number) known.say(LinkKind.opened);
      return;
    }
    known?.end('the other broker opened a new link');
    const channel = this.make(sender, 'owner', { start, number }, () => {
      if (this.accepted.get(sender) === channel) this.accepted.delete(sender);
    });
    this.accepted.set(sender, channel);
    channel.say(LinkKind.opened);
    channel.open();
  }

  // Both roles

  private make(peer: string, role: LinkRole, name: LinkName, ended: () => void): Channel {
    const { self, clock, bus, logger, creditBytes = CREDIT_BYTES } = this.options;
    const subject = subjectOf(peer);
    return new Channel({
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

  private hear(message: Buffer): void {
    const { head } = this;
    try {
      head.read(message);
    } catch (error) {
      this.options.logger.debug({ error }, 'a message on a link could not be read');
      return;
    }
    const { sender, kind } = head;
    if (head.role === 'edge' && kind === LinkKind.open) return this.accept(head);
    const channel = head.role === 'edge' ? this.accepted.get(sender) : this.wanted.get(sender)?.channel;
    if (channel?.name.start === head.start && channel.name.number === head.number)
      channel.hear(head, message);
    else if (kind !== LinkKind.close) this.refuse(head);
  }

  /** Answers a message of an unknown link. */
  private refuse(head: LinkHead): void {
    const writer = new ByteWriter(64);
    writeLinkHead(writer, LinkKind.close, head.role === 'edge' ? 'owner' : 'edge', head, this.options.self);
    this.options.bus.publish(subjectOf(head.sender), writer.take());
  }

  private turn(): void {
    this.timer = this.options.clock.after(TURN_MS, () => this.turn());
    for (const channel of this.channels()) channel.turn();
  }

  /** Frames that were sent while disconnected are lost. A ping detects that at once. */
  private reconnected(): void {
    for (const channel of this.channels()) channel.ping();
  }

  private channels(): Channel[] {
    const channels = [...this.accepted.values()];
    for (const { channel } of this.wanted.values()) if (channel) channels.push(channel);
    return channels;
  }
}

/** The subject on which a broker receives messages of its links. */
function subjectOf(broker: string): string {
  return `link.${broker}`;
}
