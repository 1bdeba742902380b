import type { Done } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import type { CallContext } from './call-context.ts';
import type { RpcMethod } from './method.ts';
import type { PendingCall } from './pending-calls.ts';
import { decodeResponse, NO_BYTES, respondOnError } from './responses.ts';
import { noSuchBroker } from './unavailable.ts';

/** The response of one broker, or its error. */
export interface BrokerResponse<Response> {
  readonly broker: string;
  readonly response: Response | undefined;
  readonly error: HubError | undefined;
}

/** An RPC that is addressed to brokers. */
export interface BrokerRpc<Request, Response> {
  /** Calls every live broker, including this one. Brokers that die meanwhile are omitted from the responses. */
  callEach(
    request: Request,
    timeoutMs: number,
    done: (responses: readonly BrokerResponse<Response>[]) => void,
  ): void;
  /** Calls one broker, which may be this one. */
  call(broker: string, request: Request, timeoutMs: number, done: Done<Response>): void;
}

/** See `Router.defineBrokerRpc`. */
export function brokerRpcOf<Request, Response>(
  context: CallContext,
  method: RpcMethod<Request, Response>,
  handler: (request: Request, done: Done<Response>) => void,
): BrokerRpc<Request, Response> {
  const { peers, cluster } = context;
  const local = (request: Request, done: Done<Response>): void => {
    try {
      handler(request, done);
    } catch (error) {
      done(toHubError(error), undefined);
    }
  };
  peers?.handle(method.name, (bytes, respond) => {
    respondOnError(respond, () => {
      local(method.request.read(bytes), (error, response) => {
        if (error) respond(error, NO_BYTES);
        else respond(undefined, method.response.write(response));
      });
    });
  });
  const call = (broker: string, request: Request, timeoutMs: number, done: Done<Response>): void => {
    if (broker === cluster.self) return local(request, done);
    if (!peers) return done(noSuchBroker(broker), undefined);
    peers.call(broker, method.name, method.request.write(request), timeoutMs, (error, bytes) => {
      if (error) return done(error, undefined);
      decodeResponse(() => method.response.read(bytes), done);
    });
  };
  return {
    call,
    callEach: (request, timeoutMs, done) => {
      const broadcast = new Broadcast(context, done);
      broadcast.begin(
        cluster.members().map(({ id }) => id),
        (broker, onResponse) => call(broker, request, timeoutMs, onResponse),
      );
    },
  };
}

/** A call to all brokers. */
class Broadcast<Response> implements PendingCall {
  private readonly context: CallContext;
  private readonly done: (responses: readonly BrokerResponse<Response>[]) => void;
  private readonly responses: BrokerResponse<Response>[] = [];
  private readonly remaining = new Set<string>();
  private begun = false;

  constructor(context: CallContext, done: (responses: readonly BrokerResponse<Response>[]) => void) {
    this.context = context;
    this.done = done;
  }

  begin(brokers: readonly string[], send: (broker: string, done: Done<Response>) => void): void {
    for (const broker of brokers) this.remaining.add(broker);
    for (const broker of brokers) {
      send(broker, (error, response) => {
        if (!this.remaining.delete(broker)) return;
        this.responses.push({ broker, response, error });
        this.finishIfComplete();
      });
    }
    this.begun = true;
    if (this.remaining.size > 0) this.context.pending.watch(this);
    else this.finishIfComplete();
  }

  tick(): void {
    const { cluster } = this.context;
    for (const broker of this.remaining) if (!cluster.isLive(broker)) this.remaining.delete(broker);
    this.finishIfComplete();
  }

  private finishIfComplete(): void {
    if (!this.begun || this.remaining.size > 0) return;
    this.begun = false;
    this.context.pending.unwatch(this);
    this.done(this.responses.sort((a, b) => (a.broker < b.broker ? -1 : 1)));
  }
}
