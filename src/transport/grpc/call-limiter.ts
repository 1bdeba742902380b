import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import { constants } from 'node:http2';
import type {
  Responder,
  ServerInterceptingCallInterface,
  ServerInterceptor,
  ServerMethodDefinition,
} from '@grpc/grpc-js';
import { ServerInterceptingCall } from '@grpc/grpc-js';
import { statusOf } from '../../obs/internal-errors.ts';
import type { Clock } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { limitReached } from '../../std/errors.ts';
import type { Connection } from './connections.ts';
import { correctHeaders, exceedsHeaderLimit, refuseHeaders } from './headers.ts';
import type { LimitReporter } from './limit-reporter.ts';
import type { BudgetedCall, MemoryLimits } from './memory-budget.ts';
import { CALL_BYTES, MemoryBudget } from './memory-budget.ts';

/** Limits on the calls of the gRPC port. */
export interface CallLimits extends MemoryLimits {
  /** The largest message that is accepted, after decompression. */
  readonly maxMessageBytes: number;
  readonly requestTimeoutMs: number;
}

/** What the calls of a port share. */
interface Context {
  readonly limits: CallLimits;
  readonly clock: Clock;
  readonly reporter: LimitReporter;
  readonly budget: MemoryBudget;
}

/** A stream that grpc-js is about to handle. */
interface NewStream {
  readonly hasOversizedHeaders: boolean;
  readonly connection: Connection;
  readonly stream: ServerHttp2Stream;
  readonly compressed: boolean;
  readonly authorization: string | undefined;
}

/** The memory of a Buffer object, which matters if a request arrives byte by byte. */
const CHUNK_OVERHEAD_BYTES = 200;
/** The highest compression ratio of deflate, and so of gzip. */
const MAX_INFLATION = 1032;
/** grpc-js keeps decompressing after a call has ended, so the memory stays charged for this long. */
const INFLATION_MS = 1000;
/** A call that has not read its first message after this long gives its place at the gate to the next call. */
const GATE_MS = 1000;
const RETRY_AFTER_MS = 1000;

/**
 * Bounds the memory and time that calls take before and after their handlers run: incomplete requests, decompression
 * and unread responses. grpc-js itself only limits the size of each message.
 */
export class CallLimiter {
  readonly #context: Context;
  /** By sequence number. */
  readonly #calls = new ChurnMap<number, LimitedCall>();
  readonly #gates = new WeakMap<Connection, Gate>();
  #newStream: NewStream | undefined;
  #sequence = 0;

  constructor(limits: CallLimits, clock: Clock, reporter: LimitReporter) {
    this.#context = { limits, clock, reporter, budget: new MemoryBudget(limits) };
  }

