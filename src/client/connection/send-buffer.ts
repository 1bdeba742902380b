import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import type { Limits } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Link } from './link.ts';

/** Maximum size of a frame, unless a single part is larger. */
const FRAME_BYTES = 512 * 1024;
/** Size at which a batch is complete. */
const BATCH_BYTES = 256 * 1024;
/** Room for everything in a batch besides its largest task or result. */
const ENVELOPE_BYTES = 16 * 1024;
/** The length prefix of a gRPC message. */
const PREFIX_BYTES = 5;
/** Marks the end of a frame among the parts. */
const FRAME_END = Buffer.alloc(0);

/**
 * Buffers the outgoing frames of a session. Parts that are added in one tick of the event loop are sent as one frame.
 * They wait while the connection applies backpressure.
 *
 * Without a connection, parts are dropped: senders that need an acknowledgement resend on the next connection.
 */
export class SendBuffer {
  private readonly clock: Clock;
  private readonly collect: () => void;
  private link: Link | undefined;
  private parts: Buffer[] = [];
  private scheduled = false;
  private blocked = false;
  private frameBytes = FRAME_BYTES;
  /** Size at which a batch is closed. */
  batchBytes = BATCH_BYTES;
  /** Bytes written to the current or last connection. */
  sentBytes = 0;
  /** Why the session has ended; new requests fail with this error. Undefined while the session lives. */
  ended: HubError | undefined;

  /** @param collect called before a frame is written, to add the messages that were held back until then */
  constructor(clock: Clock, collect: () => void) {
    this.clock = clock;
    this.collect = collect;
  }

  get connected(): boolean {
    return this.link !== undefined;
  }

  /** Switches to a new connection. The broker ends a connection if a frame exceeds its limits. */
  open(link: Link, limits: Limits | undefined): void {
    const frameBytes = limits?.frameBytes || Infinity;
    const room = frameBytes - (limits?.taskBytes ?? 0) - ENVELOPE_BYTES;
    this.frameBytes = Math.min(FRAME_BYTES, frameBytes);
    this.batchBytes = Math.min(BATCH_BYTES, Math.max(ENVELOPE_BYTES, room));
    this.link = link;
    this.sentBytes = 0;
    this.blocked = false;
    this.scheduleFlush();
  }

  /** Called when the connection is lost. Drops what was not yet written. */
  close(): void {
    this.link = undefined;
    this.parts = [];
  }

  /** Adds a part to the next frame. */
  add(part: Buffer): void {
    if (this.link === undefined) return;
    this.parts.push(part);
    this.scheduleFlush();
  }

  /** Puts later parts into another frame. Within a frame, fields are handled in the order of their numbers. */
  endFrame(): void {
    if (this.parts.length > 0) this.parts.push(FRAME_END);
  }

  /** Schedules a flush for the end of this tick. */
  scheduleFlush(): void {
    if (this.scheduled || this.blocked || this.link === undefined) return;
    this.scheduled = true;
    this.clock.soon(() => {
      this.scheduled = false;
      this.flush();
    });
  }

  /** Called when the connection can take frames again. */
  drained(): void {
    this.blocked = false;
    this.flush();
  }

  /** Writes the buffered parts until the connection applies backpressure. */
  flush(): void {
    const { link } = this;
    if (link === undefined || this.blocked) return;
    this.collect();
    const { parts } = this;
    let from = 0;
    while (from < parts.length && !this.blocked) {
      if (parts[from] === FRAME_END) {
        from++;
        continue;
      }
      let to = from;
      let bytes = 0;
      do bytes += parts[to++]!.length;
      while (to < parts.length && parts[to] !== FRAME_END && bytes + parts[to]!.length <= this.frameBytes);
      const frame = to - from === 1 ? parts[from]! : Buffer.concat(parts.slice(from, to), bytes);
      from = to;
      this.sentBytes += PREFIX_BYTES + bytes;
      const more = link.write(frame);
      if (this.link !== link) return;
      this.blocked = !more;
    }
    this.parts = from === parts.length ? [] : parts.slice(from);
  }
}
