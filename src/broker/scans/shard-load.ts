import type { PartitionLoad } from '../../core/demand.ts';
import { parsePartition } from '../../core/placement/rules.ts';
import type { StateView } from '../../core/shard/state-view.ts';
import { Kind, NONE, State } from '../../core/shard/task-table.ts';
import type { Throttles } from '../../core/throttles.ts';
import { sharedName } from '../../core/throttles.ts';
import type { Consumer } from '../owner/queues/consumer.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import { fieldsOf } from '../owner/base/task-fields.ts';
import type { OwnerView } from '../owner/view.ts';

/** The tasks and workers of a mailbox, or of a part of it. */
export interface MailboxLoad {
  readonly queued: bigint;
  readonly running: bigint;
  readonly suspended: bigint;
  readonly schedules: bigint;
  readonly workers: number;
  readonly setAsideWorkers: number;
}

/** The load of two parts of one mailbox. A worker is attached to every part, so it counts once. */
export function mergeLoads(a: MailboxLoad, b: MailboxLoad): MailboxLoad {
  return {
    queued: a.queued + b.queued,
    running: a.running + b.running,
    suspended: a.suspended + b.suspended,
    schedules: a.schedules + b.schedules,
    workers: Math.max(a.workers, b.workers),
    setAsideWorkers: Math.max(a.setAsideWorkers, b.setAsideWorkers),
  };
}

/**
 * How loaded the mailboxes of a shard are, by mailbox id. Every count that the broker reports comes from here.
 *
 * The shard's state lacks what the log has not committed, such as all leases of short tasks. The first count scans the
 * shard for such transitions, at about a nanosecond per slot, so an instance is valid only until its caller yields.
 */
export class ShardLoad {
  readonly owner: OwnerView;
  readonly mailboxes: StateView['mailboxes'];
  #pending: Map<number, Corrections> | undefined;
  #oldestEnds: Float64Array | undefined;
  #oldestQuestions: Float64Array | undefined;

  constructor(owner: OwnerView) {
    this.owner = owner;
    this.mailboxes = owner.state.mailboxes;
  }

