import { decodeEvents } from '../../../../../src/wire/native/streams/stream-events.ts';
import type { Backup } from '../../backup.ts';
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

  /** Call when a task arrives with its state, and has a new name. Returns whether the task was on its way. */
  moved(id: string, name: string): boolean {
    const task = this.all.find((one) => one.id === id && one.isMoving);
    if (!task) return false;
    task.isMoving = false;
    this.named.set(name, task);
    return true;
  }

  /** Call when a replayed root continues this descendant. */
  continued(task: StepTask, name: string): void {
    task.parent = this.latest.get(task.parent!.id);
    task.replayed();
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
      for (const { id, isPublished } of view?.stream?.cleanups ?? []) {
        task.cleanups.set(this.plans.get(id)!, 0);
        if (isPublished) task.publishedCleanups.add(this.plans.get(id)!);
      }
    }
  }

  private add(plan: StepPlan): StepTask {
    const { id, parent } = plan.fields;
    const task = new StepTask(plan, parent?.detached === false ? this.latest.get(parent.id) : undefined);
    this.all.push(task);
    this.latest.set(id, task);
    return task;
  }
}
