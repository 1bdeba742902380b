import { poolOf } from '../../core/placement/pools.ts';
import type { Done } from '../../std/done.ts';
import { readShardMessage, writeShardMessage } from '../../wire/peer/shard-rpc.ts';
import type { CallContext } from './call-context.ts';
import type { ShardResponse, ShardRpcHandler } from './local-call.ts';
import { LocalCall } from './local-call.ts';
import type { RpcMethod } from './method.ts';
import { NO_BYTES, respondOnError } from './responses.ts';
import { ScatterGather } from './scatter-gather.ts';
import { poolsWithoutBrokers } from './unavailable.ts';

/** An RPC that is routed to the owners of shards. */
export interface ShardRpc<Request, Response> {
  /** Calls the broker that serves the shard. `done` is called once, possibly synchronously. */
  call(shard: number, request: Request, done: Done<Response>): void;
  /**
   * Scatter-gather: calls brokers until each shard is covered by exactly one response, or a response is `enough`. Fails
   * with `unavailable` if a shard is unreachable, instead of omitting it.
   */
  callAll(request: Request, done: Done<readonly Response[]>, enough?: (response: Response) => boolean): void;
  /** Like {@link callAll}, but omits and reports pools without brokers. For results that are useful when partial. */
  callAvailable(request: Request, done: Done<PartialResponses<Response>>): void;
}

/** The responses of all pools that have brokers. */
export interface PartialResponses<Response> {
  readonly responses: readonly Response[];
  readonly missingPools: string[];
}

/** See `Router.defineShardRpc`. */
export function shardRpcOf<Request, Response>(
  context: CallContext,
  method: RpcMethod<Request, Response>,
  idempotent: boolean,
  handler: ShardRpcHandler<Request, Response>,
): ShardRpc<Request, Response> {
  const { peers, shards, cluster } = context;
  const local = (request: Request, shardIds: readonly number[], done: Done<ShardResponse<Response>>): void =>
    new LocalCall(context, idempotent).run(request, shardIds, handler, done);
  peers?.handle(method.name, (bytes, respond) => {
    respondOnError(respond, () => {
      const { shards: shardIds, body } = readShardMessage(bytes);
      local(method.request.read(body), shardIds, (error, result) => {
        if (error) return respond(error, NO_BYTES);
        const { covered, response } = result;
        const written = response === undefined ? NO_BYTES : method.response.write(response);
        respond(undefined, writeShardMessage(covered, written));
      });
    });
  });
  const scatter = (
    shardIds: Iterable<number>,
    request: Request,
    done: Done<readonly Response[]>,
    enough: (response: Response) => boolean = () => false,
  ): void => new ScatterGather({ context, method, idempotent, local, request, done, enough }).begin(shardIds);
  return {
    call: (shard, request, done) =>
      scatter([shard], request, (error, responses) => {
        if (error) return done(error, undefined);
        // One shard has exactly one response.
        for (const response of responses) done(undefined, response);
      }),
    callAll: (request, done, enough) =>
      scatter(Array.from({ length: shards.count }).keys(), request, done, enough),
    callAvailable: (request, done) => {
      const attempt = (): void => {
        const missing = poolsWithoutBrokers(cluster);
        const shardIds = Array.from({ length: shards.count }, (_, shard) => shard);
        const served = shardIds.filter((shard) => poolOf(missing, shard) === undefined);
        scatter(served, request, (error, responses) => {
          if (!error) done(undefined, { responses, missingPools: missing.map(({ name }) => name) });
          // A pool may have lost its last broker meanwhile.
          else if (poolsWithoutBrokers(cluster).length > missing.length) attempt();
          else done(error, undefined);
        });
      };
      attempt();
    },
  };
}
