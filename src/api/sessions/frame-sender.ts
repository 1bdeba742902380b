import { create } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Delivery } from '../../wire/native/delivery.ts';
import { ServerFrameSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { NamespaceMapper } from '../../wire/native/namespace-mapper.ts';
import type { ServerFrameWriter } from '../../wire/native/server-frame.ts';
import type { FramePool } from './frame-pool.ts';

/**
 * A frame is sent when it reaches about this size. While the previous one is still being sent, it may grow to the
 * larger size.
 */
const FRAME_BYTES = 256 * 1024;
const LARGEST_FRAME_BYTES = 1024 * 1024;

/** The reason for closing a connection that was replaced by a later one. */
export const RESUMED = 'the session was resumed by a later connection';

/** The connection of a session. */
export interface Transport {
  /** The address of the client, for people. */
  readonly peer: string;
  /** Whether a frame is still being sent. Once it has been, {@link FrameSender.drained} must be called. */
  readonly busy: boolean;
  /**
   * Sends a frame. The caller may reuse its bytes afterwards. Returns false if no more should be sent until {@link
   * Outbound.drained} is called.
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
  /** The next frame, if there is anything in it. */
  private frame: ServerFrameWriter | undefined;
  private writable = false;
  private scheduled = false;

  constructor(clock: Clock, names: NamespaceMapper, pool: FramePool) {
    this.clock = clock;
    this.names = names;
    this.pool = pool;
  }

  /** Whether there is room for more deliveries. */
  get hasRoom(): boolean {
    return this.writable && (this.frame?.length ?? 0) < LARGEST_FRAME_BYTES;
  }

  /**
   * The size of the answers that the client has not read, in bytes. Deliveries don't count, as {@link hasRoom} limits
   * them.
   */
  get unreadBytes(): number {
    return this.frame?.answers ?? 0;
  }

  /** Switches to a new connection. Whatever was not sent on the previous one is dropped. */
  connect(transport: Transport): void {
    this.transport?.end(new HubError('aborted', RESUMED));
    this.transport = transport;
    this.writable = true;
    this.discard();
  }

  disconnect(): void {
    this.transport = undefined;
    this.writable = false;
  }

  /** Closes the connection. Pending data is sent first, unless the connection is still busy. */
  close(error?: HubError): void {
    const { transport } = this;
    if (this.writable && this.frame?.length) transport?.write(this.frame.written());
    this.discard();
    this.disconnect();
    transport?.end(error);
  }

  /** The connection accepts frames again. */
  drained(): void {
    this.writable = true;
    this.flush();
  }

  /** Call this now and then. A few bytes that wait for a stalled or lost client must not keep a large writer. */
  rest(): void {
    this.frame?.trim();
  }

  /** Adds a message to the next frame, with names as they are known inside its namespace. */
  say(said: MessageInitShape<typeof ServerFrameSchema>): void {
    const { names } = this;
    this.next().control(names.isDefault ? said : names.leaving(create(ServerFrameSchema, said)));
    this.schedule();
  }

  /** Acknowledges a batch of tasks that were all accepted. */
  published(batch: number, durability: number): void {
    this.next().published(batch, durability);
    this.schedule();
  }

  /** Acknowledges a batch of settlements that were all accepted. */
  settled(batch: number): void {
    this.next().settled(batch);
    this.schedule();
  }

  deliver(delivery: Delivery): void {
    const frame = this.next();
    frame.deliver(delivery);
    if (frame.length > FRAME_BYTES) this.flush();
    else this.schedule();
  }

  private next(): ServerFrameWriter {
    return (this.frame ??= this.pool.take());
  }

  private discard(): void {
    if (this.frame) this.pool.give(this.frame);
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
    this.writable = this.transport.write(this.frame.written());
    this.discard();
  }
}
