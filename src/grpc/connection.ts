import type { Socket } from 'node:net';
import { ChurnMap } from '../std/collections/churn-map.ts';
import type { Clock } from '../std/clock.ts';
import { HeaderDecoder } from './header-decoder.ts';
import {
  FIRST_WINDOW,
  Flag,
  Frame,
  frame,
  FRAME_HEAD,
  MAX_FRAME,
  MAX_WINDOW,
  numberFrame,
  PREFACE,
  Reason,
  Setting,
  Violation,
} from './protocol.ts';
import { isRequest } from './request-headers.ts';
import type { Carrier, Receiver } from './stream.ts';
import { Stream, WINDOW_BYTES } from './stream.ts';

/** The largest headers of a request, which are counted as the protocol does. */
const HEADER_BYTES = 32 * 1024;
/** Larger ones than that, encoded, are the end of the connection, not only of their call. */
const MAX_BLOCK = 4 * HEADER_BYTES;
/** Frames that bring nothing may come in between others, but not so many in a row. */
const MAX_IDLE_FRAMES = 1000;
/** What is written in one turn is copied into one buffer, unless it is larger. */
const JOINED_BYTES = 64 * 1024;
/** The most that is written in one turn, unless a client floods it. More waits in the streams. */
const TURN_BYTES = 1024 * 1024;
/** Nothing more is read from a client that leaves so much unread. */
const UNREAD_BYTES = TURN_BYTES / 2;
/** The memory that a call uses beside its headers, even if it sends nothing, measured. */
const CALL_BYTES = 4 * 1024;
/** How long a client has to leave a connection that is closing, when its last call has ended. */
const LINGER_MS = 10_000;

/** How long a connection lives. All times in milliseconds. */
export interface ConnectionOptions {
  readonly maxConcurrentStreams: number;
  /** The age at which the client is asked to make new calls elsewhere. */
  readonly maxAgeMs: number;
  /** How long running calls may continue after that. 0: as long as they need. */
  readonly maxAgeGraceMs: number;
  readonly idleTimeoutMs: number;
  readonly keepaliveMs: number;
  readonly keepaliveTimeoutMs: number;
}

/** Watches over a connection, and may end it in each of these calls. */
export interface Keeper {
  /** The calls of the connection hold so many bytes more, or less. */
  hold(bytes: number): void;
  /** The client has sent a ping or settings, which costs it nothing. */
  controlled(): void;
  /** A call came to nothing. */
  wasted(): void;
  /** The client has broken the protocol, and the connection has ended. */
  broken(): void;
  /** The connection is closed. Called once, and last. */
  closed(): void;
}

/** Answers a new call. */
export type Open = (stream: Stream, headers: readonly string[]) => Receiver;

/**
 * The server's side of an HTTP/2 connection (https://www.rfc-editor.org/rfc/rfc9113), as far as gRPC needs it: there is
 * no push, there are no priorities, and a client that breaks the protocol loses its connection.
 */
export class Connection implements Carrier {
  readonly socket: Socket;
  readonly streams = new ChurnMap<number, Stream>();
  readonly startedAt: number;
  /** Whether the client has sent the frames with which every HTTP/2 client begins. */
  greeted = false;
  frameBytes = MAX_FRAME;
  readonly #options: ConnectionOptions;
  readonly #clock: Clock;
  readonly #keeper: Keeper;
  readonly #open: Open;
  readonly #headers = new HeaderDecoder(HEADER_BYTES);
  /** A frame that has not come completely. */
  #rest: Buffer | undefined;
  #prefaced = false;
  /** Headers that continue in the next frame. */
  #block:
    { readonly stream: number; readonly flags: number; readonly parts: Buffer[]; bytes: number } | undefined;
  /** The highest numbers of a stream that the client has used, and of one that was opened. */
  #lastUsed = 0;
  #lastOpened = 0;
  /** How many pings and settings the client has not confirmed. */
  #unconfirmed = 0;
  #idleFrames = 0;
  /** How many bytes the client may send in all, and how many it can take, in all and in a new stream. */
  #allowed = FIRST_WINDOW;
  #window = FIRST_WINDOW;
  #streamWindow = FIRST_WINDOW;
  /** Whether headers must begin by saying that they refer to no others. */
  #forgets = false;
  #congested = false;
  /** The memory that was counted for the connection itself, apart from its streams. */
  #counted = 0;
  /** The streams that wait for the connection. Those that wait for their own window are not among them. */
  readonly #blocked = new Set<Stream>();
  readonly #out: Buffer[] = [];
  #outBytes = 0;
  readonly #taken: (() => void)[] = [];
  #heardAt: number;
  #pingedAt: number | undefined;
  /** Since when there are no calls. */
  #idleSince: number;
  /** Since when the client is asked to open no new calls. */
  #closingSince: number | undefined;
  #ended = false;

