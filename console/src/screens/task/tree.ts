import type { Task, TaskRef, TaskTree } from '../../api/types.ts';

/** The states of a task that has not ended. */
export const UNFINISHED_STATES = ['queued', 'delayed', 'running', 'suspended'] as const;

/** A task of a tree. */
export type TreeTask = TaskTree['tasks'][number];

/** Whether a task has not ended. */
export function isUnfinished({ state }: Pick<Task, 'state'>): boolean {
  return UNFINISHED_STATES.some((each) => each === state);
}

/** A text that identifies a task. */
export function keyOf({ mailbox, id }: TaskRef): string {
  return JSON.stringify([mailbox, id]);
}

/** The descendants that end if the first task of the tree is cancelled. */
export function cancelledWith({ tasks }: TaskTree): TreeTask[] {
  return tasks.filter((task) => task.depth > 0 && !task.detached && isUnfinished(task));
}

/** When a task was accepted, when its latest run started, and when it ended, in Unix milliseconds. */
export interface Span {
  readonly accepted: number;
  readonly started: number;
  readonly ended: number;
}

/** The spans of the tasks of a tree. An unfinished task lasts until `now`. */
export function spansOf(tasks: readonly TreeTask[], now: number): Span[] {
  const known = tasks.flatMap(({ acceptedAt }) => (acceptedAt ? [Date.parse(acceptedAt)] : []));
  const first = known.reduce((a, b) => Math.min(a, b), now);
  return tasks.map((task) => {
    const accepted = task.acceptedAt ? Date.parse(task.acceptedAt) : first;
    const unknownEnd = isUnfinished(task) ? now : accepted;
    const ended = Math.max(accepted, task.finishedAt ? Date.parse(task.finishedAt) : unknownEnd);
    const started = task.startedAt ? Math.min(ended, Math.max(accepted, Date.parse(task.startedAt))) : ended;
    return { accepted, started, ended };
  });
}
