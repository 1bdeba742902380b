import type { Clock } from '../std/clock.ts';
import { messageOf } from '../std/errors.ts';
import { ByteWriter } from '../wire/codec/bytes.ts';
import type { LinkHead, LinkId, LinkRole } from '../wire/peer/link-frame.ts';
import { LinkKind, setLinkCounts, writeLinkHead } from '../wire/peer/link-frame.ts';

/** The interval of a link's periodic checks, in milliseconds. Links measure time in these ticks. */
export const TICK_MS = 250;
/** Ticks without an acknowledgement after which outstanding data causes a ping, and between two pings. */
const PING_TICKS = 2;
/** Ticks of silence after which each side pings the other. */
const IDLE_TICKS: Readonly<Record<LinkRole, number>> = { edge: 4, owner: 12 };
/** Unanswered pings in a row after which a link is closed. */
const MAX_PINGS = 3;
/** The same if the other broker is live, and so only slow. A new link would cost it a report of all sessions. */
const MAX_PINGS_IF_LIVE = 12;
/** How long an acknowledgement waits to be piggybacked on a frame, in milliseconds, and how many bytes end the wait. */
const ACK_MS = 20;
const ACK_BYTES = 1024 * 1024;
/** Data is sent at the end of the event-loop iteration, or immediately beyond this size. */
const FLUSH_BYTES = 256 * 1024;

/**
 * One end of a channel between two brokers. While the link is open, everything written at one end arrives at the other
 * in order and exactly once. If anything is lost, both ends close, and the gateway broker (role `edge`) opens a new
 * link, which starts without any state.
 */
export interface Link {
  readonly peer: string;
  /** Write operations here, and call {@link touch} after each. An operation is never split between frames. */
  readonly writer: ByteWriter;
  /**
   * False while too much is unacknowledged: write only small operations then. `LinkListener.drained` is called when it
   * is true again.
   */
  readonly ready: boolean;
  /** Whether the other end has yet to acknowledge something that was written. Default: false. */
  readonly isSending?: boolean;
  /**
   * Call after writing an operation. Everything written in an event-loop iteration is sent at its end. An operation that
   * `mayWait` causes no message of its own, unless no other operation follows within 20 ms.
   */
  touch(mayWait?: boolean): void;
  /** Sends what was written, and closes both ends. The gateway broker opens another link if it still needs one. */
  close(): void;
}

/** Receives the events of links, one after the other, and never during a call to a link. */
export interface LinkListener {
  /** A new link is open. The other end has no state for it yet. */
  opened(link: Link): void;
  /**
   * Operations of the other end have arrived in `bytes[start, end)`, which the receiver owns. If this throws, the
   * link closes.
   */
  received(link: Link, bytes: Buffer, start: number, end: number): void;
  /** The link is `ready` again. */
  drained(link: Link): void;
  /** The link was closed by either side, or something was lost. What was written last may not have arrived. */
  closed(link: Link): void;
}

/** Options of a {@link LinkEndpoint}. */
export interface LinkEndpointOptions {
  readonly self: string;
  readonly peer: string;
  readonly role: LinkRole;
  readonly name: LinkId;
  readonly clock: Clock;
  /** The maximum number of unacknowledged bytes before {@link Link.ready} turns false. */
  readonly creditBytes: number;
  readonly send: (message: Buffer) => void;
  readonly listener: LinkListener;
  /** Called when the link has closed. `problem` is undefined if its user closed it. */
  readonly ended: (problem: string | undefined) => void;
}

/** Implements one end of a link. {@link Links} calls `tick` periodically. */
export class LinkEndpoint implements Link {
  readonly peer: string;
  /** Role of this broker on the link. */
  readonly role: LinkRole;
  readonly name: LinkId;
  readonly writer = new ByteWriter(4 * 1024);
  state: 'opening' | 'open' | 'closed' = 'opening';
  /** Ticks since the link was created. */
  age = 0;
  private readonly options: LinkEndpointOptions;
  private readonly headBytes: number;
  private scheduled = false;

  /** Numbers of the last frame that was sent, that the other end has acknowledged, and that was received. */
  private sent = 0;
  private acked = 0;
  private received = 0;

  /** Sizes of unacknowledged frames, beginning at index `oldest`. */
  private readonly sizes: number[] = [];
  private oldest = 0;
  private unacknowledged = 0;
  private full = false;

  private ackOwed = false;
  private ackBytes = 0;
  private hasTimer = false;

  private receivedAt = 0;
  /** The tick of the last acknowledgement, or of the first unacknowledged frame if that was later. */
  private progressAt = 0;
  private pingedAt = 0;
  /** Pings since the last message from the other end. */
  private pings = 0;

  constructor(options: LinkEndpointOptions) {
    this.options = options;
    this.peer = options.peer;
    this.role = options.role;
    this.name = options.name;
    this.head(LinkKind.data);
    this.headBytes = this.writer.length;
  }

  get ready(): boolean {
    return this.state === 'open' && !this.full;
  }

  get isSending(): boolean {
    return this.unacknowledged > 0 || this.writer.length > this.headBytes;
  }

  /** Any call to the listener may close the link, so check this afterwards. */
  private get alive(): boolean {
    return this.state !== 'closed';
  }

  touch(mayWait = false): void {
    if (this.writer.length > FLUSH_BYTES) this.flush();
    else if (mayWait) this.sendLater();
    else if (!this.scheduled) {
      this.scheduled = true;
      this.options.clock.soon(() => {
        this.scheduled = false;
        this.flush();
      });
    }
  }

