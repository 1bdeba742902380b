import { capabilityMailbox } from '../../core/mailbox-name.ts';
import { checkQualified } from '../../core/namespace.ts';
import { MAX_SPREAD, parsePartition } from '../../core/placement/rules.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import { toHubError } from '../../std/errors.ts';
import { waitForAllEnds } from '../owner/log/read-barrier.ts';
import type { Owner } from '../owner/owner.ts';
import type { RpcMethod } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';
import type { RecentPartitions } from '../shards/recent-partitions.ts';
import type { TaskEnvelope, TaskRequest, TaskResponse } from './task-envelope.ts';
import { binaryEnvelope, Presence } from './task-envelope.ts';
import type { Found } from './views.ts';
import { checkTaskId, findInPartitions, findTaskIn, isInOutbox, ledgerSlotOf, stillMoving } from './views.ts';

export type { TaskResponse };
export { Presence };

/** The retry interval for a task that is being migrated, and how long to wait for it, in milliseconds. */
const RETRY_MS = 50;
const TIMEOUT_MS = 3000;

const CAPABILITY = capabilityMailbox('');
const MOVING = { presence: Presence.moving, value: undefined };

/** The part of the broker that knows where mailboxes are. */
export interface MailboxLocator {
  readonly shardMap: { readonly neverHadRules: boolean };
  readonly recentPartitions: RecentPartitions;
  mailboxOf(mailbox: string, id: string): string;
  shardOf(mailbox: string): number;
}

/** A call, as the owner's broker sees it. */
export interface TaskCall<Argument> extends Omit<TaskRequest<Argument>, 'hasRules'> {
  readonly owners: readonly Owner[];
  /** Looks the task up in `owners`. The call must have a mailbox. */
  readonly find: () => Found | undefined;
}

/** Handles a call. It runs again if it responds with `unknown` before the owners have read their logs to the end. */
export type TaskHandler<Argument, Value> = (
  call: TaskCall<Argument>,
  done: Done<TaskResponse<Value>>,
) => void;

/** Options of {@link TaskRpc}. */
export interface TaskRpcOptions<Argument, Value> {
  readonly envelope?: TaskEnvelope<Argument, Value>;
  /** See `Router.defineShardRpc`. The default is true. */
  readonly idempotent?: boolean;
}

/** What the caller of a {@link TaskRpc} knows and needs. */
export interface TaskCallOptions {
  /** The client has seen the task. If its owner has not, both brokers may lack the first placement rules. */
  readonly isExpected?: boolean;
  /** If the task has ended in the first shard, no other shard is asked, although one may still have its record. */
  readonly acceptsEnded?: boolean;
  /** The task's handler makes the call, so this broker's partitions are checked before the partition of the id. */
  readonly isFromHandler?: boolean;
}

/**
 * An RPC to the owner of one task, and the only way to find that owner. It asks the shard of the task's mailbox. If
 * placement rules may have moved the task, it then asks all shards, and waits while the task is between two of them.
 */
export class TaskRpc<Argument, Value> {
  private readonly router: Router;
  private readonly broker: MailboxLocator;
  private readonly idempotent: boolean;
  private readonly rpc: ShardRpc<TaskRequest<Argument>, TaskResponse<Value>>;

  constructor(
    router: Router,
    broker: MailboxLocator,
    { name, request, response }: RpcMethod<Argument, Value>,
    handler: TaskHandler<Argument, Value>,
    { envelope = binaryEnvelope(), idempotent = true }: TaskRpcOptions<Argument, Value> = {},
  ) {
    this.router = router;
    this.broker = broker;
    this.idempotent = idempotent;
    const wrapped = { name, request: envelope.request(request), response: envelope.response(response) };
    this.rpc = router.defineShardRpc(wrapped, idempotent, (received, owners, done) =>
      this.handle(handler, received, owners, done),
    );
  }

  /** Calls the owner. The response is never `moving`. */
  call(
    task: TaskName,
    argument: Argument,
    done: Done<TaskResponse<Value>>,
    options: TaskCallOptions = {},
  ): void {
    const { isExpected = false, acceptsEnded = false, isFromHandler = false } = options;
    const { broker } = this;
    const { mailbox, id } = task;
    try {
      checkQualified(mailbox, 'mailbox');
      checkTaskId(id);
    } catch (error) {
      return done(toHubError(error), undefined);
    }
    const hasRules = !broker.shardMap.neverHadRules;
    const recent = hasRules ? broker.recentPartitions.get(task) : undefined;
    const partition = recent ?? broker.mailboxOf(mailbox, id);
    const isChosenById = recent === undefined && partition !== mailbox;
    if (isFromHandler && isChosenById && this.rememberLocal(task, partition))
      return this.call(task, argument, done, options);
    const request = { mailbox, id, partition, namespace: '', hasRules, argument };
    this.rpc.call(broker.shardOf(partition), request, (error, response) => {
      if (error) return done(error, undefined);
      const isMissing =
        isExpected && response.presence === Presence.unknown && mailbox.startsWith(CAPABILITY);
      const isFound =
        response.presence === Presence.here || (acceptsEnded && response.presence === Presence.ended);
      if (isFound || !(this.mayHaveMoved(response) || isMissing)) return done(undefined, response);
      if (this.rememberLocal(task, partition)) return this.call(task, argument, done, options);
      const remember = (found: TaskResponse<Value>): void => {
        broker.recentPartitions.set(task, found.foundIn);
        done(undefined, found);
      };
      this.search({ ...request, hasRules: true }, onValue(done, remember));
    });
  }

