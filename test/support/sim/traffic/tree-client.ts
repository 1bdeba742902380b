import { status } from '@grpc/grpc-js';
import { Outcome } from '../../../../src/core/shard/state.ts';
import type { Refusal } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { SlotChange } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Job } from './client.ts';
import type { SimSettlement } from './frames.ts';
import type { SlotChecker } from '../checkers/slot-checker.ts';
import { StreamingClient } from './streaming-client.ts';
import type { TreeTask } from './tree-task.ts';
import type { TreeTraffic } from './tree-traffic.ts';

/** How often a waiting handler looks at its sub-tasks, in milliseconds. */
const POLL_MS = 20;

/** A handler at work on a task of a tree. */
interface Handler {
  readonly lease: string;
  readonly job: Job;
  readonly task: TreeTask;
  /** How often the task had been replayed when the handler started. */
  readonly replays: number;
  writes: number;
  hasSlot: boolean;
}

/**
 * A client that also works on the tasks of trees. A handler publishes the task's children, releases its slot, waits for
 * them without a timeout, acquires a slot, and settles.
 */
export class TreeClient extends StreamingClient {
  private readonly traffic: TreeTraffic;
  protected readonly slots: SlotChecker;

  constructor(
    { traffic, slots }: { readonly traffic: TreeTraffic; readonly slots: SlotChecker },
    ...client: ConstructorParameters<typeof StreamingClient>
  ) {
    super(...client);
    this.traffic = traffic;
    this.slots = slots;
  }

  protected override work(lease: string, job: Job): void {
    const task = this.traffic.tasks.get(job.delivered.task?.id ?? '');
    if (!task) return super.work(lease, job);
    // The handler checks its lease by itself, so there is nothing to cancel.
    job.timer = { cancel() {} };
    const handler = { lease, job, task, replays: task.replays, writes: 0, hasSlot: true };
    this.later(handler, () => this.publishChildren(handler, this.traffic.childrenOf(this.world, task), []));
  }

  /** Takes a step after a pause, unless the lease has ended. */
  private later({ lease }: Handler, step: () => void, afterMs = 0): void {
    const { clock, random, faultsStopped } = this.world;
    clock.after(afterMs + random.float() * (faultsStopped ? 2 : this.behavior.workMs / 20), () => {
      if (this.alive && this.held.has(lease)) step();
    });
  }

  /** Publishes the children until each is accepted or refused for certain. */
  private publishChildren(handler: Handler, children: readonly TreeTask[], accepted: TreeTask[]): void {
    if (children.length === 0)
      return this.awaitChildren(
        handler,
        accepted.filter(({ isAwaited }) => isAwaited),
      );
    const { task } = handler;
    // The model has no place for a sub-task of the former tree in the new one.
    if (handler.replays < task.replays) return this.settle(handler.lease, 'released', '', 0);
    const { faultsStopped, random } = this.world;
    // A handler that does not wait for the ack ends its task while the children are on their way.
    if (!faultsStopped && random.chance(0.1))
      this.later(handler, () => this.finishTask(handler), random.float() * 20);
    const again: TreeTask[] = [];
    const tasks = children.map(({ published }) => published);
    for (const { fields, nonce } of tasks) this.world.ledger.publishing(fields, nonce);
    let needsRoom = false;
    task.openBatches++;
    this.publishBatch(tasks, (index, refusal) => {
      const child = children[index]!;
      if (!refusal) accepted.push(child);
      else if (refusal.code === Number(status.UNAVAILABLE)) again.push(child);
      else if (refusal.retryAfterMs > 0 && this.traffic.mix.waitsForRoom) {
        again.push(child);
        needsRoom = true;
      } else if (!this.isJustified(child, refusal)) throw child.violation(`is refused: ${refusal.message}`);
      if (index < children.length - 1) return;
      task.openBatches--;
      const goOn = (): void =>
        this.later(
          handler,
          () => this.publishChildren(handler, again, accepted),
          again.length > 0 ? POLL_MS : 0,
        );
      // The children that make room may need the slot.
      if (needsRoom && this.held.has(handler.lease)) this.releaseSlot(handler, goOn);
      else goOn();
    });
  }

