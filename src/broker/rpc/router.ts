import type { Cluster } from '../../cluster/cluster.ts';
import type { Peers } from '../../cluster/peers.ts';
import { poolOf } from '../../core/placement/pools.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { readShardQuestion, writeShardQuestion } from '../../wire/peer/shard-rpc.ts';
import type { Done } from '../../std/done.ts';
import type { RpcMethod } from './method.ts';
import { poolsWithoutBrokers, unserved } from './unavailable.ts';

/** The polling interval of pending RPCs, in milliseconds. */
const TICK_MS = 50;
/** How long an RPC waits for shards that have no owner, in milliseconds. */
const PATIENCE_MS = 3000;
/** How long a live broker may take to respond, in milliseconds. */
const SILENCE_MS = 10_000;

const NO_BYTES = new Uint8Array(0);

/** Options of {@link Router}. */
export interface RouterOptions {
  readonly cluster: Cluster;
  /** `undefined` if there are no other brokers. */
  readonly peers: Peers | undefined;
  readonly clock: Clock;
  readonly shards: {
    readonly count: number;
    /** The local owner of the shard. A new owner is a new object. */
    owner(shard: number): object | undefined;
  };
}

/** Handles an RPC for shards that this broker serves. `done` is called once. */
export type ShardRpcHandler<Request, Response> = (
  request: Request,
  shards: readonly number[],
  done: Done<Response>,
) => void;

/** An RPC that is routed to the owners of shards. */
export interface ShardRpc<Request, Response> {
  /** Calls the broker that serves the shard. `done` is called once, possibly synchronously. */
  ofShard(shard: number, request: Request, done: Done<Response>): void;
  /**
   * Scatter-gather: calls brokers until each shard is covered by exactly one response, or a response is `enough`. Fails
   * with `unavailable` if a shard is unreachable, instead of omitting it.
   */
  ofAll(request: Request, done: Done<readonly Response[]>, enough?: (response: Response) => boolean): void;
  /** Like {@link callAll}, but omits and reports pools without brokers. For results that are useful when partial. */
  ofServed(request: Request, done: Done<Served<Response>>): void;
}

/** The responses of all pools that have brokers. */
export interface Served<Response> {
  readonly answers: readonly Response[];
  readonly missingPools: string[];
}

/** The response of one broker, or its error. */
export interface BrokerResponse<Response> {
  readonly broker: string;
  readonly response: Response | undefined;
  readonly error: HubError | undefined;
}

/** An RPC that is addressed to brokers. */
export interface BrokerRpc<Request, Response> {
  /** Calls every live broker, including this one. Brokers that die meanwhile are omitted from the responses. */
  ofEach(
    request: Request,
    timeoutMs: number,
    done: (answers: readonly BrokerResponse<Response>[]) => void,
  ): void;
  /** Calls one broker, which may be this one. */
  of(broker: string, request: Request, timeoutMs: number, done: Done<Response>): void;
}

/** A pending operation that is polled until it ends. */
interface Waiting {
  tick(now: number): void;
}

/** The shards that a broker has covered, and its response if there are any. */
interface Answered<Response> {
  readonly covered: readonly number[];
  readonly response: Response | undefined;
}

/**
 * Routes RPCs to the brokers that can serve them, so that clients can call any broker. Local calls are not serialized.
 */
export class Router {
  readonly options: RouterOptions;
  private readonly waiting = new Set<Waiting>();
  private timer: Timer | undefined;

  constructor(options: RouterOptions) {
    this.options = options;
  }

