import type { Done } from '../../std/done.ts';
import type { BrokerRpc } from './broker-rpc.ts';
import { brokerRpcOf } from './broker-rpc.ts';
import type { CallContext } from './call-context.ts';
import type { ShardRpcHandler } from './local-call.ts';
import type { RpcMethod } from './method.ts';
import { PendingCalls } from './pending-calls.ts';
import type { ShardRpc } from './shard-rpc.ts';
import { shardRpcOf } from './shard-rpc.ts';

/** Options of {@link Router}. */
export type RouterOptions = Omit<CallContext, 'pending'>;

/**
 * Routes RPCs to the brokers that can serve them, so that clients can call any broker. Local calls are not serialized.
 */
export class Router {
  readonly options: RouterOptions;
  private readonly context: CallContext;

  constructor(options: RouterOptions) {
    this.options = options;
    this.context = { ...options, pending: new PendingCalls(options.clock) };
  }

  /**
   * Defines an RPC for shard owners, and its local handler. If it is unclear whether a call was executed, an
   * `idempotent` one is retried, and any other one fails.
   */
  defineShardRpc<Request, Response>(
    method: RpcMethod<Request, Response>,
    idempotent: boolean,
    handler: ShardRpcHandler<Request, Response>,
  ): ShardRpc<Request, Response> {
    return shardRpcOf(this.context, method, idempotent, handler);
  }

  /** Defines an RPC that every broker handles for itself. */
  defineBrokerRpc<Request, Response>(
    method: RpcMethod<Request, Response>,
    handler: (request: Request, done: Done<Response>) => void,
  ): BrokerRpc<Request, Response> {
    return brokerRpcOf(this.context, method, handler);
  }

  /** Stops, without completing the pending calls. */
  stop(): void {
    this.context.pending.stop();
  }
}