  private isJustified({ parent, depth }: TreeTask, { code, limit, retryAfterMs }: Refusal): boolean {
    const { treeDepth, treeTasks, childrenPerTask } = this.traffic.limits;
    const { root, outcome, isOrphan } = parent!;
    if (code === Number(status.FAILED_PRECONDITION)) return outcome !== 0 || isOrphan || parent!.replays > 0;
    if (limit === 'limits.treeDepth') return depth > treeDepth;
    if (limit === 'limits.treeTasks')
      return (
        treeTasks <= [...this.traffic.tasks.values()].filter((task) => task.parent?.root === root).length
      );
    if (limit === 'limits.childrenPerTask')
      return (
        childrenPerTask < [...this.traffic.tasks.values()].filter((task) => task.parent === parent).length
      );
    if (limit === 'task.budget') return root.budget > 0;
    if (limit === 'limits.shardStreamBytes' && this.traffic.mix.mayExceedQuota) return true;
    // A mailbox or the broker is full. Waiting for room could be a deadlock.
    return retryAfterMs > 0;
  }

  private awaitChildren(handler: Handler, children: readonly TreeTask[]): void {
    if (children.length === 0 && handler.hasSlot) return this.finishTask(handler);
    const { waiting } = this.slots;
    const { delivered } = handler.job;
    const resume = (): void => {
      waiting.delete(delivered);
      this.later(handler, () => this.finishTask(handler));
    };
    const poll = (): void => {
      const { faultsStopped, random } = this.world;
      if (children.every(isFinished)) this.changeSlot(handler, SlotChange.ACQUIRE, resume);
      // A handler may return while it has requests pending.
      else if (!faultsStopped && random.chance(0.003)) this.finishTask(handler);
      else this.later(handler, poll, POLL_MS);
    };
    this.releaseSlot(handler, () => this.later(handler, poll));
  }

  private releaseSlot(handler: Handler, released: () => void): void {
    if (!handler.hasSlot) return released();
    handler.hasSlot = false;
    this.slots.waiting.add(handler.job.delivered);
    this.changeSlot(handler, SlotChange.RELEASE, released);
  }

  private changeSlot(handler: Handler, slot: SlotChange, acknowledged: () => void): void {
    const { lease, task } = handler;
    const write = { lease, number: ++handler.writes, chunks: [], state: undefined, slot };
    const answered = (refusal: Refusal | undefined): void => {
      if (!refusal) acknowledged();
      else if (refusal.retryAfterMs > 0)
        this.later(handler, () => this.write(write, answered), refusal.retryAfterMs);
      else if (refusal.code !== Number(status.ABORTED))
        throw task.violation(`can't change its slot: ${refusal.message}`);
      else if (this.held.has(lease)) this.settle(lease, 'released', '', 0);
    };
    this.write(write, answered);
  }

  private finishTask({ lease, task }: Handler): void {
    const { random } = this.world;
    const verdict = this.drawVerdict();
    const text = verdict === 'completed' ? '' : 'not this time';
    if (random.chance(0.4)) return this.settle(lease, verdict, text, 0);
    const report = { cost: random.below(15), isAccepted: false };
    task.reports.push(report);
    this.settle(lease, verdict, text, 0, { cost: report.cost, accepted: () => (report.isAccepted = true) });
  }

  private drawVerdict(): SimSettlement['verdict'] {
    const { fails, rejects, releases } = this.behavior;
    const kind = this.world.faultsStopped ? 1 : this.world.random.float();
    if (kind < fails) return 'failed';
    if (kind < fails + rejects) return 'rejected';
    return kind < fails + rejects + releases ? 'released' : 'completed';
  }
}

/** Whether the result is there, for any session of the requester. Without a result, the handler reads the ledger. */
function isFinished({ results, node, history }: TreeTask): boolean {
  const outcome = node?.outcome ?? 0;
  return history.fields.requester === '' || outcome === Outcome.delivered ? outcome !== 0 : results > 0;
}