  /** Calls all owners, for the tasks with this id in any mailbox of the namespace. `done` gets the `wanted` parts of all values. */
  collect<Part>(
    { namespace, id }: Pick<TaskRequest<Argument>, 'namespace' | 'id'>,
    argument: Argument,
    wanted: (value: Value) => readonly Part[],
    done: Done<Part[]>,
  ): void {
    const hasRules = !this.broker.shardMap.neverHadRules;
    const request = { mailbox: '', id, partition: '', namespace, hasRules, argument };
    const ask = (leftMs: number, isFirstRound: boolean): void => {
      const onResponses = (responses: readonly TaskResponse<Value>[]): void => {
        if (responses.some(({ presence }) => presence === Presence.moving))
          return this.retryMoving(leftMs, ask, done);
        const parts = responses.flatMap(({ value }) => (value === undefined ? [] : wanted(value)));
        const mayHaveMoved = responses.some((one) => this.mayHaveMoved(one));
        if (parts.length === 0 && isFirstRound && mayHaveMoved) ask(leftMs, false);
        else done(undefined, parts);
      };
      this.rpc.callAll(request, onValue(done, onResponses));
    };
    ask(TIMEOUT_MS, true);
  }

  /**
   * Returns whether this broker has the task in another partition than the one that was asked, and remembers that partition.
   * A handler usually runs at the broker of its task, so its calls need no search.
   */
  private rememberLocal(task: TaskName, asked: string): boolean {
    const { shards } = this.router.options;
    const owners = Array.from({ length: shards.count }, (_, shard) => shards.owner(shard) ?? []).flat();
    const number = partitionNumberOf(findInPartitions(owners, asked, task.id));
    if (number === undefined || this.broker.shardMap.neverHadRules) return false;
    this.broker.recentPartitions.set(task, number);
    return this.broker.recentPartitions.get(task) !== asked;
  }

  /** Asks all shards. They respond at different times, so a task that moves in between takes a second round. */
  private search(request: TaskRequest<Argument>, done: Done<TaskResponse<Value>>): void {
    const ask = (leftMs: number, isFirstRound: boolean): void => {
      const onResponses = (responses: readonly TaskResponse<Value>[]): void => {
        const best = responses.reduce((a, b) => (b.presence > a.presence ? b : a));
        if (best.presence === Presence.unknown && isFirstRound) ask(leftMs, false);
        else if (best.presence !== Presence.moving) done(undefined, best);
        else this.retryMoving(leftMs, ask, done);
      };
      let found: TaskResponse<Value> | undefined;
      const isEnough = (response: TaskResponse<Value>): boolean => {
        if (response.presence === Presence.here) found = response;
        // A change that is still on its way to another broker could hit the next task with this id.
        return found !== undefined && this.idempotent;
      };
      this.rpc.callAll(
        request,
        (error, responses) => (error && !found ? done(error, undefined) : onResponses(responses ?? [found!])),
        isEnough,
      );
    };
    ask(TIMEOUT_MS, true);
  }

  private retryMoving(
    leftMs: number,
    ask: (leftMs: number, isFirstRound: boolean) => void,
    done: Done<never>,
  ): void {
    if (leftMs <= 0) done(stillMoving(), undefined);
    else this.router.options.clock.after(RETRY_MS, () => ask(leftMs - RETRY_MS, true));
  }

  private mayHaveMoved({ hasRules = false }: Pick<TaskResponse<Value>, 'hasRules'>): boolean {
    return hasRules || !this.broker.shardMap.neverHadRules;
  }

  private handle(
    handler: TaskHandler<Argument, Value>,
    request: TaskRequest<Argument>,
    owners: readonly Owner[],
    done: Done<TaskResponse<Value>>,
  ): void {
    const { id, partition } = request;
    // The first rules may arrive while the handler waits.
    const hasRules = (): boolean => this.mayHaveMoved(request);
    let foundIn: number | undefined;
    const find = (): Found | undefined => {
      if (!hasRules()) return findTaskIn(owners, partition, id);
      const found = findInPartitions(owners, partition, id);
      foundIn = partitionNumberOf(found);
      return found;
    };
    const call = { ...request, owners, find };
    const respond: Done<TaskResponse<Value>> = (error, response) => {
      if (error) return done(error, undefined);
      const isMoving = hasRules() && response.presence === Presence.unknown && isInOutbox(owners, request);
      const { presence, value } = isMoving ? MOVING : response;
      done(undefined, { presence, value, hasRules: hasRules(), foundIn });
    };
    handler(call, (error, response) => {
      if (error) return done(error, undefined);
      if (response.presence !== Presence.unknown) return respond(undefined, response);
      // The task may be acknowledged, but not yet applied from the log.
      waitForAllEnds(owners, (logError) => (logError ? done(logError, undefined) : handler(call, respond)));
    });
  }
}

/** The number of the partition that holds a live task, a dead letter or the ledger of survivors. */
function partitionNumberOf(found: Found | undefined): number | undefined {
  const slot = found && ledgerSlotOf(found);
  if (!found || slot === undefined) return undefined;
  const { mailboxes, tasks } = found.owner.state;
  const number = parsePartition(mailboxes.name(tasks.mailbox[slot]!))?.number;
  // A publisher may address a partition with any number.
  return number !== undefined && number < MAX_SPREAD ? number : undefined;
}
