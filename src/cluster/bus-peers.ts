import { ChurnMap } from '../std/collections/churn-map.ts';
import type { Clock, Random, Timer } from '../std/clock.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import {
  decodePeerResponse,
  decodePeerRequest,
  encodePeerResponse,
  encodePeerRequest,
} from '../wire/peer/peer-message.ts';
import type { Bus } from './bus.ts';
import type { RpcHandler, Peers } from './peers.ts';

/** The maximum size of a request or response. The rest of the 8 MiB is for the header. */
const MAX_BYTES = 8 * 1024 * 1024 - 4096;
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

/** RPC between brokers over a {@link Bus}, with one message each way. If either is lost, the call times out. */
export class BusPeers implements Peers {
  private readonly options: BusPeersOptions;
  private readonly handlers = new Map<string, RpcHandler>();
  private readonly pending = new ChurnMap<number, PendingCall>();
  /** Identifies this run of the process, so that responses to an earlier run are ignored. */
  private readonly start: number;
  private calls = 0;

  /** Subscribes to requests and responses. */
  constructor(options: BusPeersOptions) {
    const { self, bus, random } = options;
    this.options = options;
    this.start = random.uint32();
    bus.subscribe(`ask.${self}`, (message) => this.onRequest(message));
    bus.subscribe(`answer.${self}`, (message) => this.onResponse(message));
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
    const { self, bus, clock } = this.options;
    this.calls = (this.calls + 1) >>> 0;
    const { calls: call, start } = this;
    const error = this.checkSendable(broker, request);
    if (error) return clock.soon(() => done(error, EMPTY));
    const timer = clock.after(timeoutMs, () => {
      this.pending.delete(call);
      done(unavailable(`broker ${broker} did not respond within ${timeoutMs} ms; try again`), EMPTY);
    });
    this.pending.set(call, { timer, done });
    bus.publish(`ask.${broker}`, encodePeerRequest({ start, call }, self, method, request));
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
      this.options.bus.publish(
        `answer.${request.caller}`,
        encodePeerResponse(request, error ?? long, response),
      );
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