  close(): void {
    const opened = this.state === 'open';
    this.closeSilently();
    if (opened) this.options.clock.soon(() => this.options.listener.closed(this));
  }

  /** Closes the link like {@link close}, without notifying the listener. */
  closeSilently(): void {
    if (this.state === 'closed') return;
    this.flush();
    this.sendControl(LinkKind.close);
    this.state = 'closed';
    this.options.ended(undefined);
  }

  /** Marks the link as open, now that both ends know of it. */
  open(): void {
    if (this.state !== 'opening') return;
    this.state = 'open';
    this.receivedAt = this.age;
    this.guard(() => this.options.listener.opened(this));
  }

  /** Sends a message without data, which also acknowledges. */
  sendControl(kind: LinkKind): void {
    const writer = new ByteWriter(64);
    const { role, name, options } = this;
    writeLinkHead(writer, kind, role, name, options.self);
    this.send(writer.take());
  }

  /** Handles a message of this link. */
  receive(head: LinkHead, message: Buffer): void {
    const { kind, frame, ack, body } = head;
    if (this.state === 'closed') return;
    if (kind === LinkKind.close) return this.end('the other broker closed it');
    this.open();
    if (!this.alive) return;
    this.receivedAt = this.age;
    this.pings = 0;
    this.acknowledged(ack);
    if (kind !== LinkKind.data) {
      if (frame > this.received) return this.fail(`frames ${this.received + 1} to ${frame} were lost`);
      if (kind === LinkKind.ping) this.sendControl(LinkKind.ack);
    } else if (frame > this.received + 1) {
      return this.fail(`frames ${this.received + 1} to ${frame - 1} were lost`);
    } else {
      if (frame > this.received) {
        this.received = frame;
        this.ackBytes += message.length;
        this.guard(() => this.options.listener.received(this, message, body, message.length));
      }
      this.scheduleAck();
    }
    this.notifyDrained();
  }

  /** Requests an acknowledgement, to detect lost frames sooner. */
  ping(): void {
    if (this.state === 'opening' && this.role === 'edge') this.sendControl(LinkKind.open);
    if (this.state !== 'open') return;
    this.pings++;
    this.pingedAt = this.age;
    this.sendControl(LinkKind.ping);
  }

  /** Called every {@link TICK_MS}. */
  tick(isPeerLive: boolean): void {
    this.age++;
    if (this.age - this.pingedAt < PING_TICKS) return;
    if (this.state === 'opening') {
      this.pingedAt = this.age;
      return this.ping();
    }
    const stuck = this.unacknowledged > 0 && this.age - this.progressAt >= PING_TICKS;
    const idle = this.age - this.receivedAt >= IDLE_TICKS[this.role];
    if (!stuck && !idle && this.pings === 0) return;
    if (this.pings >= (isPeerLive ? MAX_PINGS_IF_LIVE : MAX_PINGS))
      this.fail('the other broker does not respond');
    else this.ping();
  }

  /** Closes the link without notifying the other end. */
  end(problem: string): void {
    if (this.state === 'closed') return;
    const opened = this.state === 'open';
    this.state = 'closed';
    this.options.ended(problem);
    if (opened) this.options.listener.closed(this);
  }

  private fail(problem: string): void {
    if (this.state === 'closed') return;
    this.sendControl(LinkKind.close);
    this.end(problem);
  }

  private flush(): void {
    const { writer } = this;
    if (writer.length === this.headBytes) return;
    if (this.state !== 'open') {
      writer.length = this.headBytes;
      return;
    }
    const message = writer.take();
    this.head(LinkKind.data);
    if (this.unacknowledged === 0) this.progressAt = this.age;
    this.sent++;
    this.sizes.push(message.length);
    this.unacknowledged += message.length;
    if (this.unacknowledged > this.options.creditBytes) this.full = true;
    this.send(message);
  }

  private head(kind: LinkKind): void {
    writeLinkHead(this.writer, kind, this.role, this.name, this.options.self);
  }

  private send(message: Buffer): void {
    this.ackOwed = false;
    this.ackBytes = 0;
    setLinkCounts(message, this.sent, this.received);
    this.options.send(message);
  }

  private acknowledged(upTo: number): void {
    if (upTo <= this.acked || upTo > this.sent) return;
    for (; this.acked < upTo; this.acked++) this.unacknowledged -= this.sizes[this.oldest++]!;
    if (this.oldest === this.sizes.length || this.oldest > 1024) {
      this.sizes.splice(0, this.oldest);
      this.oldest = 0;
    }
    this.progressAt = this.age;
  }

  /** Waits until half of the credit is free. Otherwise the sender would continue one frame at a time. */
  private notifyDrained(): void {
    if (!this.full || this.unacknowledged > this.options.creditBytes / 2 || this.state !== 'open') return;
    this.full = false;
    this.guard(() => this.options.listener.drained(this));
  }

  private scheduleAck(): void {
    if (this.state !== 'open') return;
    this.ackOwed = true;
    if (this.ackBytes >= ACK_BYTES) return this.sendControl(LinkKind.ack);
    this.sendLater();
  }

  /** Sends the operations and the acknowledgement that no other frame has carried after {@link ACK_MS}. */
  private sendLater(): void {
    if (this.hasTimer) return;
    this.hasTimer = true;
    this.options.clock.after(ACK_MS, () => {
      this.hasTimer = false;
      this.flush();
      if (this.ackOwed && this.state === 'open') this.sendControl(LinkKind.ack);
    });
  }

  /** Errors of a listener close the link, so that the next one starts afresh. */
  private guard(call: () => void): void {
    try {
      call();
    } catch (error) {
      this.fail(messageOf(error));
    }
  }
}
