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

/** When a task was accepted, started and ended, as shares from 0 to 1 of the time of its whole tree. */
export interface Span {
  readonly accepted: number;
  readonly started: number;
  readonly ended: number;
  readonly durationMs: number;
}

/** The time that a timeline covers: its start in Unix milliseconds, and its length. */
export interface Scale {
  readonly firstMs: number;
  readonly totalMs: number;
}

/** The spans of the tasks of a tree, and its scale. An unfinished task lasts until `now`. */
export function spansOf(tasks: readonly TreeTask[], now: number): Scale & { spans: Span[] } {
  const known = tasks.flatMap(({ acceptedAt }) => (acceptedAt ? [Date.parse(acceptedAt)] : []));
  const first = known.reduce((a, b) => Math.min(a, b), now);
  const times = tasks.map((task) => {
    const accepted = task.acceptedAt ? Date.parse(task.acceptedAt) : first;
    const unknownEnd = isUnfinished(task) ? now : accepted;
    const ended = Math.max(accepted, task.finishedAt ? Date.parse(task.finishedAt) : unknownEnd);
    const started = task.startedAt ? Math.min(ended, Math.max(accepted, Date.parse(task.startedAt))) : ended;
    return { accepted, started, ended };
  });
  const totalMs = times.reduce((longest, { ended }) => Math.max(longest, ended - first), 1);
  const spans = times.map(({ accepted, started, ended }) => ({
    accepted: (accepted - first) / totalMs,
    started: (started - first) / totalMs,
    ended: (ended - first) / totalMs,
    durationMs: ended - accepted,
  }));
  return { spans, firstMs: first, totalMs };
}
