import { EventEmitter } from 'node:events';
import type { PeerCertificate } from 'node:tls';
import { TLSSocket } from 'node:tls';
import type { MethodDefinition, StatusObject } from '@grpc/grpc-js';
import type { Clock, Timer } from '../../std/clock.ts';
import { HubError, limitReached } from '../../std/errors.ts';
import { encodeHeaders } from '../../grpc/header-decoder.ts';
import { MessageReader } from '../../grpc/message-reader.ts';
import { Reason } from '../../grpc/protocol.ts';
import type { Receiver, Stream } from '../../grpc/stream.ts';

/** A gRPC status: the end of every call. */
export type Status = Pick<StatusObject, 'code' | 'details'> & Partial<Pick<StatusObject, 'metadata'>>;

/** Answers a call with one response. Gets the response, or the status of the failure. */
export type Respond<Response> = (failure: Status | null, response?: Response | null) => void;

/** Handles the calls of a method. `respond` is for methods whose response is a single message. */
export type Handler<Request = never, Response = never> = (
  call: ServerCall<Request, Response>,
  respond: Respond<Response>,
) => void;

/** A method and its handler. */
export interface Method {
  readonly definition: MethodDefinition<unknown, unknown>;
  readonly handler: Handler<unknown, unknown>;
}

/** The headers of a call, as far as programs set them. */
export class CallMetadata {
  readonly #fields: readonly string[];

  /** @param fields names and values in turn. */
  constructor(fields: readonly string[]) {
    this.#fields = fields;
  }

  /** All values of that name, which must be in lower case. */
  get(name: string): readonly string[] {
    const values: string[] = [];
    for (let at = 0; at < this.#fields.length; at += 2) {
      if (this.#fields[at] === name) values.push(this.#fields[at + 1]!);
    }
    return values;
  }
}

/** What a call depends on, apart from its stream. */
export interface CallParts {
  readonly clock: Clock;
  readonly maxMessageBytes: number;
  readonly requestTimeoutMs: number;
  /** The status for what a handler or a decoder has thrown. */
  readonly statusOf: (error: unknown) => Status;
  /** The call has met a limit of the configuration, which ends it. */
  readonly limited: (stream: Stream, key: string, what: string) => void;
}

interface Events<Request> {
  /** A message of a streaming request. */
  data: [Request];
  /** There are no more. */
  end: [];
  /** The client no longer wants an answer, or is gone. */
  cancelled: [];
  /** The call is over, for whatever reason. */
  close: [];
}

const START = [
  [':status', '200'],
  ['content-type', 'application/grpc+proto'],
] as const;
const STARTED = encodeHeaders(START);
const SUCCEEDED = encodeHeaders([['grpc-status', '0']]);
/** The statuses that any stranger can get: UNAUTHENTICATED, UNIMPLEMENTED. */
const TO_STRANGERS = new Set([16, 12]);
/** The longest text of a status. Together with all else it must fit into a frame, in which a character may take nine. */
const MAX_DETAILS = 1024;
/** Parts of an unread request are joined until they have so many bytes, as thousands of tiny ones would cost much more. */
const PART_BYTES = 1024;
/** When to try again if there was no room for a call, in milliseconds. */
const RETRY_MS = 1000;
const UNIT_MS: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};
/** Some programs mean "never" by a deadline that is years away. */
const FAR_MS = 2 ** 31;

/**
 * A gRPC call as its handler sees it (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md).
 *
 * A streaming request comes as events, which {@link pause} holds back, and with them the client. All other requests are
 * complete when the handler gets the call.
 */