  /** Notes the stream of the call that {@link interceptor} sees next. */
  onStream(
    connection: Connection,
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    rawHeaders: readonly string[],
  ): void {
    correctHeaders(headers, rawHeaders);
    this.#newStream = {
      connection,
      stream,
      compressed: isCompressed(headers),
      authorization: headers.authorization,
      hasOversizedHeaders: exceedsHeaderLimit(rawHeaders),
    };
  }

  /** Applies the limits to a call. */
  readonly interceptor: ServerInterceptor = (method, call) => {
    const opened = this.#newStream;
    this.#newStream = undefined;
    // Node before 24.3 may not publish streams.
    if (opened === undefined) return new ServerInterceptingCall(call);
    const { connection, stream, compressed } = opened;
    if (opened.hasOversizedHeaders) return refuseHeaders(call, stream, this.#context.clock);
    const limited = new LimitedCall(this.#context, opened, method, call, this.#sequence++);
    this.#calls.set(limited.sequence, limited);
    connection.calls++;
    stream.on('close', () => {
      this.#calls.delete(limited.sequence);
      connection.calls--;
      limited.release();
    });
    return limited.intercept(compressed ? this.#gateOf(connection) : undefined);
  };

  /** Applies the request timeout. `now` is the time of {@link Clock.elapsed}. */
  sweep(now: number): void {
    for (const call of this.#calls.values()) call.check(now);
  }

  #gateOf(connection: Connection): Gate {
    const { maxConnectionBytes, maxMessageBytes } = this.#context.limits;
    let gate = this.#gates.get(connection);
    if (gate === undefined) {
      gate = new Gate(Math.max(1, Math.floor(maxConnectionBytes / maxMessageBytes / 2)));
      this.#gates.set(connection, gate);
    }
    return gate;
  }
}

/** Whether the messages of a call may be compressed. */
export function isCompressed({ 'grpc-encoding': encoding = 'identity' }: IncomingHttpHeaders): boolean {
  return encoding !== 'identity';
}

/** Measures one call. */
class LimitedCall implements BudgetedCall {
  readonly connection: Connection;
  readonly authorization: string | undefined;
  readonly sequence: number;
  bytes = 0;
  readonly #context: Context;
  readonly #stream: ServerHttp2Stream;
  readonly #compressed: boolean;
  readonly #method: ServerMethodDefinition<unknown, unknown>;
  readonly #call: ServerInterceptingCallInterface;
  readonly #openedAt: number;
  #gate: Gate | undefined;
  /** When the call passed its gate. */
  #admittedAt = Infinity;
  /** Request bytes that grpc-js or the handler holds. */
  #requestBytes = 0;
  /** Whether grpc-js may be decompressing a message. */
  #inflating = false;
  #hasMessage = false;
  #released = false;
  /** The size of the unsent response at the last check, and since when it is unchanged. */
  #unsentBytes = 0;
  #stalledSince = 0;

  constructor(
    context: Context,
    { connection, stream, compressed, authorization }: NewStream,
    method: ServerMethodDefinition<unknown, unknown>,
    call: ServerInterceptingCallInterface,
    sequence: number,
  ) {
    this.connection = connection;
    this.authorization = authorization;
    this.sequence = sequence;
    this.#context = context;
    this.#stream = stream;
    this.#compressed = compressed;
    this.#method = method;
    this.#call = call;
    this.#openedAt = context.clock.elapsed();
  }

  get isEstablished(): boolean {
    return this.#stream.headersSent;
  }

  get isRefusable(): boolean {
    if (this.#released || this.#inflating) return false;
    return this.#method.requestStream || !this.#stream.readableEnded || this.isEstablished;
  }

  /** @param gate delays reading the first message. */
  intercept(gate: Gate | undefined): ServerInterceptingCall {
    this.#gate = gate;
    // Before the listener of grpc-js, so that it drops the chunk if the call is refused.
    this.#stream.prependListener('data', (chunk: Buffer) => this.#onData(chunk));
    if (this.#method.requestStream) this.#stream.on('resume', () => this.#onConsumed());
    const responder: Responder = {
      start: (start) =>
        start({
          onReceiveMetadata: (metadata, next) => {
            this.#measure();
            if (!this.#released) next(metadata);
          },
          onReceiveMessage: (message: Buffer, next) => {
            this.#onMessage(message);
            if (!this.#released) next(message);
          },
          onReceiveHalfClose: (next) => {
            // Node also ends the request when the stream is reset, which is a cancellation.
            if (!this.#released && !this.#stream.closed && !this.#stream.destroyed) next();
          },
          onCancel: () => this.release(),
        }),
      sendMessage: (message, next) => {
        next(message);
        // The request has been executed. Its size must not get the response refused.
        if (!this.#method.requestStream) this.#requestBytes = 0;
        this.#measure();
      },
    };
    if (!gate) return new ServerInterceptingCall(this.#call, responder);
    return new GatedCall(this.#call, responder, (read) => {
      if (this.#released) return;
      gate.enter(this, () => {
        this.#admittedAt = this.#context.clock.elapsed();
        read();
      });
    });
  }

  check(now: number): void {
    const { requestTimeoutMs } = this.#context.limits;
    const { requestStream, responseStream } = this.#method;
    const { writableLength, readableEnded } = this.#stream;
    if (writableLength === 0 || writableLength !== this.#unsentBytes) this.#stalledSince = now;
    this.#unsentBytes = writableLength;
    if (now - this.#admittedAt > GATE_MS) this.#leaveGate();
    const hasRequest = requestStream ? this.#hasMessage : readableEnded;
    if (!hasRequest && now - this.#openedAt > requestTimeoutMs) {
      this.refuse('grpc.requestTimeoutMs', 'the request did not arrive in time');
    } else if (!responseStream && now - this.#stalledSince > requestTimeoutMs) {
      this.refuse('grpc.requestTimeoutMs', 'the response was not read in time');
    } else this.#measure();
  }

  refuse(key: string, reason: string): void {
    if (this.#released) return;
    this.release();
    this.#context.reporter.report(key, this.connection.address, `refused a call: ${reason}`);
    // A status would queue behind unread messages. Clients report this reset as RESOURCE_EXHAUSTED too.
    if (this.isEstablished) this.#stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    else this.#call.sendStatus(statusOf(limitReached(key, reason, RETRY_AFTER_MS)));
  }

  /** Returns the call's memory to the budget, and its place to the gate. */
  release(): void {
    if (this.#released) return;
    this.#released = true;
    const free = (): void => {
      this.#context.budget.charge(this, 0);
      this.#gate?.leave(this);
    };
    if (this.#inflating) this.#context.clock.after(INFLATION_MS, free);
    else free();
  }

  #onData(chunk: Buffer): void {
    // grpc-js pauses the stream while it holds a complete message.
    this.#inflating = false;
    this.#requestBytes += chunk.length + CHUNK_OVERHEAD_BYTES;
    this.#measure();
    this.#inflating = this.#mayInflate;
  }

  #onMessage(message: Buffer): void {
    this.#hasMessage = true;
    if (!this.#compressed) return;
    this.#inflating = false;
    this.#requestBytes = message.length + (this.#method.requestStream ? this.#requestBytes : 0);
    this.#measure();
    this.#leaveGate();
  }

  #leaveGate(): void {
    this.#gate?.leave(this);
    this.#gate = undefined;
  }

  /**
   * Whether the call is charged for the size to which its request could inflate. An established stream is
   * authenticated, and is charged for each message after decompression instead.
   */
  get #mayInflate(): boolean {
    return this.#compressed && (this.#method.requestStream ? !this.isEstablished : !this.#hasMessage);
  }

  /** grpc-js resumes a streaming request when the handler has received all complete messages. */
  #onConsumed(): void {
    this.#requestBytes = 0;
    this.#measure();
  }

  #measure(): void {
    if (this.#released) return;
    const { budget, limits } = this.#context;
    const { readableLength, writableLength } = this.#stream;
    const inflated = this.#mayInflate
      ? Math.min(this.#requestBytes * MAX_INFLATION, limits.maxMessageBytes)
      : 0;
    budget.charge(this, CALL_BYTES + this.#requestBytes + inflated + readableLength + writableLength);
  }
}

/** A call whose first read waits at a {@link Gate}. So a call takes no place there while it is being authenticated. */
class GatedCall extends ServerInterceptingCall {
  #enter: ((read: () => void) => void) | undefined;

  constructor(
    call: ServerInterceptingCallInterface,
    responder: Responder,
    enter: (read: () => void) => void,
  ) {
    super(call, responder);
    this.#enter = enter;
  }

  override startRead(): void {
    const enter = this.#enter;
    this.#enter = undefined;
    if (enter) enter(() => super.startRead());
    else super.startRead();
  }
}

/**
 * Lets a few compressed calls of a connection read their first message at a time. Each is charged for the size to which
 * it could inflate, so a burst of small ones would otherwise exhaust the budget.
 */
class Gate {
  readonly #capacity: number;
  readonly #reading = new Set<LimitedCall>();
  readonly #waiting = new Map<LimitedCall, () => void>();

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  enter(call: LimitedCall, read: () => void): void {
    this.#waiting.set(call, read);
    this.#admit();
  }

  leave(call: LimitedCall): void {
    this.#waiting.delete(call);
    if (this.#reading.delete(call)) this.#admit();
  }

  #admit(): void {
    for (const [call, read] of this.#waiting) {
      if (this.#reading.size >= this.#capacity) return;
      this.#waiting.delete(call);
      this.#reading.add(call);
      read();
    }
  }
}