  /**
   * Defines an RPC for shard owners, and its local handler. If it is unclear whether a call was executed, an
   * `idempotent` one is retried, and any other one fails.
   */
  defineShardRpc<Request, Response>(
    question: RpcMethod<Request, Response>,
    idempotent: boolean,
    answerer: ShardRpcHandler<Request, Response>,
  ): ShardRpc<Request, Response> {
    const { peers, shards, cluster } = this.options;
    const here = (request: Request, some: readonly number[], done: Done<Answered<Response>>): void =>
      new Answering(this, idempotent).run(request, some, answerer, done);
    peers?.answer(question.name, (bytes, answer) => {
      answering(answer, () => {
        const { shards: some, body } = readShardQuestion(bytes);
        here(question.request.read(body), some, (error, answered) => {
          if (error) return answer(error, NO_BYTES);
          const { covered, response } = answered;
          const written = response === undefined ? NO_BYTES : question.response.write(response);
          answer(undefined, writeShardQuestion(covered, written));
        });
      });
    });
    const ask = (
      some: Iterable<number>,
      request: Request,
      done: Done<readonly Response[]>,
      enough: (response: Response) => boolean = () => false,
    ): void =>
      new ScatterGather({ router: this, question, idempotent, here, request, done, enough }).begin(some);
    return {
      ofShard: (shard, request, done) =>
        ask([shard], request, (error, responses) => {
          if (error) return done(error, undefined);
          // One shard has exactly one response.
          for (const response of responses) done(undefined, response);
        }),
      ofAll: (request, done, enough) =>
        ask(Array.from({ length: shards.count }).keys(), request, done, enough),
      ofServed: (request, done) => {
        const look = (): void => {
          const missing = poolsWithoutBrokers(cluster);
          const some = Array.from({ length: shards.count }, (_, shard) => shard);
          const served = some.filter((shard) => poolOf(missing, shard) === undefined);
          ask(served, request, (error, answers) => {
            if (!error) done(undefined, { answers, missingPools: missing.map(({ name }) => name) });
            // A pool may have lost its last broker meanwhile.
            else if (poolsWithoutBrokers(cluster).length > missing.length) look();
            else done(error, undefined);
          });
        };
        look();
      },
    };
  }

  /** Defines an RPC that every broker handles for itself. */
  toBrokers<Request, Response>(
    question: RpcMethod<Request, Response>,
    answerer: (request: Request, done: Done<Response>) => void,
  ): BrokerRpc<Request, Response> {
    const { peers, cluster } = this.options;
    const here = (request: Request, done: Done<Response>): void => {
      try {
        answerer(request, done);
      } catch (error) {
        done(toHubError(error), undefined);
      }
    };
    peers?.answer(question.name, (bytes, answer) => {
      answering(answer, () => {
        here(question.request.read(bytes), (error, response) => {
          if (error) answer(error, NO_BYTES);
          else answer(undefined, question.response.write(response));
        });
      });
    });
    const of = (broker: string, request: Request, timeoutMs: number, done: Done<Response>): void => {
      if (broker === cluster.self) return here(request, done);
      if (!peers) return done(gone(broker), undefined);
      peers.ask(broker, question.name, question.request.write(request), timeoutMs, (error, bytes) => {
        if (error) return done(error, undefined);
        readAnswer(() => question.response.read(bytes), done);
      });
    };
    return {
      of,
      ofEach: (request, timeoutMs, done) => {
        const poll = new Broadcast(this, done);
        poll.begin(
          cluster.members().map(({ id }) => id),
          (broker, answered) => of(broker, request, timeoutMs, answered),
        );
      },
    };
  }

  /** Calls `tick` periodically until {@link unwatch}. */
  watch(waiting: Waiting): void {
    this.waiting.add(waiting);
    this.timer ??= this.options.clock.after(TICK_MS, () => this.tick());
  }

  dismiss(waiting: Waiting): void {
    this.waiting.delete(waiting);
  }

  /** Stops, without completing the pending calls. */
  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.waiting.clear();
  }

  private tick(): void {
    const { clock } = this.options;
    this.timer = undefined;
    const now = clock.now();
    for (const waiting of [...this.waiting]) waiting.tick(now);
    if (this.waiting.size > 0) this.timer ??= clock.after(TICK_MS, () => this.tick());
  }
}

/** The local execution of an RPC for some shards. Valid only if this broker serves them throughout. */
class Answering implements Waiting {
  private readonly router: Router;
  private readonly idempotent: boolean;
  private served: (readonly [shard: number, owner: object])[] = [];
  private lost = (): void => {};

