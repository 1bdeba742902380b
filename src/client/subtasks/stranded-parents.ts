import { create } from '@bufbuild/protobuf';
import type { Timer } from '../../std/clock.ts';
import type { TaskWait } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { Broker, GetTaskRequestSchema, WaitCause } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Delivery } from '../connection/delivery.ts';
import type { TaskRef } from '../tasks/task-address.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';
import type { RequestedSubtask } from './subtasks.ts';

/** Long enough for the broker to get the detachments of all workers of a closing client. */
const FIRST_CHECK_MS = 100;
const CHECK_INTERVAL_MS = 1_000;

/** A running task. */
export interface Parent {
  readonly delivery: Delivery;
  /** The sub-tasks that the handler waits for, oldest first. Empty while one of its steps works. */
  readonly awaitedSubtasks: readonly RequestedSubtask[];
}

/** The dependencies of {@link StrandedParents}. */
export interface StrandedParentsDependencies extends StreamDependencies {
  /** Whether this client has, or has had, a worker for the mailbox. */
  readonly hasServed: (mailbox: string) => boolean;
  readonly grace: { remainingMs(now: number): number };
  readonly requeue: (delivery: Delivery) => void;
}

/**
 * Requeues the parents of a closing worker that would use up the grace period: a sub-task waits for an answer, sleeps, or has
 * no worker because this client has stopped taking tasks. A supervisor may start the next process only after this one.
 */
export class StrandedParents {
  private readonly deps: StrandedParentsDependencies;
  private readonly timers = new Map<Parent, Timer>();

  constructor(deps: StrandedParentsDependencies) {
    this.deps = deps;
  }

  /** Checks each task until it has ended, or until {@link stop}. */
  watch(parents: Iterable<Parent>): void {
    for (const parent of parents) this.schedule(parent, 0);
  }

  stop(): void {
    for (const timer of this.timers.values()) timer.cancel();
    this.timers.clear();
  }

  private schedule(parent: Parent, round: number): void {
    const delayMs = round === 0 ? FIRST_CHECK_MS : CHECK_INTERVAL_MS;
    this.timers.set(
      parent,
      this.deps.clock.after(delayMs, () => void this.check(parent, round)),
    );
  }

  /** Looks up one sub-task of each mailbox. It begins with the newest, which is the least likely to have started. */
  private async check(parent: Parent, round: number): Promise<void> {
    for (const subtasks of Map.groupBy(parent.awaitedSubtasks, ({ mailbox }) => mailbox).values()) {
      const subtask = subtasks.at(-1 - (round % subtasks.length))!;
      const isStranded = await this.isStranded(subtask);
      if (!this.isWatched(parent)) return;
      if (isStranded && parent.awaitedSubtasks.includes(subtask)) return this.deps.requeue(parent.delivery);
    }
    if (this.isWatched(parent)) this.schedule(parent, round + 1);
  }

  private isWatched(parent: Parent): boolean {
    return parent.delivery.held && this.timers.has(parent);
  }

  private async isStranded(subtask: RequestedSubtask): Promise<boolean> {
    const { clock, grace, hasServed } = this.deps;
    const wait = await this.waitOf(subtask);
    const last = wait?.chain.at(-1);
    const { mailbox, cause } = last ?? { mailbox: subtask.mailbox, cause: wait?.cause };
    if (cause === WaitCause.NO_WORKER) return hasServed(mailbox);
    if (subtask.needsWorker) return false;
    if (cause !== WaitCause.SLEEP) return cause === WaitCause.INPUT;
    const sleep = last ? await this.waitOf({ mailbox, id: last.taskId }) : wait;
    return Number(sleep?.untilMs ?? 0) - clock.now() > grace.remainingMs(clock.elapsed());
  }

  private async waitOf({ mailbox, id }: TaskRef): Promise<TaskWait | undefined> {
    const { session, callMs } = this.deps;
    const query = create(GetTaskRequestSchema, { mailbox, taskId: id, explain: true });
    // A later round repeats a failed lookup.
    return (await session.call(Broker.method.getTask, query, callMs).catch(() => {}))?.wait;
  }
}
