/** Checks that a cleanup is published once if its parent ends in one of its outcomes, and otherwise never. */
import type { Cleanup } from '../../../../../src/core/shard/cleanups.ts';
import type { StepPlan, StepTask } from '../../traffic/steps/step-task.ts';
import type { StepTasks } from '../../traffic/steps/step-tasks.ts';

/** Call when a log has a new task. */
export function checkCleanupIsDue(task: StepTask, { all }: StepTasks): void {
  if (!task.plan.fields.parent?.cleanupOn) return;
  const parent = all.find(({ cleanups }) => cleanups.has(task.plan));
  task.check(
    parent !== undefined && isDue(task.plan, parent.ends),
    'is published, and its parent has no such outcome',
  );
  task.check(!parent!.publishedCleanups.has(task.plan), 'is published twice');
  parent!.publishedCleanups.add(task.plan);
}

/** A shard would drop the second publication only while it remembers the id. */
export function checkCleanupsStayPublished(task: StepTask, stored: readonly Cleanup[]): void {
  for (const { fields } of task.publishedCleanups)
    task.check(
      stored.every(({ id, isPublished }) => isPublished || id !== fields.id),
      `${fields.id} is registered again`,
    );
}

/** Call when all tasks have ended. */
export function checkCleanupsArePublished(task: StepTask): void {
  for (const [plan, endsBefore] of task.cleanups) {
    const isLost = isDue(plan, task.ends.slice(endsBefore)) && !task.publishedCleanups.has(plan);
    task.check(!isLost, `its cleanup ${plan.fields.id} was never published`);
  }
}

function isDue({ fields }: StepPlan, outcomes: readonly number[]): boolean {
  return outcomes.some((outcome) => fields.parent!.cleanupOn!.includes(outcome));
}