  constructor(router: Router, idempotent: boolean) {
    this.router = router;
    this.idempotent = idempotent;
  }

  run<Request, Response>(
    request: Request,
    shards: readonly number[],
    answerer: ShardRpcHandler<Request, Response>,
    done: Done<Answered<Response>>,
  ): void {
    const { router, idempotent } = this;
    const { shards: here, peers } = router.options;
    const nothing = { covered: [], response: undefined };
    this.served = shards.flatMap((shard) => {
      const owner = here.owner(shard);
      return owner ? [[shard, owner] as const] : [];
    });
    if (this.served.length === 0) return done(undefined, nothing);
    const covered = this.served.map(([shard]) => shard);
    let open = true;
    const close = (): boolean => {
      const was = open;
      open = false;
      router.dismiss(this);
      return was;
    };
    this.lost = () => {
      if (!close()) return;
      if (idempotent) done(undefined, nothing);
      else done(undecided(`shard ${covered[0]} was taken over meanwhile`), undefined);
    };
    try {
      answerer(request, covered, (error, response) => {
        if (!close()) return;
        if (error) done(error, undefined);
        else if (idempotent && !this.serves()) done(undefined, nothing);
        else done(undefined, { covered, response });
      });
    } catch (error) {
      if (close()) done(toHubError(error), undefined);
    }
    if (open && peers) router.watch(this);
  }

  tick(): void {
    if (!this.serves()) this.lost();
  }

  private serves(): boolean {
    const { shards } = this.router.options;
    return this.served.every(([shard, owner]) => shards.owner(shard) === owner);
  }
}

interface RoundOptions<Request, Response> {
  readonly router: Router;
  readonly question: RpcMethod<Request, Response>;
  readonly idempotent: boolean;
  readonly here: (request: Request, shards: readonly number[], done: Done<Answered<Response>>) => void;
  readonly request: Request;
  readonly done: Done<readonly Response[]>;
  readonly enough: (response: Response) => boolean;
}

/** A call to all brokers that serve a set of shards. */
class ScatterGather<Request, Response> implements Waiting {
  private readonly options: RoundOptions<Request, Response>;
  private readonly left = new Set<number>();
  /** The calls in flight, by shard. */
  private readonly asked = new Map<number, { readonly broker: string; open: boolean }>();
  private readonly answers: Response[] = [];
  private body: Uint8Array | undefined;
  private waitingSince: number | undefined;
  private over = false;

  constructor(options: RoundOptions<Request, Response>) {
    this.options = options;
  }

  begin(shards: Iterable<number>): void {
    for (const shard of shards) this.left.add(shard);
    this.route();
    if (!this.over) this.options.router.watch(this);
  }

  tick(now: number): void {
    const { cluster } = this.options.router.options;
    for (const { broker } of new Set(this.asked.values())) {
      if (broker !== cluster.self && !cluster.isLive(broker)) this.silent(broker);
      if (this.over) return;
    }
    // Calls in flight have their own timeout.
    const idle = [...this.left].find((shard) => !this.asked.has(shard));
    // The clock may have been set back.
    if (idle !== undefined && Math.abs(now - (this.waitingSince ?? now)) >= PATIENCE_MS)
      this.end(unserved(idle, cluster));
    else this.route();
  }

  /** Calls the owners of all shards that are not covered and have no call in flight. */
  private route(): void {
    const groups = new Map<string, number[]>();
    for (const shard of this.left) {
      if (this.asked.has(shard)) continue;
      const broker = this.serverOf(shard);
      if (broker === undefined) this.noteWaiting();
      else if (groups.has(broker)) groups.get(broker)!.push(shard);
      else groups.set(broker, [shard]);
    }
    for (const [broker, shards] of groups) {
      if (!this.over) this.ask(broker, shards);
    }
  }

  private serverOf(shard: number): string | undefined {
    const { cluster, peers, shards } = this.options.router.options;
    if (shards.owner(shard)) return cluster.self;
    const claim = cluster.claim(shard);
    return peers && claim && claim.broker !== cluster.self ? claim.broker : undefined;
  }

