import type { Broker } from '../broker/broker.ts';
import { PendingTransition } from '../broker/owner/uncommitted.ts';
import { exportTask } from '../broker/ingress/import-export.ts';
import type { Owner } from '../broker/owner/owner.ts';
import { Kind, NONE, State } from '../core/shard/task-table.ts';
import type { Clock } from '../std/clock.ts';
import { sleep } from '../std/clock.ts';
import type { HubError } from '../std/errors.ts';
import type { ImportedTask } from '../wire/gen/agenthub/v1/admin_pb.ts';

/** Maximum tasks and bytes in one call, unless a single task is larger. */
const BATCH = 1000;
const BATCH_BYTES = 1024 * 1024;
/** Interval of checks whether pending transitions have reached the log, in milliseconds. */
const LOOK_MS = 20;

/** Sends tasks to the target broker. Resolves with the permanent refusals, by index. */
export type Bring = (tasks: readonly ImportedTask[]) => Promise<ReadonlyMap<number, HubError>>;

/** Number of items that the target broker has accepted. */
export interface Arrived {
  tasks: number;
  results: number;
  deadLetters: number;
}

interface Found {
  readonly slot: number;
  readonly order: number;
  readonly tag: number;
  readonly task: ImportedTask;
}

/**
 * Moves all tasks of a source broker, which delivers nothing, to a target broker. A task that the target has accepted
 * is ended at the source, so an interrupted transfer can be resumed. At most the last call is then repeated, and the
 * target ignores the duplicates.
 */
export class Transfer {
  readonly arrived: Arrived = { tasks: 0, results: 0, deadLetters: 0 };
  /** Errors of the tasks that were refused. */
  readonly refused: HubError[] = [];
  private readonly broker: Broker;
  private readonly clock: Clock;
  private readonly bring: Bring;
  private readonly staying = new Set<string>();

  constructor(broker: Broker, clock: Clock, bring: Bring) {
    this.broker = broker;
    this.clock = clock;
    this.bring = bring;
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
      for (const session of [...state.sessions.values()]) broker.seating.gone(session, false);
    while (!signal.aborted && this.isBusy()) {
      for (const owner of broker.owners) await this.empty(owner, signal);
      await sleep(clock, LOOK_MS);
    }
  }

  /** Whether there are tasks to move, or results in transit between shards. */
  private isBusy(): boolean {
    return this.broker.owners.some((owner) => {
      const { tasks, outbox } = owner.state;
      if (outbox.size > 0) return true;
      for (const slot of tasks.slots()) if (this.isMeant(owner, slot)) return true;
      return false;
    });
  }

  /** Whether to move a task. Broadcasts end by themselves, because their receivers are not connected here. */
  private isMeant({ shard, state: { tasks } }: Owner, slot: number): boolean {
    return tasks.kind[slot] !== Kind.broadcast && !this.staying.has(`${shard}/${tasks.order[slot]!}`);
  }

  /** Moves the tasks of a shard in the order of acceptance, so that they keep their order. */
  private async empty(owner: Owner, signal: AbortSignal): Promise<void> {
    const { state, decisions } = owner;
    const { tasks } = state;
    const free = (slot: number): boolean =>
      tasks.state[slot] !== State.leased && decisions.decided[slot] === PendingTransition.nothing;
    const orders = Float64Array.from(
      [...tasks.slots()].filter((slot) => this.isMeant(owner, slot)),
      (slot) => tasks.order[slot]!,
    ).sort();
    let found: Found[] = [];
    let bytes = 0;
    for (const order of orders) {
      const slot = state.at(order);
      if (slot === NONE || !free(slot)) continue;
      const length = tasks.length[slot]! + Buffer.byteLength(state.deaths.get(slot)?.error ?? '');
      if (found.length === BATCH || (found.length > 0 && bytes + length > BATCH_BYTES)) {
        await this.send(owner, found);
        found = [];
        bytes = 0;
        if (signal.aborted) return;
      }
      found.push({
        slot,
        order,
        tag: tasks.tag[slot]!,
        task: exportTask(state, slot, this.broker.log.generation),
      });
      bytes += length;
    }
    if (found.length > 0) await this.send(owner, found);
  }

  private async send(owner: Owner, found: readonly Found[]): Promise<void> {
    const refused = await this.bring(found.map(({ task }) => task));
    for (const [index, { slot, order, tag, task }] of found.entries()) {
      const error = refused.get(index);
      if (error) {
        this.refused.push(error);
        this.staying.add(`${owner.shard}/${order}`);
        continue;
      }
      if (owner.state.find(order, tag, slot) === slot) owner.endings.markExported(slot, this.clock.now());
      if (task.content.case === 'result') this.arrived.results++;
      else if (task.deadReason !== '') this.arrived.deadLetters++;
      else this.arrived.tasks++;
    }
  }
}