  constructor(socket: Socket, clock: Clock, keeper: Keeper, open: Open, options: ConnectionOptions) {
    this.socket = socket;
    this.#clock = clock;
    this.#keeper = keeper;
    this.#open = open;
    this.#options = options;
    this.startedAt = this.#heardAt = this.#idleSince = clock.elapsed();
    socket.setNoDelay(true);
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.on('drain', () => this.#drained());
    socket.on('error', () => {});
    socket.on('close', () => this.#closed());
    const settings = Buffer.alloc(3 * 6);
    const { maxConcurrentStreams } = options;
    for (const [index, [setting, value]] of [
      [Setting.streams, maxConcurrentStreams],
      [Setting.window, WINDOW_BYTES],
      [Setting.headerList, HEADER_BYTES],
    ].entries() as Iterable<[number, [number, number]]>) {
      settings.writeUInt16BE(setting, 6 * index);
      settings.writeUInt32BE(value, 6 * index + 2);
    }
    this.#unconfirmed++;
    this.write(frame(Frame.settings, 0, 0, settings));
    this.#allowed = WINDOW_BYTES;
    this.allow(0, WINDOW_BYTES - FIRST_WINDOW);
  }

  /** Whether the client was asked to open no new calls. */
  get isClosing(): boolean {
    return this.#closingSince !== undefined;
  }

  /**
   * Asks the client to open no new calls, and to leave after the others. Those that it opens before it has read this are
   * served, too, because not every client tries them again elsewhere
   * (https://www.rfc-editor.org/rfc/rfc9113#section-6.8). And it is the client that ends the connection, because Node
   * forgets what a program has not read yet if the server does.
   */
  close(): void {
    if (this.#closingSince !== undefined || this.#ended) return;
    this.#closingSince = this.#idleSince = this.#clock.elapsed();
    this.#goAway(Reason.none, MAX_WINDOW);
  }

  /** Ends the connection, with everything on it. */
  abort(reason: number): void {
    if (!this.#ended) {
      this.#goAway(reason);
      this.#flush();
    }
    this.destroy();
  }

  /** Ends the connection without a word. */
  destroy(): void {
    this.#ended = true;
    this.socket.destroy();
  }

  /** Ends a connection whose client has gone, or that is too old. `now` is the time as {@link Clock.elapsed} tells it. */
  check(now: number): void {
    const { maxAgeMs, maxAgeGraceMs, idleTimeoutMs, keepaliveMs, keepaliveTimeoutMs } = this.#options;
    const closing = this.#closingSince;
    const hasCalls = this.streams.size > 0;
    if (closing === undefined) {
      if (now - this.startedAt > maxAgeMs || (!hasCalls && now - this.#idleSince > idleTimeoutMs))
        this.close();
    } else if (hasCalls) {
      if (maxAgeGraceMs > 0 && now - closing > maxAgeGraceMs) return this.destroy();
    } else if (now - this.#idleSince > LINGER_MS) this.#end();
    if (this.#pingedAt !== undefined) {
      if (now - this.#pingedAt > keepaliveTimeoutMs) this.destroy();
    } else if (now - this.#heardAt > keepaliveMs) {
      this.#pingedAt = now;
      this.#unconfirmed++;
      this.write(frame(Frame.ping, 0, 0, Buffer.alloc(8)));
    }
  }

  hold(bytes: number): void {
    this.#keeper.hold(bytes);
  }

  roomFor({ window }: Stream): number {
    return Math.min(window, this.#room());
  }

  spend(stream: Stream, bytes: number): void {
    stream.window -= bytes;
    this.#window -= bytes;
  }

  block(stream: Stream): void {
    if (stream.window > 0) this.#blocked.add(stream);
  }

  /** Also for the connection itself, which is stream 0. */
  allow(stream: number, bytes: number): void {
    this.write(numberFrame(Frame.window, stream, bytes));
  }

  writeHeaders(stream: number, block: Buffer, flags: number): void {
    const whole = this.#forgets ? Buffer.concat([Buffer.of(0x20), block]) : block;
    this.#forgets = false;
    this.write(frame(Frame.headers, Flag.endHeaders | flags, stream, whole));
  }

  write(frames: Buffer, taken?: () => void): void {
    if (this.#out.length === 0) process.nextTick(this.#flush);
    this.#out.push(frames);
    this.#outBytes += frames.length;
    if (taken) this.#taken.push(taken);
  }

  finish(stream: Stream, trailers: Buffer): void {
    this.writeHeaders(stream.id, trailers, Flag.endStream);
    if (!stream.heard) this.write(numberFrame(Frame.reset, stream.id, Reason.none));
    this.#over(stream, true);
  }

  reset(stream: Stream, reason: number): void {
    if (!this.streams.has(stream.id)) return;
    this.write(numberFrame(Frame.reset, stream.id, reason));
    this.#over(stream, false);
  }

  readonly #flush = (): void => {
    const { socket } = this;
    if (this.#out.length === 0) return;
    // Emptied, not replaced: an array that has waited long is old, and would keep its frames until a full collection.
    const out = this.#out.splice(0);
    const bytes = this.#outBytes;
    this.#outBytes = 0;
    const written = this.#taken.length === 0 ? undefined : tell(this.#taken.splice(0));
    if (socket.destroyed || socket.writableEnded) return;
    let parts = out;
    if (out.length > 1 && bytes <= JOINED_BYTES) parts = [Buffer.concat(out, bytes)];
    if (parts.length > 1) socket.cork();
    for (const [index, part] of parts.entries()) {
      this.#congested = !socket.write(part, index === parts.length - 1 ? written : undefined);
    }
    if (parts.length > 1) socket.uncork();
    if (!this.#congested) return;
    if (socket.writableLength > UNREAD_BYTES) socket.pause();
    this.#count();
  };

  #drained(): void {
    this.#congested = false;
    this.#count();
    // It takes its time, but it reads.
    this.#heardAt = this.#clock.elapsed();
    this.#pingedAt = undefined;
    this.socket.resume();
    this.#unblock();
  }

  /** Counts what the client has begun to send, and what it does not read. */
  #count(): void {
    const begun = (this.#rest?.length ?? 0) + (this.#block?.bytes ?? 0);
    const bytes = begun + (this.#congested ? this.socket.writableLength : 0);
    const more = bytes - this.#counted;
    this.#counted = bytes;
    if (more !== 0) this.hold(more);
  }

  /** How much can be sent now, in any stream. */
  #room(): number {
    return this.#congested ? 0 : Math.min(this.#window, TURN_BYTES - this.#outBytes);
  }

  /** Lets the streams go on that wait for the connection, in turn, for as long as there is room. */
  #unblock(): void {
    for (const stream of this.#blocked) {
      if (this.#room() <= 0) return;
      this.#blocked.delete(stream);
      stream.flow(1);
    }
  }

  #receive(chunk: Buffer): void {
    this.#heardAt = this.#clock.elapsed();
    this.#pingedAt = undefined;
    if (this.#ended) return;
    try {
      this.#read(this.#rest === undefined ? chunk : Buffer.concat([this.#rest, chunk]));
      this.#count();
    } catch (error) {
      if (!(error instanceof Violation)) throw error;
      if (this.#ended) return;
      this.abort(error.reason);
      this.#keeper.broken();
    }
  }

  #read(bytes: Buffer): void {
    let at = 0;
    this.#rest = undefined;
    if (!this.#prefaced) {
      const length = Math.min(bytes.length, PREFACE.length);
      if (PREFACE.compare(bytes, 0, length, 0, length) !== 0) {
        throw new Violation(Reason.protocol, 'the client does not speak HTTP/2');
      }
      this.#prefaced = length === PREFACE.length;
      if (!this.#prefaced) this.#rest = bytes;
      if (!this.#prefaced) return;
      at = length;
    }
    while (at + FRAME_HEAD <= bytes.length && !this.#ended) {
      const length = bytes.readUIntBE(at, 3);
      if (length > MAX_FRAME) throw new Violation(Reason.frameSize, 'a frame is too large');
      const start = at + FRAME_HEAD;
      if (start + length > bytes.length) break;
      const stream = bytes.readUInt32BE(at + 5) & MAX_WINDOW;
      this.#frame(bytes[at + 3]!, bytes[at + 4]!, stream, bytes, start, (at = start + length));
    }
    // A copy, as the rest is part of something larger, which would stay in memory with it.
    if (at < bytes.length) this.#rest = Buffer.from(bytes.subarray(at));
  }

  #frame(type: number, flags: number, stream: number, bytes: Buffer, start: number, end: number): void {
    if (this.#block !== undefined && (type !== Frame.continuation || stream !== this.#block.stream)) {
      throw new Violation(Reason.protocol, 'headers are interrupted');
    }
    if (!this.greeted && type !== Frame.settings)
      throw new Violation(Reason.protocol, 'there are no settings');
    switch (type) {
      case Frame.data:
        return this.#data(flags, stream, bytes, start, end);
      case Frame.headers:
        return this.#beginHeaders(flags, stream, bytes, start, end);
      case Frame.continuation:
        return this.#continueHeaders(flags, bytes.subarray(start, end));
      case Frame.reset:
        return this.#wasReset(stream, end - start);
      case Frame.window:
        return this.#widened(stream, bytes, start, end);
      case Frame.settings:
        return this.#settings(flags, stream, bytes, start, end);
      case Frame.ping:
        return this.#ping(flags, stream, bytes.subarray(start, end));
      case Frame.goaway:
        if (stream !== 0 || end - start < 8) throw new Violation(Reason.frameSize, 'a goaway is invalid');
        return this.close();
      case Frame.push:
        throw new Violation(Reason.protocol, 'a client can not push');
      case Frame.priority:
        if (stream === 0 || end - start !== 5) throw new Violation(Reason.frameSize, 'a priority is invalid');
        return;
      default:
        this.#idle();
    }
  }

  #data(flags: number, id: number, bytes: Buffer, start: number, end: number): void {
    const size = end - start;
    const ends = (flags & Flag.endStream) !== 0;
    const stream = this.#known(id);
    // A stream that is not read must not keep the others from being read.
    this.#allowed -= size;
    if (this.#allowed < 0) throw new Violation(Reason.flowControl, 'the client sends more than it may');
    if (this.#allowed < WINDOW_BYTES / 2) {
      this.allow(0, WINDOW_BYTES - this.#allowed);
      this.#allowed = WINDOW_BYTES;
    }
    if (size === 0 && !ends) return this.#idle();
    this.#idleFrames = 0;
    if (!stream) return;
    if (stream.heard) throw new Violation(Reason.streamClosed, 'a stream goes on after its end');
    stream.spent(size);
    const [from, to] = unpadded(flags, bytes, start, end);
    if (to - from < size) stream.taken(size - (to - from));
    stream.heard = ends;
    if (to > from) stream.receiver.data(bytes, from, to);
    if (ends && this.streams.has(id)) stream.receiver.ended();
  }

  #beginHeaders(flags: number, stream: number, bytes: Buffer, start: number, end: number): void {
    if (stream % 2 === 0) throw new Violation(Reason.protocol, 'the number of a stream is not odd');
    const [from, to] = unpadded(flags, bytes, start, end);
    const block = bytes.subarray(from + (flags & Flag.priority ? 5 : 0), to);
    if (flags & Flag.endHeaders) this.#complete(stream, flags, block);
    else this.#block = { stream, flags, parts: [Buffer.from(block)], bytes: block.length };
  }

  #continueHeaders(flags: number, part: Buffer): void {
    const block = this.#block;
    if (block === undefined) throw new Violation(Reason.protocol, 'there is nothing to continue');
    block.parts.push(Buffer.from(part));
    block.bytes += part.length;
    if (block.bytes > MAX_BLOCK || block.parts.length > MAX_IDLE_FRAMES) {
      throw new Violation(Reason.calm, 'headers do not end');
    }
    if ((flags & Flag.endHeaders) === 0) return;
    this.#block = undefined;
    this.#complete(block.stream, block.flags, Buffer.concat(block.parts));
  }

  #complete(id: number, flags: number, block: Buffer): void {
    this.#idleFrames = 0;
    const headers = this.#headers.decode(block);
    const ends = (flags & Flag.endStream) !== 0;
    const known = this.streams.get(id);
    if (known) {
      if (!ends || known.heard) throw new Violation(Reason.protocol, 'a stream has headers in its middle');
      known.heard = true;
      return known.receiver.ended();
    }
    // It was reset, and its client did not know yet.
    if (id <= this.#lastUsed) return;
    this.#lastUsed = id;
    const objection = this.#objection(headers);
    if (headers === undefined || objection !== Reason.none) {
      this.write(numberFrame(Frame.reset, id, objection));
      return this.#keeper.wasted();
    }
    const stream = new Stream(id, this, this.#streamWindow, CALL_BYTES + block.length + 8 * headers.length);
    stream.heard = ends;
    this.#lastOpened = id;
    this.streams.set(id, stream);
    stream.receiver = this.#open(stream, headers);
    this.hold(stream.bytes);
    if (this.#ended) return;
    stream.receiver.opened();
    if (ends && this.streams.has(id)) stream.receiver.ended();
  }

  /** Why a call with these headers can't begin. */
  #objection(headers: readonly string[] | undefined): number {
    if (this.streams.size >= this.#options.maxConcurrentStreams) return Reason.refused;
    if (headers === undefined) return Reason.calm;
    return isRequest(headers) ? Reason.none : Reason.protocol;
  }

  #wasReset(id: number, length: number): void {
    if (length !== 4) throw new Violation(Reason.frameSize, 'a reset is invalid');
    const stream = this.#known(id);
    if (stream) this.#over(stream, false);
  }

  #widened(id: number, bytes: Buffer, start: number, end: number): void {
    if (end - start !== 4) throw new Violation(Reason.frameSize, 'a window is invalid');
    const more = bytes.readUInt32BE(start) & MAX_WINDOW;
    if (more === 0) throw new Violation(Reason.protocol, 'a window is widened by nothing');
    if (id === 0) {
      this.#window += more;
      if (this.#window > MAX_WINDOW) throw new Violation(Reason.flowControl, 'a window is too wide');
      return this.#unblock();
    }
    const stream = this.#known(id);
    stream?.widen(more);
    stream?.flow();
  }

  #settings(flags: number, stream: number, bytes: Buffer, start: number, end: number): void {
    if (stream !== 0 || (end - start) % 6 !== 0)
      throw new Violation(Reason.frameSize, 'settings are invalid');
    if (flags & Flag.ack) return this.#confirmed();
    const window = this.#streamWindow;
    for (let at = start; at < end; at += 6) this.#set(bytes.readUInt16BE(at), bytes.readUInt32BE(at + 2));
    this.greeted = true;
    this.write(frame(Frame.settings, Flag.ack, 0));
    this.#keeper.controlled();
    if (this.#streamWindow === window) return;
    for (const each of this.streams.values()) {
      each.widen(this.#streamWindow - window);
      each.flow();
    }
  }

  #set(setting: number, value: number): void {
    if (setting === Setting.headerTable) this.#forgets = true;
    if (setting === Setting.push && value > 1) throw new Violation(Reason.protocol, 'a setting is invalid');
    if (setting === Setting.frame) {
      if (value < MAX_FRAME || value >= 2 ** 24) throw new Violation(Reason.protocol, 'a setting is invalid');
      // Larger ones would keep other streams waiting.
      this.frameBytes = Math.min(value, WINDOW_BYTES);
    }
    if (setting === Setting.window) {
      if (value > MAX_WINDOW) throw new Violation(Reason.flowControl, 'a window is too wide');
      this.#streamWindow = value;
    }
  }

  #ping(flags: number, stream: number, data: Buffer): void {
    if (stream !== 0 || data.length !== 8) throw new Violation(Reason.frameSize, 'a ping is invalid');
    if (flags & Flag.ack) return this.#confirmed();
    this.write(frame(Frame.ping, Flag.ack, 0, data));
    this.#keeper.controlled();
  }

  /** The open stream of that number. Undefined if it has ended, of which the client may not know yet. */
  #known(id: number): Stream | undefined {
    if (id === 0 || id > this.#lastUsed)
      throw new Violation(Reason.protocol, 'a stream is used that was not opened');
    return this.streams.get(id);
  }

  #confirmed(): void {
    if (this.#unconfirmed === 0) this.#idle();
    else this.#unconfirmed--;
  }

  #idle(): void {
    if (++this.#idleFrames > MAX_IDLE_FRAMES)
      throw new Violation(Reason.calm, 'too many frames bring nothing');
  }

  #over(stream: Stream, complete: boolean): void {
    // Its handler may end it while it is told of the end.
    if (!this.streams.delete(stream.id)) return;
    this.hold(-stream.bytes);
    this.#blocked.delete(stream);
    if (!stream.closed(complete) && !this.socket.destroyed) this.#keeper.wasted();
    if (this.streams.size === 0) this.#idleSince = this.#clock.elapsed();
  }

  /** @param last the highest number of a call that is served, or may be. The client can repeat later ones elsewhere. */
  #goAway(reason: number, last = this.#lastOpened): void {
    const said = Buffer.alloc(8);
    said.writeUInt32BE(last);
    said.writeUInt32BE(reason, 4);
    this.write(frame(Frame.goaway, 0, 0, said));
  }

  /** Everything has been said. */
  #end(): void {
    if (this.#ended) return;
    this.#goAway(Reason.none);
    this.#flush();
    this.#ended = true;
    this.socket.end();
    // There will be no event that lets it go on, and it must notice that the client closes its side.
    this.socket.resume();
  }

  #closed(): void {
    this.#ended = true;
    this.hold(-this.#counted);
    for (const stream of [...this.streams.values()]) this.#over(stream, false);
    this.#keeper.closed();
  }
}

/** Where the content of a frame begins and ends (https://www.rfc-editor.org/rfc/rfc9113#section-6.1). */
function unpadded(flags: number, bytes: Buffer, start: number, end: number): [start: number, end: number] {
  if ((flags & Flag.padded) === 0) return [start, end];
  const padding = start < end ? bytes[start]! : 0;
  if (start + 1 + padding > end) throw new Violation(Reason.protocol, 'a frame is all padding');
  return [start + 1, end - padding];
}

function tell(taken: readonly (() => void)[]): (error?: Error | null) => void {
  return (error) => {
    if (!error) for (const each of taken) each();
  };
}
