import { create } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import type { Counter } from '../../obs/instruments.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Delivery } from '../../wire/native/frames/delivery.ts';
import { ServerFrameSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { NamespaceMapper } from '../../wire/native/namespace-mapper.ts';
import type { ServerFrameWriter } from '../../wire/native/frames/server-frame.ts';
import type { AckTimer } from './ack-timer.ts';
import type { FramePool } from './frame-pool.ts';

/**
 * A frame is sent when it reaches about `FRAME_BYTES`. While the previous frame is being sent, it may grow to
 * `MAX_FRAME_BYTES`.
 */
const FRAME_BYTES = 256 * 1024;
const MAX_FRAME_BYTES = 1024 * 1024;

/** The reason for closing a connection that was replaced by a later one. */
export const RESUMED = 'the session was resumed by a later connection';

/** The connection of a session. */
export interface Transport {
  /** The address of the client, for display. */
  readonly peer: string;
  /** Whether a frame is still being sent. Afterwards, {@link FrameSender.drained} must be called. */
  readonly busy: boolean;
  /** Whether the client can't move to another broker. */
  readonly isPinned?: boolean;
  /**
   * Sends a frame, whose bytes the caller may then reuse. Returns false if further frames should wait for {@link
   * FrameSender.drained}.
   */
  write(frame: Buffer): boolean;
  /** Closes the connection, with the error if there is one. */
  end(error?: HubError): void;
}

/** Sends frames to the client of a session, one at a time, over its current connection. */
export class FrameSender {
  transport: Transport | undefined;
  private readonly clock: Clock;
  private readonly names: NamespaceMapper;
  private readonly pool: FramePool;
  private readonly ackTimer: AckTimer;
  /** The next frame, unless it is empty. */
  private frame: ServerFrameWriter | undefined;
  private writable = false;
  private scheduled = false;
  /** The number of copies in the next frame. */
  private copies = 0;
  /** The settled batches whose acks wait for the next frame. Undefined if the client waits for its acks. */
  private heldAcks: number[] | undefined;
  private readonly copiesDropped: Pick<Counter, 'add'>;

  constructor(
    clock: Clock,
    names: NamespaceMapper,
    pool: FramePool,
    ackTimer: AckTimer,
    copiesDropped: Pick<Counter, 'add'>,
  ) {
    this.copiesDropped = copiesDropped;
    this.clock = clock;
    this.names = names;
    this.pool = pool;
    this.ackTimer = ackTimer;
  }

  /** Whether there is room for more deliveries. */
  get hasRoom(): boolean {
    return this.writable && (this.frame?.length ?? 0) < MAX_FRAME_BYTES;
  }

  /** Whether copies wait for the next frame, or a frame is still being sent. */
  get hasUnsentCopies(): boolean {
    return this.copies > 0 || this.transport?.busy === true;
  }

  /** The size of the unsent responses, in bytes. Deliveries are excluded, because {@link hasRoom} limits them. */
  get unreadBytes(): number {
    return this.frame?.controlBytes ?? 0;
  }

  /** Whether the client has allowed late acks of settlements on this connection. */
  get acksMayWait(): boolean {
    return this.heldAcks !== undefined;
  }

  /** Switches to a new connection, and drops what was not sent on the previous one. */
  connect(transport: Transport, acksMayWait = false): void {
    this.transport?.end(new HubError('aborted', RESUMED));
    this.transport = transport;
    this.writable = true;
    this.heldAcks = acksMayWait ? [] : undefined;
    this.discard();
  }

  disconnect(): void {
    this.transport = undefined;
    this.writable = false;
    this.heldAcks = undefined;
    this.dropCopies();
  }

  /** Closes the connection. Pending data is sent first, unless the connection is still busy. */
  close(error?: HubError): void {
    const { transport } = this;
    this.flushAcks();
    if (this.writable && this.frame?.length) {
      transport?.write(this.frame.written());
      this.copies = 0;
    }
    this.discard();
    this.disconnect();
    transport?.end(error);
  }

  /** Reports that the transport is writable again. */
  drained(): void {
    this.writable = true;
    this.flush();
  }

  /** Call periodically, so that a few unsent bytes for a stalled or lost client don't retain a large buffer. */
  trim(): void {
    this.frame?.trim();
  }

  /** Adds a control message to the next frame, with unqualified names. */
  send(message: MessageInitShape<typeof ServerFrameSchema>): void {
    const { names } = this;
    this.next().control(
      names.isDefault ? message : names.unqualifyMessage(create(ServerFrameSchema, message)),
    );
    this.schedule();
  }

  /** Acknowledges a batch of tasks that were all accepted. */
  published(batch: number, durability: number): void {
    this.next().published(batch, durability);
    this.schedule();
  }

  /** Acknowledges a batch of settlements that were all accepted. The ack may wait briefly for a frame. */
  settled(batch: number): void {
    if (!this.frame && this.heldAcks && this.ackTimer.hold(this)) return void this.heldAcks.push(batch);
    this.next().settled(batch);
    this.schedule();
  }

  sendHeldAcks(): void {
    if (!this.heldAcks?.length) return;
    this.next();
    this.schedule();
  }

  /** Sends the held acks, and holds no more on this connection. */
  flushAcks(): void {
    this.sendHeldAcks();
    this.heldAcks = undefined;
  }

  deliver(delivery: Delivery): void {
    const frame = this.next();
    frame.deliver(delivery);
    if (!delivery.lease) this.copies++;
    if (!this.transport) this.dropCopies();
    if (frame.length > FRAME_BYTES) this.flush();
    else this.schedule();
  }

  private next(): ServerFrameWriter {
    const frame = (this.frame ??= this.pool.acquire());
    if (this.heldAcks?.length) for (const batch of this.heldAcks.splice(0)) frame.settled(batch);
    return frame;
  }

  /** Counts the copies in a frame that will never be sent. */
  private dropCopies(): void {
    this.copiesDropped.add(this.copies);
    this.copies = 0;
  }

  private discard(): void {
    if (this.copies > 0) this.dropCopies();
    if (this.frame) this.pool.release(this.frame);
    this.frame = undefined;
  }

  private schedule(): void {
    if (this.scheduled || !this.transport) return;
    this.scheduled = true;
    this.clock.soon(() => {
      this.scheduled = false;
      this.flush();
    });
  }

  private flush(): void {
    if (!this.transport || this.transport.busy || !this.frame?.length || !this.writable) return;
    this.copies = 0;
    this.writable = this.transport.write(this.frame.written());
    this.discard();
  }
}