export class ServerCall<Request = unknown, Response = unknown>
  extends EventEmitter<Events<Request>>
  implements Receiver
{
  readonly metadata: CallMetadata;
  /** The request, unless it is a stream. */
  request!: Request;
  /** Whether the client no longer wants an answer. */
  cancelled = false;
  readonly #stream: Stream;
  readonly #method: Method;
  readonly #parts: CallParts;
  readonly #reader: MessageReader;
  readonly #deadline: Timer | undefined;
  readonly #begunAt: number;
  /** Parts of a request that is not read now. */
  #unread: Buffer[] = [];
  #paused = false;
  #isReading = false;
  #messages = 0;
  #hasEnded = false;
  #started = false;
  #writing = 0;
  #isHandled = false;
  #isOver = false;
  #status = 0;
  /** The memory that the request takes, in bytes. */
  #held = 0;
  /** The size of the unread response at the last check, and since when it is the same. */
  #waitingBytes = 0;
  #stuckSince = 0;

  constructor(stream: Stream, metadata: CallMetadata, method: Method, parts: CallParts) {
    super();
    this.#stream = stream;
    this.#method = method;
    this.#parts = parts;
    this.metadata = metadata;
    this.#reader = new MessageReader(parts.maxMessageBytes);
    this.#begunAt = this.#stuckSince = parts.clock.elapsed();
    const [timeout] = this.metadata.get('grpc-timeout');
    const ms = timeout === undefined ? FAR_MS : millisecondsOf(timeout);
    if (ms < FAR_MS) {
      const late = { code: 4, details: 'the deadline has passed' };
      this.#deadline = parts.clock.after(ms, () => {
        this.fail(late);
        this.#cancel();
      });
    }
  }

  /** The number of messages that the system has not taken yet. */
  get writableLength(): number {
    return this.#writing;
  }

  /** The address of the client. */
  getPeer(): string {
    const { remoteAddress = 'unknown', remotePort } = this.#stream.connection.socket;
    return remotePort === undefined ? remoteAddress : `${remoteAddress}:${remotePort}`;
  }

  /** The method: `/package.Service/Method`. */
  getPath(): string {
    return this.#method.definition.path;
  }

  /** The client's certificate, if it has shown one that was verified. */
  getAuthContext(): { readonly sslPeerCertificate?: PeerCertificate } {
    const { socket } = this.#stream.connection;
    if (!(socket instanceof TLSSocket) || !socket.authorized) return {};
    const certificate = socket.getPeerCertificate();
    return certificate.raw === undefined ? {} : { sslPeerCertificate: certificate };
  }

  opened(): void {
    if (this.#method.definition.requestStream) this.#handle();
  }

  /** Tells the client that the call was accepted, before there is anything to answer. */
  start(): void {
    if (this.#started || this.#isOver) return;
    this.#started = true;
    this.#stream.headers(STARTED);
  }

  /**
   * Sends a message. Returns false if others should wait until it is taken. The caller may reuse its bytes.
   *
   * @param taken called when the system has taken the message, unless the call ends before.
   */
  write(message: Response, taken?: () => void): boolean {
    if (this.#isOver) return false;
    this.start();
    const { responseSerialize, responseStream } = this.#method.definition;
    const bytes = responseSerialize(message);
    if (responseStream) {
      this.#writing++;
      this.#stream.message(bytes, () => {
        this.#writing--;
        taken?.();
      });
    } else this.#stream.message(bytes);
    return this.#stream.waitingBytes === 0;
  }

  /** Ends the call successfully, after everything that was written. */
  end(): void {
    if (this.#isOver) return;
    this.start();
    this.#finish(0, SUCCEEDED);
  }

  /** Ends the call with that status, after everything that was written. */
  fail({ code, details, metadata }: Status): void {
    if (this.#isOver) return;
    const more = Object.entries(metadata?.toHttp2Headers() ?? {}) as [string, string][];
    const text = encodeURI(details.slice(0, MAX_DETAILS).toWellFormed());
    const status = [['grpc-status', String(code)], ['grpc-message', text], ...more] as const;
    this.#finish(code, encodeHeaders(this.#started ? status : [...START, ...status]));
  }

  /** Holds back the events of the request. */
  pause(): void {
    this.#paused = true;
  }

  /** Lets them go on. */
  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    // Whoever reads now goes on by itself.
    if (this.#isReading) return;
    while (!this.#paused && this.#unread.length > 0) {
      const part = this.#unread.shift()!;
      this.#hold(-part.length);
      const at = this.#read(part, 0, part.length);
      if (at === part.length) continue;
      this.#unread.unshift(part.subarray(at));
      this.#hold(part.length - at);
    }
    this.#endRequest();
  }

  data(bytes: Buffer, start: number, end: number): void {
    const at = this.#read(bytes, start, end);
    if (at === end) return;
    const part = bytes.subarray(at, end);
    const last = this.#unread.at(-1);
    if (last && last.length < PART_BYTES) this.#unread.splice(-1, 1, Buffer.concat([last, part]));
    else this.#unread.push(Buffer.from(part));
    this.#hold(part.length);
  }

  ended(): void {
    this.#hasEnded = true;
    this.#endRequest();
  }

  closed(complete: boolean): boolean {
    this.#hold(-this.#held);
    this.#unread = [];
    this.#over();
    if (!complete) this.#cancel();
    return complete && this.#isHandled && !TO_STRANGERS.has(this.#status);
  }

  check(now: number): void {
    const { requestTimeoutMs, limited } = this.#parts;
    const { waitingBytes } = this.#stream;
    if (waitingBytes === 0 || waitingBytes !== this.#waitingBytes) this.#stuckSince = now;
    this.#waitingBytes = waitingBytes;
    const key = 'grpc.requestTimeoutMs';
    // What its handler waits for: a whole request, or the first message of a stream.
    const isAsked = this.#method.definition.requestStream ? this.#messages > 0 : this.#hasEnded;
    if (!isAsked && now - this.#begunAt > requestTimeoutMs) {
      this.#refuse(key, 'the request did not arrive in time');
    } else if (!this.#method.definition.responseStream && now - this.#stuckSince > requestTimeoutMs) {
      limited(this.#stream, key, 'a call was ended: its answer was not taken');
      this.#stream.reset(Reason.cancel);
    }
  }

  /** Ends the call because of a limit of the configuration. */
  #refuse(key: string, why: string): void {
    this.#parts.limited(this.#stream, key, `a call was refused: ${why}`);
    this.#failWith(limitReached(key, why, RETRY_MS));
    this.#cancel();
  }

  /** Handles the messages in `bytes[start, end)`. Returns where it had to pause, or `end`. */
  #read(bytes: Buffer, start: number, end: number): number {
    let at = start;
    this.#isReading = true;
    try {
      while (at < end && !this.#paused && !this.#isOver) {
        const held = this.#reader.heldBytes;
        at = this.#reader.next(bytes, at, end);
        if (this.#reader.heldBytes !== held) this.#hold(this.#reader.heldBytes - held);
        const message = this.#reader.take();
        if (message) this.#receive(message);
      }
    } catch (error) {
      this.#failWith(error);
    }
    this.#isReading = false;
    if (this.#isOver) at = end;
    this.#stream.taken(at - start);
    return at;
  }

  #receive(message: Buffer): void {
    const { requestStream, requestDeserialize } = this.#method.definition;
    const request = requestDeserialize(message) as Request;
    this.#messages++;
    if (requestStream) this.emit('data', request);
    else if (this.#messages === 1) {
      this.request = request;
      this.#hold(message.length);
    } else throw new HubError('invalid', 'the call takes one message, and got more');
  }

  #endRequest(): void {
    if (!this.#hasEnded || this.#paused || this.#isOver) return;
    const { requestStream } = this.#method.definition;
    try {
      if (this.#reader.isWithin || (!requestStream && this.#messages === 0)) {
        throw new HubError('invalid', 'the request ends before its message is complete');
      }
      if (requestStream) this.emit('end');
      else this.#handle();
    } catch (error) {
      this.#failWith(error);
    }
  }

  #handle(): void {
    this.#isHandled = true;
    try {
      this.#method.handler(this, (failure, response) => this.#respond(failure, response));
    } catch (error) {
      this.#failWith(error);
    }
  }

  #respond(failure: Status | null, response?: unknown): void {
    if (failure) return this.fail(failure);
    try {
      this.write(response as Response);
      this.end();
    } catch (error) {
      this.#failWith(error);
    }
  }

  #failWith(error: unknown): void {
    this.fail(this.#parts.statusOf(error));
  }

  #finish(code: number, trailers: Buffer): void {
    this.#status = code;
    this.#over();
    this.#stream.end(trailers);
  }

  #over(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#deadline?.cancel();
    this.emit('close');
  }

  #cancel(): void {
    if (this.cancelled) return;
    this.cancelled = true;
    this.emit('cancelled');
  }

  #hold(bytes: number): void {
    this.#held += bytes;
    this.#stream.connection.hold(bytes);
  }
}

