import type { Http2Session, ServerHttp2Stream } from 'node:http2';
import { constants } from 'node:http2';
import type { Clock, Timer } from '../../std/clock.ts';
import type { Admission } from './admission.ts';
import type { LimitReporter } from './limit-reporter.ts';

/**
 * The concurrent calls of a connection until one of them is authenticated. Clients assume this number until the
 * server's settings arrive, so a lower one would refuse valid calls (https://www.rfc-editor.org/rfc/rfc9113#section-6.5.2).
 */
export const INITIAL_STREAMS = 100;
/** The turns that a connection gets without waiting, and the time after which it gets another one. */
const FREE_TURNS = 20;
const TURN_MS = 10;
/** The turns for a compressed message, which may inflate to a thousand times its size. */
const COMPRESSED_TURNS = 10;
/** A client that awaits its answers can't open more calls ahead of its turns. The last term allows for timer jitter. */
const MAX_CALLS_AHEAD = INITIAL_STREAMS + FREE_TURNS + 10;
/** The name of this limit in the log and in the metrics. It has no configuration key. */
const LIMIT = 'unauthenticated';
/**
 * The resets that any connection may cause at once, and the time after which it may cause another one. Node destroys a
 * connection at 1,000 resets plus 33 a second. The margin is for resets that cross their call's answer, which Node hides.
 */
const FREE_RESETS = 500;
const RESET_MS = 40;

/** What the budgets of a port share. */
export interface BudgetContext {
  /** The concurrent calls of a connection once its budget is lifted. */
  readonly maxConcurrentStreams: number;
  /** Whether any credentials are configured. If not, each budget is lifted from the start. */
  readonly hasCredentials: boolean;
  readonly admission: Admission;
  readonly clock: Clock;
  readonly reporter: LimitReporter;
}

/** The budget of a connection, as one of its calls sees it. */
export interface CallTurns {
  /** Reports that the call is authenticated, which lifts the budget. */
  lift(): void;
  /** Runs a step of a call that is not authenticated, at once or in its turn. Returns the timer if the step waits. */
  inTurn(step: () => void): Timer | undefined;
}

/**
 * Bounds the calls of a connection on which no call has been authenticated yet.
 *
 * Node can't pause an HTTP/2 connection, so the budget delays answers instead. A waiting call occupies one of the
 * {@link INITIAL_STREAMS}, which slows the client down without an error. A client that evades the wait, for example by
 * cancelling its calls, gets GOAWAY, and its next connections wait for {@link Admission}.
 *
 * The first authenticated call lifts the budget for good, because a proxy's connection carries the calls of many clients.
 * Only the limit on resets remains. Its GOAWAY lets running calls continue, and turns off Node's own limit, which would
 * end them.
 */
export class CallBudget {
  readonly #context: BudgetContext;
  readonly #session: Http2Session;
  readonly #address: string | undefined;
  readonly #calls = new Pace(MAX_CALLS_AHEAD, TURN_MS);
  readonly #turns = new Pace(FREE_TURNS, TURN_MS);
  readonly #abandoned = new Pace(FREE_TURNS, TURN_MS);
  readonly #resets = new Pace(FREE_RESETS, RESET_MS);
  #isLifted: boolean;
  #isClosing = false;
  #lastStreamId = 0;

  constructor(context: BudgetContext, session: Http2Session, address: string | undefined) {
    this.#context = context;
    this.#session = session;
    this.#address = address;
    this.#isLifted = !context.hasCredentials;
  }

  /** Counts a new call, also one of an unknown method. Returns `undefined` if the budget is lifted. */
  open(stream: ServerHttp2Stream, compressed: boolean): CallTurns | undefined {
    const { clock, reporter } = this.#context;
    this.#lastStreamId = stream.id!;
    if (this.#isLifted) return undefined;
    if (this.#calls.take(1, clock.elapsed()) > 0 && this.#close())
      reporter.report(LIMIT, this.#address, 'closed a connection: too many calls without valid credentials');
    stream.once('close', () => {
      if (!stream.headersSent) this.#onAbandoned();
    });
    stream.once('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'ERR_HTTP2_ERROR') this.#onBroken();
    });
    return {
      lift: () => this.#lift(),
      inTurn: (step) => this.#inTurn(compressed ? COMPRESSED_TURNS : 1, step),
    };
  }

  /** Counts a call that ends with a reset. */
  countReset(): void {
    const { clock, reporter } = this.#context;
    if (this.#resets.take(1, clock.elapsed()) > 0 && this.#close())
      reporter.report('resets', this.#address, 'sent GOAWAY to a connection: too many cancelled calls');
  }

  /**
   * Takes no further calls. The counted calls continue, and clients may retry the later ones. Returns false if the
   * connection was already closing.
   */
  #close(): boolean {
    const session = this.#session;
    if (this.#isClosing || session.closed || session.destroyed) return false;
    this.#isClosing = true;
    // Node still parses the rest of what it has read. Those calls must not reach grpc-js, and end with the GOAWAY.
    session
      .removeAllListeners('stream')
      .on('stream', (stream: ServerHttp2Stream) => stream.on('error', () => {}));
    session.goaway(constants.NGHTTP2_NO_ERROR, this.#lastStreamId);
    // Closing a session while Node parses its frames can fail an assertion in Node, which ends the process.
    this.#context.clock.soon(() => session.close());
    return true;
  }

  /** Only a burst counts, which a proxy with one call per connection can't cause. Such a proxy needs many connections. */
  #onAbandoned(): void {
    const { admission, clock } = this.#context;
    if (!this.#isLifted && this.#abandoned.take(1, clock.elapsed()) > 0) admission.slow(this.#address);
  }

  /** A frame that breaks the protocol ends the connection with its calls, before any burst is counted. */
  #onBroken(): void {
    if (!this.#isLifted) this.#context.admission.slow(this.#address);
  }

  #lift(): void {
    if (this.#isLifted) return;
    this.#isLifted = true;
    const { maxConcurrentStreams } = this.#context;
    if (maxConcurrentStreams > INITIAL_STREAMS && !this.#session.destroyed)
      this.#session.settings({ maxConcurrentStreams });
  }

  #inTurn(turns: number, step: () => void): Timer | undefined {
    const { clock, reporter } = this.#context;
    const waitMs = this.#isLifted ? 0 : this.#turns.take(turns, clock.elapsed());
    if (waitMs === 0) return void step();
    reporter.counters.limit(LIMIT);
    return clock.after(waitMs, step);
  }
}

/** A token bucket that gains a token every `intervalMs`, and may be overdrawn. */
class Pace {
  readonly #capacity: number;
  readonly #intervalMs: number;
  #fullAt = -Infinity;

  constructor(capacity: number, intervalMs: number) {
    this.#capacity = capacity;
    this.#intervalMs = intervalMs;
  }

  /** Takes tokens, and returns the milliseconds until the bucket would have had them. */
  take(tokens: number, now: number): number {
    this.#fullAt = Math.max(this.#fullAt, now) + tokens * this.#intervalMs;
    return Math.max(0, this.#fullAt - now - this.#capacity * this.#intervalMs);
  }
}
