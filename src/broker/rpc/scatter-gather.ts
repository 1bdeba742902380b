import type { Done } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { readShardMessage, writeShardMessage } from '../../wire/peer/shard-rpc.ts';
import type { CallContext } from './call-context.ts';
import type { ShardResponse } from './local-call.ts';
import type { RpcMethod } from './method.ts';
import type { PendingCall } from './pending-calls.ts';
import { decodeResponse } from './responses.ts';
import { outcomeUnknown, shardUnavailable } from './unavailable.ts';

/** How long an RPC waits for shards that have no owner, in milliseconds. */
const OWNER_TIMEOUT_MS = 3000;
/** How long a live broker may take to respond, in milliseconds. */
const RESPONSE_TIMEOUT_MS = 10_000;

interface ScatterGatherOptions<Request, Response> {
  readonly context: CallContext;
  readonly method: RpcMethod<Request, Response>;
  readonly idempotent: boolean;
  readonly local: (request: Request, shards: readonly number[], done: Done<ShardResponse<Response>>) => void;
  readonly request: Request;
  readonly done: Done<readonly Response[]>;
  readonly enough: (response: Response) => boolean;
}

/** A call to all brokers that serve a set of shards. */
export class ScatterGather<Request, Response> implements PendingCall {
  private readonly options: ScatterGatherOptions<Request, Response>;
  private readonly remaining = new Set<number>();
  /** The calls in flight, by shard. */
  private readonly inFlight = new Map<number, { readonly broker: string; open: boolean }>();
  private readonly responses: Response[] = [];
  private body: Uint8Array | undefined;
  private waitingSince: number | undefined;
  private isDone = false;

  constructor(options: ScatterGatherOptions<Request, Response>) {
    this.options = options;
  }

  begin(shards: Iterable<number>): void {
    for (const shard of shards) this.remaining.add(shard);
    this.route();
    if (!this.isDone) this.options.context.pending.watch(this);
  }

  tick(now: number): void {
    const { cluster } = this.options.context;
    for (const { broker } of this.inFlight.values()) {
      if (broker !== cluster.self && !cluster.isLive(broker)) this.brokerDied(broker);
      if (this.isDone) return;
    }
    // Calls in flight have their own timeout.
    if (this.inFlight.size === this.remaining.size) return;
    const idle = [...this.remaining].find((shard) => !this.inFlight.has(shard));
    if (idle !== undefined && now - (this.waitingSince ?? now) >= OWNER_TIMEOUT_MS)
      this.end(shardUnavailable(idle, cluster));
    else this.route();
  }

  /** Calls the owners of all shards that are not covered and have no call in flight. */
  private route(): void {
    const groups = new Map<string, number[]>();
    for (const shard of this.remaining) {
      if (this.inFlight.has(shard)) continue;
      const broker = this.serverOf(shard);
      if (broker === undefined) this.noteWaiting();
      else if (groups.has(broker)) groups.get(broker)!.push(shard);
      else groups.set(broker, [shard]);
    }
    for (const [broker, shards] of groups) {
      if (!this.isDone) this.send(broker, shards);
    }
  }

  private serverOf(shard: number): string | undefined {
    const { cluster, peers, shards } = this.options.context;
    if (shards.owner(shard)) return cluster.self;
    const claim = cluster.claim(shard);
    return peers && claim && claim.broker !== cluster.self ? claim.broker : undefined;
  }

  private send(broker: string, shards: readonly number[]): void {
    const { context, method, local, request } = this.options;
    const { cluster, peers } = context;
    const call = { broker, open: true };
    for (const shard of shards) this.inFlight.set(shard, call);
    const done: Done<ShardResponse<Response>> = (error, result) => {
      if (!call.open || this.isDone) return;
      call.open = false;
      for (const shard of shards) this.inFlight.delete(shard);
      if (error) this.failed(error);
      else this.collect(result);
    };
    if (broker === cluster.self) return local(request, shards, done);
    this.body ??= method.request.write(request);
    peers!.call(
      broker,
      method.name,
      writeShardMessage(shards, this.body),
      RESPONSE_TIMEOUT_MS,
      (error, bytes) => {
        if (error) return done(error, undefined);
        decodeResponse(() => {
          const { shards: covered, body } = readShardMessage(bytes);
          return { covered, response: covered.length > 0 ? method.response.read(body) : undefined };
        }, done);
      },
    );
  }

  private collect({ covered, response }: ShardResponse<Response>): void {
    for (const shard of covered) this.remaining.delete(shard);
    if (covered.length > 0) this.responses.push(response!);
    if (this.remaining.size === 0 || (covered.length > 0 && this.options.enough(response!)))
      this.end(undefined);
    else if (this.inFlight.size < this.remaining.size) this.noteWaiting();
  }

  private failed(error: HubError): void {
    if (error.code === 'unavailable' && this.options.idempotent) this.noteWaiting();
    else this.end(error);
  }

  /** Abandons the calls to a broker that has died. */
  private brokerDied(broker: string): void {
    for (const [shard, call] of this.inFlight) {
      if (call.broker !== broker) continue;
      call.open = false;
      this.inFlight.delete(shard);
    }
    this.failed(outcomeUnknown(`the broker ${broker} died during the call`));
  }

  private noteWaiting(): void {
    this.waitingSince ??= this.options.context.clock.elapsed();
  }

  private end(error: HubError | undefined): void {
    if (this.isDone) return;
    this.isDone = true;
    this.options.context.pending.unwatch(this);
    if (error) this.options.done(error, undefined);
    else this.options.done(undefined, this.responses);
  }
}
