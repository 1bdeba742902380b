import { capabilityMailbox } from '../../core/mailbox-name.ts';
import { checkQualified } from '../../core/namespace.ts';
import type { Done } from '../../std/done.ts';
import { toHubError } from '../../std/errors.ts';
import { BoundedReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { STREAMS_VERSION } from '../../wire/records/entry.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Owner } from '../owner/owner.ts';
import { waitForAllEnds } from '../owner/read-barrier.ts';
import type { Codec, RpcMethod } from '../rpc/method.ts';
import type { Router, ShardRpc } from '../rpc/router.ts';
import type { MailboxLocator } from './cancel.ts';
import type { Found } from './views.ts';
import { checkTaskId, findInPartitions, findTaskIn, isInOutbox, stillMoving } from './views.ts';
import { requireFeature } from '../feature-gate.ts';

/** What some shards know about a task. If several brokers respond, the highest value counts. */
export const Presence = { unknown: 0, ended: 1, moving: 2, here: 3 } as const;

/** The retry interval for a task that is being migrated, and how long to wait for it, in milliseconds. */
const RETRY_MS = 50;
const TIMEOUT_MS = 3000;

const CAPABILITY = capabilityMailbox('');

/** The response of the shards that were asked. `value` may be absent unless the task is `here`. */
export interface TaskResponse<Value> {
  readonly presence: number;
  readonly value?: Value | undefined;
  /** Whether either broker has had placement rules. The other one may not have received them yet. */
  readonly hasRules?: boolean;
}

/** A call, as the owner's broker sees it. */
export interface TaskCall<Argument> extends TaskName {
  readonly argument: Argument;
  readonly owners: readonly Owner[];
  /** Looks the task up in `owners`. */
  readonly find: () => Found | undefined;
}

/** Handles a call. It runs again if it responds with `unknown` before the owners have read their logs to the end. */
export type TaskHandler<Argument, Value> = (
  call: TaskCall<Argument>,
  done: Done<TaskResponse<Value>>,
) => void;

interface Request<Argument> extends TaskName {
  /** The mailbox or partition that holds the task, according to the caller's placement rules. */
  readonly partition: string;
  /** Whether the cluster is known to have had placement rules. */
  readonly hasRules: boolean;
  readonly argument: Argument;
}

/** An idempotent RPC to the owner of one task. It follows the task while placement rules move the task between shards. */
export class TaskRpc<Argument, Value> {
  private readonly router: Router;
  private readonly broker: MailboxLocator;
  private readonly rpc: ShardRpc<Request<Argument>, TaskResponse<Value>>;

  constructor(
    router: Router,
    broker: MailboxLocator,
    method: RpcMethod<Argument, Value>,
    handler: TaskHandler<Argument, Value>,
  ) {
    this.router = router;
    this.broker = broker;
    const { name, request, response } = method;
    const wrapped = { name, request: requestCodec(request), response: responseCodec(response) };
    this.rpc = router.defineShardRpc(wrapped, true, (received, shards, done) =>
      this.handle(handler, received, shards, done),
    );
  }

  /**
   * Calls the owner. The response is never `moving`. `isExpected` says that the client has seen the task: if the owner
   * has not, both brokers may lack the first placement rules.
   */
  call(task: TaskName, argument: Argument, done: Done<TaskResponse<Value>>, isExpected = false): void {
    const { broker } = this;
    const { mailbox, id } = task;
    try {
      checkQualified(mailbox, 'mailbox');
      checkTaskId(id);
      requireFeature(this.router.options.cluster.level, STREAMS_VERSION);
    } catch (error) {
      return done(toHubError(error), undefined);
    }
    const hasRules = !broker.shardMap.neverHadRules;
    const request = { mailbox, id, partition: broker.mailboxOf(mailbox, id), hasRules, argument };
    this.rpc.call(broker.shardOf(request.partition), request, (error, response) => {
      if (error) return done(error, undefined);
      const isMissing =
        isExpected && response.presence === Presence.unknown && mailbox.startsWith(CAPABILITY);
      // Even if the task has ended here, its record may be pending in another shard.
      if (response.presence === Presence.here || !(response.hasRules || isMissing))
        return done(undefined, response);
      this.search({ ...request, hasRules: true }, TIMEOUT_MS, true, done);
    });
  }

  /** Asks all shards. They respond at different times, so a task that moves in between is missed by the first search. */
  private search(
    request: Request<Argument>,
    leftMs: number,
    isFirst: boolean,
    done: Done<TaskResponse<Value>>,
  ): void {
    const onResponses: Done<readonly TaskResponse<Value>[]> = (error, responses) => {
      if (error) return done(error, undefined);
      const best = responses.reduce((a, b) => (b.presence > a.presence ? b : a));
      if (best.presence === Presence.unknown && isFirst) this.search(request, leftMs, false, done);
      else if (best.presence !== Presence.moving) done(undefined, best);
      else if (leftMs <= 0) done(stillMoving(), undefined);
      else
        this.router.options.clock.after(RETRY_MS, () => this.search(request, leftMs - RETRY_MS, true, done));
    };
    this.rpc.callAll(request, onResponses, ({ presence }) => presence === Presence.here);
  }

  private handle(
    handler: TaskHandler<Argument, Value>,
    request: Request<Argument>,
    shards: readonly number[],
    done: Done<TaskResponse<Value>>,
  ): void {
    const owners = shards.map((shard) => this.broker.shards.owner(shard)!);
    const { mailbox, id, partition, argument } = request;
    // The first rules may arrive while the handler waits.
    const hasRules = (): boolean => request.hasRules || !this.broker.shardMap.neverHadRules;
    const find = (): Found | undefined => (hasRules() ? findInPartitions : findTaskIn)(owners, partition, id);
    const call = { mailbox, id, argument, owners, find };
    const respond: Done<TaskResponse<Value>> = (error, response) => {
      if (error) return done(error, undefined);
      const isMoving =
        hasRules() && response.presence === Presence.unknown && isInOutbox(owners, partition, id);
      done(undefined, { ...(isMoving ? { presence: Presence.moving } : response), hasRules: hasRules() });
    };
    handler(call, (error, response) => {
      if (error) return done(error, undefined);
      if (response.presence !== Presence.unknown) return respond(undefined, response);
      // The task may be acknowledged, but not yet applied from the log.
      waitForAllEnds(owners, (logError) => (logError ? done(logError, undefined) : handler(call, respond)));
    });
  }
}

/** `mailbox | id | partition | u8 has rules | argument`, each text preceded by its length in 32 bits. */
function requestCodec<Argument>(codec: Codec<Argument>): Codec<Request<Argument>> {
  return {
    write({ mailbox, id, partition, hasRules, argument }) {
      const writer = new ByteWriter(256);
      for (const text of [mailbox, id, partition]) writer.longText(text);
      writer.u8(hasRules ? 1 : 0);
      writer.bytes(codec.write(argument));
      return writer.written();
    },
    read(bytes) {
      const reader = new BoundedReader('a request from another broker');
      reader.open(bytes, 0, bytes.length);
      const names = { mailbox: reader.longText(), id: reader.longText(), partition: reader.longText() };
      return { ...names, hasRules: reader.u8() === 1, argument: codec.read(bytes.subarray(reader.at)) };
    },
  };
}

/** `u8 presence | u8 has rules | u8 has a value | value`. */
function responseCodec<Value>(codec: Codec<Value>): Codec<TaskResponse<Value>> {
  return {
    write({ presence, hasRules, value }) {
      const head = Buffer.of(presence, hasRules ? 1 : 0, value === undefined ? 0 : 1);
      return value === undefined ? head : Buffer.concat([head, codec.write(value)]);
    },
    read: (bytes) => ({
      presence: bytes[0]!,
      hasRules: bytes[1] === 1,
      value: bytes[2] === 1 ? codec.read(bytes.subarray(3)) : undefined,
    }),
  };
}
