import { isIn, namespaceOf } from '../../core/namespace.ts';
import { replyMailbox } from '../../core/mailbox-name.ts';
import type { TaskName } from '../../core/task-name.ts';
import { taskKey } from '../../core/task-name.ts';
import { State } from '../../core/shard/task-table.ts';
import type { Metrics } from '../../obs/metrics.ts';
import type { Clock } from '../../std/clock.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { ProgressUpdate } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Lease } from '../../wire/native/frames/lease.ts';
import { milliseconds } from '../../wire/codec/milliseconds.ts';
import { awaitsSubtasks, openSleep } from '../owner/base/open-wait.ts';
import { addresseeOf, fieldsOf, originOf } from '../owner/base/task-fields.ts';
import type { Owner } from '../owner/owner.ts';
import type { Progress } from '../owner/queues/consumer.ts';
import type { OwnerView } from '../owner/view.ts';
import type { RelayedProgress, ProgressRelay } from '../rpc/progress-relay.ts';
import type { SessionRegistry } from './registry.ts';

/** Number of tasks whose latest progress is cached for lookups. */
const MAX_CACHED = 10_000;
/** The size limit of that cache. */
const MAX_CACHED_BYTES = 32 * 1024 * 1024;

/** Receives the progress of the tasks that an agent has requested. */
export type ProgressListener = (progress: Progress) => void;

/** Where a task is in its shard. */
interface TaskSlot {
  readonly owner: OwnerView;
  readonly slot: number;
}

/** The latest report of a task. `run` is unset if no worker held the task, as on the event bus. */
interface Latest {
  readonly progress: Progress;
  readonly run: string | undefined;
}

/** Access to other brokers. */
export interface RemoteProgress {
  readonly relay: ProgressRelay;
  /** The broker that serves the mailbox, if any. */
  readonly brokerOf: (mailbox: string) => string | undefined;
}

/**
 * Fans progress out to the requester of a task: the session that published it or, if that is not connected, all
 * sessions of the requester. Best effort: only the latest progress of each task is cached.
 */
export class ProgressFanout {
  private readonly sessions: SessionRegistry;
  private readonly ownerOf: (mailbox: string) => Owner | undefined;
  private readonly clock: Clock;
  private readonly metrics: Metrics;
  private readonly listeners = new Map<string, Set<ProgressListener>>();
  private readonly latest = new BoundedCache<Latest>(MAX_CACHED, weightOf);
  private readonly waiters = new ChurnMap<string, Set<() => void>>();
  private remote: RemoteProgress | undefined;

  constructor(
    sessions: SessionRegistry,
    ownerOf: (mailbox: string) => Owner | undefined,
    clock: Clock,
    metrics: Metrics,
  ) {
    this.sessions = sessions;
    this.ownerOf = ownerOf;
    this.clock = clock;
    this.metrics = metrics;
  }

  /** Starts relaying progress to other brokers. */
  join(remote: RemoteProgress): void {
    this.remote = remote;
  }

  /** Publishes a worker's progress report. Throws HubError if the worker does not hold the lease. */
  report(owner: Owner, lease: Lease, session: string, update: ProgressUpdate): void {
    const slot = owner.queues.leaseTable.slotOfHeld(lease, session);
    owner.state.activity.read(slot);
    const fields = fieldsOf(owner.state, slot);
    this.publish(
      {
        taskId: fields.id,
        to: addresseeOf(owner.state, slot),
        requester: fields.requester,
        executor: owner.queues.leaseTable.executor(slot),
        percent: Math.min(update.percent, 100),
        message: update.message,
        payload: update.payload,
        contentType: update.contentType,
        updatedAtMs: milliseconds(this.clock.now()),
      },
      originOf(owner.state, slot),
      { owner, slot },
    );
  }

  /** Publishes progress. `origin` is the session that published the task, or ''. */
  publish(progress: Progress, origin: string, task?: TaskSlot): void {
    this.metrics.progress.add();
    // Copied, because the payload is a view of the frame that brought it.
    const kept = { ...progress, payload: Buffer.from(progress.payload ?? []) };
    const key = taskKey({ mailbox: progress.to ?? '', id: progress.taskId ?? '' });
    this.latest.set(key, { progress: kept, run: task && runOf(task, this.clock.now()) });
    for (const waiter of this.waiters.get(key) ?? []) waiter();
    const { requester = '' } = progress;
    if (requester === '') return;
    this.notifyListeners(progress);
    const publisher = origin === '' ? undefined : this.sessions.get(origin);
    const connected = publisher?.connected === true;
    if (connected) publisher.sendProgress(progress);
    else this.notifyRequester(requester, progress);
    const { remote } = this;
    if (!remote) return;
    const audience = connected ? 'listeners' : 'requester';
    const broker = connected ? undefined : remote.brokerOf(replyMailbox(requester));
    remote.relay.publish({ progress, origin, audience }, { everywhere: !connected && origin !== '', broker });
  }

