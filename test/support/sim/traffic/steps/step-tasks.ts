import { decodeEvents } from '../../../../../src/wire/native/streams/stream-events.ts';
import type { Backup } from '../../backup.ts';
import { must } from '../../checkers/ledger.ts';
import type { StepPlan } from './step-task.ts';
import { StepTask } from './step-task.ts';

/** The plans and the models of all tasks with steps in a world. */
export class StepTasks {
  /** By id. */
  readonly plans = new Map<string, StepPlan>();
  readonly all: StepTask[] = [];
  /** By id. */
  readonly latest = new Map<string, StepTask>();
  /** By the names that the tasks have had in the logs. */
  readonly named = new Map<string, StepTask>();

  /** Call when a log has a new task with the id of a plan. */
  create(id: string, name: string): StepTask {
    const task = this.add(this.plans.get(id)!);
    this.named.set(name, task);
    return task;
  }

  /** Call when a task has reached another shard, where it has a new name. */
  moved(id: string, name: string): void {
    const moving = this.all.find((task) => task.id === id && task.isMoving);
    const task = must(moving, `${id} arrives, and has left no shard`);
    task.isMoving = false;
    this.named.set(name, task);
  }

  /** Adds the tasks of another world as they were at its backup. A task that the backup lacks counts as ended. */
  restore(source: StepTasks, { entries }: Backup): void {
    for (const [id, plan] of source.plans) this.plans.set(id, plan);
    for (const { plan } of source.latest.values()) this.add(plan);
    for (const task of this.all) {
      const view = entries.find((entry) => entry.source?.id === task.id)?.source!.view;
      task.isMoving = view !== undefined;
      task.hasEnded = !view || view.deadLetter !== undefined;
      task.events.push(...decodeEvents(Buffer.from(view?.stream?.events ?? '', 'latin1')));
      task.attemptsAtProgress = view?.stream?.journal.attemptsAtProgress ?? 0;
      task.eventsAtReplay = task.events.length;
    }
  }

  private add(plan: StepPlan): StepTask {
    const { id, parent } = plan.fields;
    const task = new StepTask(plan, parent && this.latest.get(parent.id));
    this.all.push(task);
    this.latest.set(id, task);
    return task;
  }
}
