import { bareName, nameOfNamespace, namespaceOf } from '../../../core/namespace.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import type { RequeueCause, SessionEnd } from '../../../core/requeue-cause.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Kind, NONE, sequenceOf } from '../../../core/shard/task-table.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Logger } from '../../../std/logger.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import { fieldsOf } from '../base/task-fields.ts';

/** A shard logs at most this often, in milliseconds. */
const LOG_EVERY_MS = 10_000;
/** The number of sessions that get a line of their own each time. The others share one line for each cause. */
const MAX_SESSIONS = 5;
const MAX_TASK_IDS = 20;
/** The number of deliveries that are remembered after a takeover. Tasks with a lost lease are among the first. */
const MAX_INHERITED = 4096;

const MESSAGES = {
  session_expired: 'tasks were requeued because the session of their worker expired',
  broker_failed:
    'tasks were requeued because the broker of their worker failed or stopped, and the worker did not reconnect in time',
  lease_lost: 'tasks were requeued because their broker failed before it had logged their leases',
} as const;

/** The tasks of one session since the last log lines. */
interface Tally extends Omit<SessionEnd, 'cause'> {
  readonly cause: keyof typeof MESSAGES;
  readonly session: string;
  /** The mailbox and the agent of the first task. */
  readonly mailbox: string;
  readonly agent: string;
  readonly taskIds: string[];
  tasks: number;
}

interface NamedTask {
  readonly id: string;
  readonly mailbox: string;
}

/** Options of {@link Requeues}. */
export interface RequeuesOptions {
  readonly state: ShardState;
  readonly leaseTable: LeaseTable;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
}

/** Counts why the delivered tasks of a shard are requeued, and logs the causes that the workers can't log. */
export class Requeues {
  readonly #options: RequeuesOptions;
  readonly #tallies = new Map<string, Tally>();
  /** This owner's first delivery of tasks that a former owner may have delivered too, by order. */
  readonly #inherited = new Map<number, NamedTask & { readonly delivery: number }>();
  /** The last record before this owner's epoch. */
  #inheritedUntil = 0;
  #loggedAt = -Infinity;

  constructor(options: RequeuesOptions) {
    this.#options = options;
  }

  /** Call when the owner begins to serve. */
  serve(): void {
    this.#inheritedUntil = this.#options.state.sequence;
  }

  /** Call after a transition that has ended a delivery. Returns false, and counts nothing, unless a task was requeued. */
  count(slot: number, cause: RequeueCause): boolean {
    const { state, leaseTable, metrics } = this.#options;
    if (state.tasks.kind[slot] !== Kind.task || leaseTable.hasEnded(slot)) return false;
    metrics.requeued.of(cause).add();
    return true;
  }

  /** Like {@link count}, for a task of a session that has ended. */
  sessionEnded(slot: number, session: string, agent: string, { cause, ...silence }: SessionEnd): void {
    if (this.count(slot, cause) && cause !== 'released')
      this.#add({ cause, session, agent, ...silence }, this.#nameOf(slot));
  }

  /** Call for each new lease. */
  delivered(slot: number, { order, delivery }: LeaseId): void {
    const inherited = this.#inherited;
    if (sequenceOf(order) > this.#inheritedUntil || inherited.size >= MAX_INHERITED) return;
    if (this.#options.state.tasks.kind[slot] === Kind.task && !inherited.has(order))
      inherited.set(order, { ...this.#nameOf(slot), delivery });
  }

  /** Call for each lease that a session settles, or reports and can't keep. Reports the lease if the log lacked it. */
  presented(session: string, lease: LeaseId): void {
    const { leaseTable, metrics } = this.#options;
    const task = lease.epoch < leaseTable.epoch ? this.#taskOfUnlogged(lease) : undefined;
    if (!task) return;
    // No lease has the number 0, so the task counts once.
    this.#inherited.set(lease.order, { ...task, delivery: 0 });
    metrics.requeued.of('lease_lost').add();
    this.#add({ cause: 'lease_lost', session, agent: '' }, task);
  }

  /** The task of a former owner's lease, if this owner has used the same delivery number, or is yet to use it. */
  #taskOfUnlogged({ order, tag, slot: hint, delivery }: LeaseId): NamedTask | undefined {
    const { state, leaseTable } = this.#options;
    const inherited = this.#inherited.get(order);
    if (inherited) return inherited.delivery === delivery ? inherited : undefined;
    const slot = state.find(order, tag, hint);
    const isLive = slot !== NONE && state.tasks.kind[slot] === Kind.task && !leaseTable.hasEnded(slot);
    return isLive && delivery > leaseTable.issued(slot) ? this.#nameOf(slot) : undefined;
  }

  /** Logs the sessions that have lost tasks, most tasks first, if the last lines are at least `everyMs` old. */
  log(everyMs = LOG_EVERY_MS): void {
    const { clock, logger } = this.#options;
    if (this.#tallies.size === 0 || clock.elapsed() - this.#loggedAt < everyMs) return;
    this.#loggedAt = clock.elapsed();
    const tallies = [...this.#tallies.values()].sort((one, other) => other.tasks - one.tasks);
    this.#tallies.clear();
    for (const tally of tallies.splice(0, MAX_SESSIONS)) {
      const namespace = nameOfNamespace(namespaceOf(tally.mailbox));
      const mailbox = withoutPartition(bareName(tally.mailbox));
      const agent = bareName(tally.agent || this.#agentOf(tally)) || undefined;
      logger.warn({ namespace, ...tally, mailbox, agent }, MESSAGES[tally.cause]);
    }
    for (const [cause, others] of Map.groupBy(tallies, (tally) => tally.cause)) {
      const tasks = others.reduce((sum, tally) => sum + tally.tasks, 0);
      logger.warn({ cause, otherSessions: others.length, tasks }, MESSAGES[cause]);
    }
  }

  #add(first: Omit<Tally, 'mailbox' | 'taskIds' | 'tasks'>, { id, mailbox }: NamedTask): void {
    const key = `${first.cause} ${first.session}`;
    let tally = this.#tallies.get(key);
    if (!tally) this.#tallies.set(key, (tally = { ...first, mailbox, tasks: 0, taskIds: [] }));
    if (tally.tasks++ < MAX_TASK_IDS) tally.taskIds.push(id);
  }

  #nameOf(slot: number): NamedTask {
    const { state } = this.#options;
    return { id: fieldsOf(state, slot).id, mailbox: state.mailboxes.name(state.tasks.mailbox[slot]!) };
  }

  /** A session reports its leases before its attachments, so its agent is known only later. */
  #agentOf({ session, mailbox }: Tally): string {
    const { state, leaseTable } = this.#options;
    for (const consumer of leaseTable.windows.of(session))
      if (!consumer.listener && state.mailboxes.name(consumer.mailbox) === mailbox)
        return consumer.spec.agent;
    return '';
  }
}
