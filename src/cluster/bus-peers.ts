import { ChurnMap } from '../std/collections/churn-map.ts';
import type { Clock, Random, Timer } from '../std/clock.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import {
  bundle,
  decodePeerResponse,
  decodePeerRequest,
  encodePeerResponse,
  encodePeerRequest,
  unbundle,
} from '../wire/peer/peer-message.ts';
import type { Bus } from './bus.ts';
import type { RpcHandler, Peers } from './peers.ts';

/** The maximum size of a request or response. The rest of the 8 MiB is for the header. */
const MAX_BYTES = 8 * 1024 * 1024 - 4096;
/** The maximum size of a bundle of several messages. */
const BUNDLE_BYTES = 64 * 1024;
const EMPTY = Buffer.alloc(0);

/** Options of {@link BusPeers}. */
export interface BusPeersOptions {
  /** This broker's id. */
  readonly self: string;
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

interface PendingCall {
  readonly timer: Timer;
  readonly done: (error: HubError | undefined, response: Buffer) => void;
}

interface Outgoing {
  readonly messages: Buffer[];
  bytes: number;
}

/**
 * RPC between brokers over a {@link Bus}. The requests of one tick for the same broker share a message, and so do the
 * responses. If a message is lost, its calls time out.
 */
export class BusPeers implements Peers {
  private readonly options: BusPeersOptions;
  private readonly handlers = new Map<string, RpcHandler>();
  private readonly pending = new ChurnMap<number, PendingCall>();
  /** The messages of this tick, by subject. */
  private readonly outgoing = new ChurnMap<string, Outgoing>();
  /** Identifies this run of the process, so that responses to an earlier run are ignored. */
  private readonly start: number;
  private calls = 0;

  /** Subscribes to requests and responses. */
  constructor(options: BusPeersOptions) {
    const { self, bus, random } = options;
    this.options = options;
    this.start = random.uint32();
    const subscribe = (subject: string, onMessage: (message: Buffer) => void): void =>
      void bus.subscribe(subject, (bytes) => this.read(bytes, unbundle)?.forEach(onMessage));
    subscribe(`ask.${self}`, (message) => this.onRequest(message));
    subscribe(`answer.${self}`, (message) => this.onResponse(message));
  }

  handle(method: string, handler: RpcHandler): void {
    this.handlers.set(method, handler);
  }

  call(
    broker: string,
    method: string,
    request: Uint8Array,
    timeoutMs: number,
    done: (error: HubError | undefined, response: Buffer) => void,
  ): void {
    const { self, clock } = this.options;
    this.calls = (this.calls + 1) >>> 0;
    const { calls: call, start } = this;
    const error = this.checkSendable(broker, request);
    if (error) return clock.soon(() => done(error, EMPTY));
    const timer = clock.after(timeoutMs, () => {
      this.pending.delete(call);
      done(unavailable(`broker ${broker} did not respond within ${timeoutMs} ms; try again`), EMPTY);
    });
    this.pending.set(call, { timer, done });
    this.send(`ask.${broker}`, encodePeerRequest({ start, call }, self, method, request));
  }

  /** Fails the pending calls, whose timers would keep the process running. Call it after the bus has closed. */
  stop(): void {
    const calls = [...this.pending.values()];
    this.pending.clear();
    for (const { timer, done } of calls) {
      timer.cancel();
      done(unavailable('this broker has stopped; try again'), EMPTY);
    }
  }

  private send(subject: string, message: Buffer): void {
    const { clock } = this.options;
    const open = this.outgoing.get(subject);
    if (open && open.bytes + message.length <= BUNDLE_BYTES) {
      open.messages.push(message);
      open.bytes += message.length;
      return;
    }
    if (open) this.flush(subject);
    else clock.soon(() => this.flush(subject));
    this.outgoing.set(subject, { messages: [message], bytes: message.length });
  }

  private flush(subject: string): void {
    const { messages } = this.outgoing.get(subject)!;
    this.outgoing.delete(subject);
    this.options.bus.publish(subject, bundle(messages));
  }

  /** Returns an error if the request can't be sent. */
  private checkSendable(broker: string, request: Uint8Array): HubError | undefined {
    if (!this.options.bus.connected) {
      return unavailable(`broker ${broker} can't be reached without a connection to NATS; try again`);
    }
    return request.length > MAX_BYTES ? tooLong('request', request.length) : undefined;
  }

  private onRequest(message: Buffer): void {
    const request = this.read(message, decodePeerRequest);
    if (!request) return;
    let hasResponded = false;
    const respond = (error: HubError | undefined, response: Uint8Array): void => {
      if (hasResponded) return;
      hasResponded = true;
      const long = response.length > MAX_BYTES ? tooLong('answer', response.length) : undefined;
      this.send(`answer.${request.caller}`, encodePeerResponse(request, error ?? long, response));
    };
    const handler = this.handlers.get(request.method);
    if (!handler) {
      const message = `this broker has no handler for "${request.method}"; run the same version of AgentHub everywhere`;
      return respond(new HubError('unimplemented', message), EMPTY);
    }
    try {
      handler(request.request, respond);
    } catch (error) {
      respond(toHubError(error), EMPTY);
    }
  }

  private onResponse(message: Buffer): void {
    const reply = this.read(message, decodePeerResponse);
    const pending = reply?.start === this.start ? this.pending.get(reply.call) : undefined;
    // The response is late, or a duplicate.
    if (!reply || !pending) return;
    this.pending.delete(reply.call);
    pending.timer.cancel();
    pending.done(reply.error, reply.response);
  }

  private read<T>(message: Buffer, decode: (message: Buffer) => T): T | undefined {
    try {
      return decode(message);
    } catch (error) {
      this.options.logger.debug({ error }, 'a message of another broker could not be read');
      return undefined;
    }
  }
}

function unavailable(message: string): HubError {
  return new HubError('unavailable', message, { retryAfterMs: 200 });
}

function tooLong(what: string, bytes: number): HubError {
  return new HubError(
    'precondition',
    `the ${what} has ${bytes} bytes, more than one message can carry; request less at a time`,
  );
}
