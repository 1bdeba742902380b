import { GOODBYE } from '../../core/requeue-cause.ts';
import type { Broker } from '../../broker/broker.ts';
import { PendingTransition } from '../../broker/owner/log/uncommitted.ts';
import { exportedBytes, exportTask } from '../../broker/queries/backup/task-export.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import { TREE_MESSAGES_MAILBOX } from '../../core/namespace.ts';
import { Flag, Kind, NONE, State } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { ImportedTask } from '../../wire/gen/agenthub/v1/admin_pb.ts';

/** Maximum tasks and bytes in one call, unless a single task is larger. */
const BATCH = 1000;
const BATCH_BYTES = 1024 * 1024;
/** Interval of checks whether pending transitions have reached the log, in milliseconds. */
const POLL_MS = 20;

/** Sends tasks to the target broker. Resolves with the permanent refusals, by index. */
export type SendBatch = (tasks: readonly ImportedTask[]) => Promise<ReadonlyMap<number, HubError>>;

/** Number of items that the target broker has accepted. */
export interface ImportCounts {
  tasks: number;
  results: number;
  deadLetters: number;
}

interface ExportedTask {
  readonly slot: number;
  readonly order: number;
  readonly tag: number;
  readonly loading: Promise<ImportedTask | HubError>;
}

/**
 * Moves all tasks of a source broker, which delivers nothing, to a target broker. A task that the target has accepted
 * is ended at the source, so an interrupted transfer can be resumed. At most the last call is then repeated, and the
 * target ignores the duplicates.
 */
export class Transfer {
  readonly imported: ImportCounts = { tasks: 0, results: 0, deadLetters: 0 };
  /** Errors of the tasks that were refused, or are damaged. */
  readonly refused: HubError[] = [];
  private readonly broker: Broker;
  private readonly clock: Clock;
  private readonly sendBatch: SendBatch;
  private readonly refusedKeys = new Set<string>();

  constructor(broker: Broker, clock: Clock, sendBatch: SendBatch) {
    this.broker = broker;
    this.clock = clock;
    this.sendBatch = sendBatch;
  }

  /** Number of tasks, results and dead letters that are still at the source. */
  get left(): number {
    return this.broker.owners.reduce((sum, { state }) => sum + state.tasks.count, 0);
  }

  /** Resolves when only refused tasks are left, or between two calls after the signal is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    const { broker, clock } = this;
    // Sessions will not return, so release their tasks.
    for (const { state } of broker.owners)
      for (const session of [...state.sessions.values()]) broker.binder.endSession(session, GOODBYE);
    while (!signal.aborted && this.isBusy()) {
      for (const owner of broker.owners) await this.moveShard(owner, signal);
      await sleep(clock, POLL_MS);
    }
  }

  /** Whether there are tasks to move, or results in transit between shards. */
  private isBusy(): boolean {
    if (this.hasTreeMessages()) return true;
    return this.broker.owners.some((owner) => {
      const { tasks, outbox } = owner.state;
      if (outbox.size > 0) return true;
      for (const slot of tasks.slots()) if (this.shouldMove(owner, slot)) return true;
      return false;
    });
  }

  /** Whether the end or the cancellation of a sub-task is still in transit. */
  private hasTreeMessages(): boolean {
    return this.broker.owners.some(
      ({ state: { mailboxes, outbox } }) =>
        mailboxes.find(TREE_MESSAGES_MAILBOX) >= 0 ||
        outbox.has(({ mailbox }) => mailbox === TREE_MESSAGES_MAILBOX),
    );
  }

  /** Whether to move a task. Tree messages end by themselves, as do broadcasts, whose receivers are not connected here. */
  private shouldMove({ shard, state: { tasks } }: Owner, slot: number): boolean {
    const endsByItself = tasks.kind[slot] === Kind.broadcast || tasks.kind[slot] === Kind.treeMessage;
    return !endsByItself && !this.refusedKeys.has(`${shard}/${tasks.order[slot]!}`);
  }

  /** Schedules come last, because one that is due starts a run in the target unless its previous run is there. */
  private nextSlots(owner: Owner): number[] {
    const { tasks, outbox } = owner.state;
    const slots = [...tasks.slots()].filter((slot) => this.shouldMove(owner, slot));
    const others = slots.filter((slot) => tasks.kind[slot] !== Kind.schedule);
    return others.length > 0 || outbox.size > 0 ? others : slots;
  }

  /** Moves the tasks of a shard in the order of acceptance, so that they keep their order. */
  private async moveShard(owner: Owner, signal: AbortSignal): Promise<void> {
    const { state } = owner;
    const { uncommitted } = owner.log;
    const { tasks } = state;
    // A tree message reaches only the tasks that are still here.
    const holdsTrees = this.hasTreeMessages();
    const isInTree = (slot: number): boolean =>
      (tasks.flags[slot]! & Flag.child) !== 0 || owner.trees.writer.ledgerOf(slot) !== undefined;
    const free = (slot: number): boolean =>
      tasks.state[slot] !== State.leased &&
      uncommitted.transition[slot] === PendingTransition.none &&
      !(holdsTrees && isInTree(slot));
    const orders = Float64Array.from(this.nextSlots(owner), (slot) => tasks.order[slot]!).sort();
    let batch: ExportedTask[] = [];
    let bytes = 0;
    for (const order of orders) {
      const slot = state.at(order);
      if (slot === NONE || !free(slot)) continue;
      const length = exportedBytes(state, slot);
      if (batch.length === BATCH || (batch.length > 0 && bytes + length > BATCH_BYTES)) {
        await this.send(owner, batch);
        batch = [];
        bytes = 0;
        if (signal.aborted) return;
        if (state.at(order) !== slot || !free(slot)) continue;
      }
      const source = { generation: this.broker.log.generation, now: this.clock.now() };
      batch.push({
        slot,
        order,
        tag: tasks.tag[slot]!,
        loading: new Promise((resolve) =>
          exportTask(owner, slot, source, (error, task) => resolve(error ?? task)),
        ),
      });
      bytes += length;
    }
    if (batch.length > 0) await this.send(owner, batch);
  }

  private leave({ shard }: Owner, order: number, error: HubError): void {
    this.refused.push(error);
    this.refusedKeys.add(`${shard}/${order}`);
  }

  private async send(owner: Owner, batch: readonly ExportedTask[]): Promise<void> {
    const intact: (ExportedTask & { readonly task: ImportedTask })[] = [];
    for (const exported of batch) {
      const task = await exported.loading;
      if (!(task instanceof HubError)) intact.push({ ...exported, task });
      else if (task.code === 'corrupt') this.leave(owner, exported.order, task);
      else throw task;
    }
    const refused = await this.sendBatch(intact.map(({ task }) => task));
    for (const [index, { slot, order, tag, task }] of intact.entries()) {
      const error = refused.get(index);
      if (error) {
        this.leave(owner, order, error);
        continue;
      }
      if (owner.state.find(order, tag, slot) === slot)
        owner.tasks.repairs.markExported(slot, this.clock.now());
      if (task.content.case === 'result' || task.deadReason === 'cancelled') this.imported.results++;
      else if (task.deadReason !== '') this.imported.deadLetters++;
      else this.imported.tasks++;
    }
  }
}