  /** The tasks that wait to be delivered, including delayed ones. Also the number of dead letters or results. */
  queued(id: number): number {
    const { queued, suspended, schedules } = this.mailboxes;
    return queued[id]! - suspended[id]! - schedules[id]! + (this.#corrections(id)?.queued ?? 0);
  }

  /** The schedules, which are never delivered, and so don't count as queued. */
  schedules(id: number): number {
    return this.mailboxes.schedules[id]! + (this.#corrections(id)?.schedules ?? 0);
  }

  /** The tasks that workers hold. */
  running(id: number): number {
    return this.mailboxes.leased[id]! + (this.#corrections(id)?.running ?? 0);
  }

  /** The tasks that wait for input. */
  suspended(id: number): number {
    return this.mailboxes.suspended[id]!;
  }

  /** The queued tasks that wait for a time: a delay, a back-off or a sleep. */
  delayed(id: number): number {
    if (this.#holdsEnded(id)) return 0;
    return Math.max(0, this.queued(id) - this.due(id) - (this.#corrections(id)?.inTransit ?? 0));
  }

  /** The held tasks. Each of them is also queued or running. */
  held(id: number): number {
    return this.owner.tasks.holds.count(id);
  }

  /** The queued tasks that may be delivered now. */
  ready(id: number): number {
    return this.owner.queues.ready.count(id);
  }

  /** The ready tasks, and those that wait only for their serial key or a limit per key. */
  due(id: number): number {
    return this.ready(id) + this.owner.queues.ready.blockedCount(id);
  }

  /** The due tasks, if the mailbox has neither a worker nor a consuming listener. Results don't count. */
  unserved(id: number): number {
    const due = this.due(id);
    return due > 0 && this.mailboxes.isForTasks(id) && !this.owner.queues.subscriptions.isServed(id)
      ? due
      : 0;
  }

  /**
   * The milliseconds since the oldest ready task was accepted, or since the first dead letter or kept result was stored.
   * `undefined` if there is none.
   */
  oldestMs(id: number, now: number): number | undefined {
    if (!this.#holdsEnded(id)) return ageOf(this.owner.queues.ready.oldest(id), now);
    return ageOf((this.#oldestEnds ??= oldestEnds(this.owner.state))[id]!, now);
  }

  /** The milliseconds since the oldest open question was asked; `undefined` if there is none. */
  oldestQuestionMs(id: number, now: number): number | undefined {
    return ageOf((this.#oldestQuestions ??= oldestQuestions(this.owner.state))[id]!, now);
  }

  /** The number of workers that are attached to the mailbox. */
  workers(id: number): number {
    const { subscriptions } = this.owner.queues;
    return subscriptions.hasWorkers(id) ? subscriptions.workers(id).length : 0;
  }

  /** The workers of the mailbox that get only trial tasks, because they fail tasks that other workers complete. */
  setAside(id: number): readonly Consumer[] {
    return this.owner.delivery.health.setAside(id);
  }

  /** Like {@link workers}, for sums that can't use {@link mergeLoads}: only the first partition reports the workers. */
  summableWorkers(id: number): number {
    const workers = this.workers(id);
    return workers > 0 && (parsePartition(this.mailboxes.name(id))?.number ?? 0) > 0 ? 0 : workers;
  }

  /** The counts that the API shows for a mailbox. */
  of(id: number): MailboxLoad {
    return {
      queued: BigInt(this.queued(id)),
      running: BigInt(this.running(id)),
      suspended: BigInt(this.suspended(id)),
      schedules: BigInt(this.schedules(id)),
      workers: this.workers(id),
      setAsideWorkers: this.setAside(id).length,
    };
  }

  /** What the demand of the mailbox is computed from. */
  forDemand(id: number, throttles: Throttles): PartitionLoad {
    const { ready, throttling } = this.owner.queues;
    const { state } = this.owner;
    const name = this.mailboxes.name(id);
    const { paused = false, limits = [] } = throttles.of(name) ?? {};
    const gate = throttling.existingGate(name);
    const running = this.running(id);
    const nextCost = (slot = ready.peek(id)): number => (slot === NONE ? 0 : fieldsOf(state, slot).cost);
    return {
      isPaused: paused,
      running,
      ready: gate?.isBackingOff ? 0 : Math.min(this.ready(id), gate?.isProbing ? 1 : Infinity),
      // The tasks of a key that is at its limit are not ready.
      limits: limits
        .filter(({ isPerKey }) => !isPerKey)
        .map((limit) => {
          const { max, perMs } = limit;
          const perTask = limit.countsCost ? nextCost() : 1;
          // A new owner has running tasks before it has gates.
          const used = gate?.usageOf(limit) ?? (perMs === 0 ? running * perTask : 0);
          return { shared: limit.shared === undefined ? '' : sharedName(limit), max, perMs, used, perTask };
        }),
    };
  }

  #holdsEnded(id: number): boolean {
    return this.mailboxes.isForDeadLetters(id) || this.mailboxes.isKept(id);
  }

  #corrections(id: number): Corrections | undefined {
    const { queued, leased } = this.mailboxes;
    if (queued[id]! + leased[id]! === 0) return undefined;
    return (this.#pending ??= pendingCorrections(this.owner)).get(id);
  }
}

/** The loads of several shards, each computed once. Valid only until its caller yields. */
export class ShardLoads {
  readonly #loads = new Map<OwnerView, ShardLoad>();

  of(owner: OwnerView): ShardLoad {
    const load = this.#loads.get(owner) ?? new ShardLoad(owner);
    this.#loads.set(owner, load);
    return load;
  }
}

/** The age of something that began at `since`; `undefined` if that is `Infinity`, which stands for "nothing". */
function ageOf(since: number, now: number): number | undefined {
  return since === Infinity ? undefined : Math.max(0, Math.floor(now - since));
}

/** The time of the first dead letter or kept result in each mailbox, or `Infinity`. */
function oldestEnds({ deadLetters, tasks, mailboxes }: StateView): Float64Array {
  const oldest = new Float64Array(mailboxes.end).fill(Infinity);
  deadLetters.forEach(({ at }, slot) => {
    const id = tasks.mailbox[slot]!;
    oldest[id] = Math.min(oldest[id]!, at);
  });
  return oldest;
}

/** The time of the earliest suspension in each mailbox, or `Infinity`. */
function oldestQuestions({ tasks, mailboxes }: StateView): Float64Array {
  const oldest = new Float64Array(mailboxes.end).fill(Infinity);
  const { state, mailbox, notBefore, end } = tasks;
  for (let slot = 0; slot < end; slot++) {
    if (state[slot] !== State.suspended) continue;
    const id = mailbox[slot]!;
    oldest[id] = Math.min(oldest[id]!, notBefore[slot]!);
  }
  return oldest;
}

/** What the pending transitions add to the committed counts of a mailbox. */
interface Corrections {
  queued: number;
  running: number;
  schedules: number;
  /** The queued tasks that are in no queue, because they are being requeued or migrated. */
  inTransit: number;
}

function pendingCorrections({ state: { tasks }, log: { uncommitted } }: OwnerView): Map<number, Corrections> {
  const byMailbox = new Map<number, Corrections>();
  const end = Math.min(tasks.end, uncommitted.transition.length);
  for (let slot = 0; slot < end; slot++) {
    const transition = uncommitted.transition[slot]!;
    if (transition === PendingTransition.none) continue;
    const state = tasks.state[slot];
    if (state !== State.queued && state !== State.leased) continue;
    const id = tasks.mailbox[slot]!;
    const corrections = byMailbox.get(id) ?? { queued: 0, running: 0, schedules: 0, inTransit: 0 };
    byMailbox.set(id, corrections);
    if (tasks.kind[slot] === Kind.schedule) {
      if (transition === PendingTransition.ending) corrections.schedules--;
      continue;
    }
    corrections[state === State.leased ? 'running' : 'queued']--;
    if (transition === PendingTransition.leasing) corrections.running++;
    else if (transition !== PendingTransition.ending) {
      corrections.queued++;
      corrections.inTransit++;
    }
  }
  return byMailbox;
}
