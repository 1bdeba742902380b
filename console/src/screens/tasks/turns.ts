import type { Task } from '../../api/types.ts';
import { keyOf } from '../task/tree.ts';

/**
 * The turns of a conversation, oldest first. Sub-tasks inherit the conversation, but are no turns. Of several tasks with
 * one id, the latest counts, and an ended task replaces its unfinished self.
 */
export function turnsOf(unfinished: readonly Task[], ended: readonly Task[]): Task[] {
  const sorted = [...unfinished, ...ended]
    .filter(({ parent }) => parent === undefined)
    .sort((a, b) => (a.acceptedAt ?? '').localeCompare(b.acceptedAt ?? ''));
  const latest = new Map(sorted.map((task) => [keyOf(task), task]));
  return sorted.filter((task) => latest.get(keyOf(task)) === task);
}