  /** Publishes the progress of an unknown task to all listeners in the namespace. `progress.to` must be qualified. */
  publishToAll(namespace: string, progress: Progress): void {
    this.metrics.progress.add();
    this.notifyAll(namespace, progress);
    const relayed = { progress, origin: '', audience: 'all' } as const;
    this.remote?.relay.publish(relayed, { everywhere: false, broker: undefined });
  }

  /** Receives progress from another broker. */
  receive({ progress, origin, audience }: RelayedProgress): void {
    if (audience === 'all') return this.notifyAll(namespaceOf(progress.to ?? ''), progress);
    this.notifyListeners(progress);
    if (audience === 'listeners') return;
    const publisher = origin === '' ? undefined : this.sessions.get(origin);
    // The session's gateway broker receives this report too.
    if (publisher?.connected && !this.sessions.isLocal(origin)) return;
    if (publisher?.connected) publisher.sendProgress(progress);
    else this.notifyRequester(progress.requester ?? '', progress);
  }

  get listening(): boolean {
    return this.listeners.size > 0;
  }

  /**
   * Notifies all sessions of the requester, if their reply mailbox is served here. For tasks whose publisher is not
   * known to be connected.
   */
  private notifyRequester(requester: string, progress: Progress): void {
    const mailbox = replyMailbox(requester);
    const owner = this.ownerOf(mailbox);
    if (!owner) return;
    const { state } = owner;
    const { subscriptions } = owner.queues;
    const id = state.mailboxes.find(mailbox);
    for (const { sink } of [...subscriptions.workers(id), ...subscriptions.listeners(id)])
      sink.sendProgress(progress);
  }

  private notifyListeners(progress: Progress): void {
    for (const listener of this.listeners.get(progress.requester ?? '') ?? []) listener(progress);
  }

  private notifyAll(namespace: string, progress: Progress): void {
    for (const [requester, listeners] of this.listeners) {
      if (isIn(namespace, requester)) for (const listener of listeners) listener(progress);
    }
  }

  /** Subscribes to the progress of all tasks that the agent has requested. Returns a function that unsubscribes. */
  listen(requester: string, listener: ProgressListener): () => void {
    let listeners = this.listeners.get(requester);
    if (!listeners) this.listeners.set(requester, (listeners = new Set()));
    if (this.listeners.size === 1 && listeners.size === 0) this.remote?.relay.announce();
    listeners.add(listener);
    return () => {
      listeners.delete(listener);
      if (listeners.size === 0 && this.listeners.get(requester) === listeners)
        this.listeners.delete(requester);
    };
  }

  /** The latest progress of a task, if it is cached, and if the run of the handler that has reported it is the current one. */
  of(mailbox: string, taskId: string, task?: TaskSlot): Progress | undefined {
    const { progress, run } = this.latest.get(taskKey({ mailbox, id: taskId })) ?? {};
    return run === undefined || (task && run === runOf(task, this.clock.now())) ? progress : undefined;
  }

  /** The tasks whose progress is cached. */
  cachedTasks(): TaskName[] {
    return this.latest
      .values()
      .map(({ progress: { to = '', taskId = '' } }) => ({ mailbox: to, id: taskId }));
  }

  /** Removes the progress of a task from the cache. */
  forget(task: TaskName): void {
    this.latest.delete(taskKey(task));
  }

  /** Calls `waiter` after each report of a task that is served here, until the returned function is called. */
  watch(mailbox: string, taskId: string, waiter: () => void): () => void {
    const key = taskKey({ mailbox, id: taskId });
    const waiters = this.waiters.get(key) ?? new Set();
    this.waiters.set(key, waiters.add(waiter));
    return () => {
      if (waiters.delete(waiter) && waiters.size === 0) this.waiters.delete(key);
    };
  }
}

/**
 * Identifies the delivery whose handler is running or waiting, if there is one. The epoch counts too, because later reports
 * may have gone to another owner.
 */
function runOf({ owner, slot }: TaskSlot, now: number): string | undefined {
  const { state, queues, currentEpoch } = owner;
  const { tasks } = state;
  const isUnderWay =
    queues.leaseTable.isLeased(slot) ||
    tasks.state[slot] === State.suspended ||
    awaitsSubtasks(state, slot, now) ||
    openSleep(state, slot, now) !== undefined;
  if (!isUnderWay) return undefined;
  const { revision, counter } = currentEpoch;
  return [revision, counter, tasks.order[slot], tasks.tag[slot], queues.leaseTable.delivery(slot)].join();
}

function weightOf({ progress: { payload, message } }: Latest): number {
  const bytes = (payload?.length ?? 0) + (message?.length ?? 0);
  return Math.max(1, (bytes * MAX_CACHED) / MAX_CACHED_BYTES);
}