  private ask(broker: string, shards: readonly number[]): void {
    const { router, question, here, request } = this.options;
    const { cluster, peers } = router.options;
    const asking = { broker, open: true };
    for (const shard of shards) this.asked.set(shard, asking);
    const done: Done<Answered<Response>> = (error, answered) => {
      if (!asking.open || this.over) return;
      asking.open = false;
      for (const shard of shards) this.asked.delete(shard);
      if (error) this.failed(error);
      else this.take(answered);
    };
    if (broker === cluster.self) return here(request, shards, done);
    this.body ??= question.request.write(request);
    peers!.ask(broker, question.name, writeShardQuestion(shards, this.body), SILENCE_MS, (error, bytes) => {
      if (error) return done(error, undefined);
      readAnswer(() => {
        const { shards: covered, body } = readShardQuestion(bytes);
        return { covered, response: covered.length > 0 ? question.response.read(body) : undefined };
      }, done);
    });
  }

  private take({ covered, response }: Answered<Response>): void {
    for (const shard of covered) this.left.delete(shard);
    if (covered.length > 0) this.answers.push(response!);
    if (this.left.size === 0 || (covered.length > 0 && this.options.enough(response!))) this.end(undefined);
    else if (this.asked.size < this.left.size) this.noteWaiting();
  }

  private failed(error: HubError): void {
    if (error.code === 'unavailable' && this.options.idempotent) this.noteWaiting();
    else this.end(error);
  }

  /** Abandons the calls to a broker that has died. */
  private silent(broker: string): void {
    for (const [shard, asking] of this.asked) {
      if (asking.broker !== broker) continue;
      asking.open = false;
      this.asked.delete(shard);
    }
    this.failed(undecided(`the broker ${broker} died during the call`));
  }

  private noteWaiting(): void {
    this.waitingSince ??= this.options.router.options.clock.now();
  }

  private end(error: HubError | undefined): void {
    if (this.over) return;
    this.over = true;
    this.options.router.dismiss(this);
    if (error) this.options.done(error, undefined);
    else this.options.done(undefined, this.answers);
  }
}

/** A call to all brokers. */
class Broadcast<Response> implements Waiting {
  private readonly router: Router;
  private readonly done: (answers: readonly BrokerResponse<Response>[]) => void;
  private readonly answers: BrokerResponse<Response>[] = [];
  private readonly left = new Set<string>();
  private begun = false;

  constructor(router: Router, done: (answers: readonly BrokerResponse<Response>[]) => void) {
    this.router = router;
    this.done = done;
  }

  begin(brokers: readonly string[], ask: (broker: string, done: Done<Response>) => void): void {
    for (const broker of brokers) this.left.add(broker);
    for (const broker of brokers) {
      ask(broker, (error, response) => {
        if (!this.left.delete(broker)) return;
        this.answers.push({ broker, response, error });
        this.look();
      });
    }
    this.begun = true;
    if (this.left.size > 0) this.router.watch(this);
    else this.look();
  }

  tick(): void {
    const { cluster } = this.router.options;
    for (const broker of this.left) if (!cluster.isLive(broker)) this.left.delete(broker);
    this.look();
  }

  private look(): void {
    if (!this.begun || this.left.size > 0) return;
    this.begun = false;
    this.router.dismiss(this);
    this.done(this.answers.sort((a, b) => (a.broker < b.broker ? -1 : 1)));
  }
}

function answering(answer: (error: HubError, none: Uint8Array) => void, act: () => void): void {
  try {
    act();
  } catch (error) {
    answer(toHubError(error), NO_BYTES);
  }
}

function readAnswer<T>(read: () => T, done: Done<T>): void {
  let value: T;
  try {
    value = read();
  } catch (error) {
    return done(toHubError(error), undefined);
  }
  done(undefined, value);
}

function gone(broker: string): HubError {
  return new HubError('unavailable', `there is no broker ${broker}`, { retryAfterMs: 1000 });
}

function undecided(what: string): HubError {
  return new HubError('unavailable', `${what}; check whether the operation took effect, and try again`, {
    retryAfterMs: 1000,
  });
}