function millisecondsOf(timeout: string): number {
  const [, amount, unit = ''] = /^(\d{1,8})([HMSmun])$/.exec(timeout) ?? [];
  return amount === undefined ? FAR_MS : Number(amount) * UNIT_MS[unit]!;
}

/** Passes new calls to the handlers of their methods. */
export class Calls {
  readonly #methods: ReadonlyMap<string, Method>;
  readonly #parts: CallParts;

  /** @param methods by path: `/package.Service/Method`. */
  constructor(methods: ReadonlyMap<string, Method>, parts: CallParts) {
    this.#methods = methods;
    this.#parts = parts;
  }

  /** See {@link Open}. */
  open(stream: Stream, headers: readonly string[]): Receiver {
    const metadata = new CallMetadata(headers);
    const [path = ''] = metadata.get(':path');
    const [type = ''] = metadata.get('content-type');
    const [encoding = 'identity'] = metadata.get('grpc-encoding');
    if (!type.startsWith('application/grpc')) return new Refused(stream, encodeHeaders([[':status', '415']]));
    const method = this.#methods.get(path);
    if (!method) return this.#refuse(stream, `there is no method ${path}`);
    if (encoding === 'identity') return new ServerCall(stream, metadata, method, this.#parts);
    // Otherwise, a stranger could make the broker inflate his data a thousandfold.
    this.#parts.limited(stream, 'grpc-encoding', 'a call was refused: its messages are compressed');
    return this.#refuse(stream, 'compressed messages are not taken; send them with grpc-encoding: identity');
  }

  #refuse(stream: Stream, why: string): Receiver {
    const { code, details } = this.#parts.statusOf(new HubError('unimplemented', why));
    const status = [
      ['grpc-status', String(code)],
      ['grpc-message', encodeURI(details)],
    ] as const;
    return new Refused(stream, encodeHeaders([...START, ...status]));
  }
}

/** A call that no handler gets. */
class Refused implements Receiver {
  readonly #stream: Stream;
  readonly #answer: Buffer;

  constructor(stream: Stream, answer: Buffer) {
    this.#stream = stream;
    this.#answer = answer;
  }

  opened(): void {
    this.#stream.end(this.#answer);
  }

  closed(): boolean {
    return false;
  }

  data(): void {}
  ended(): void {}
  check(): void {}
}
