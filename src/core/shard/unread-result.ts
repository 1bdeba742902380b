import type { StateView } from './state-view.ts';

/** Marks a kept result that is the only copy in the log, and stays until it is read. It takes the place of a dead letter's error. */
export const UNREAD = 'unread';

/** Whether the slot has the kept result of a task with `no_reply`. */
export function isUnreadResult(state: StateView, slot: number): boolean {
  return state.isKept(slot) && state.deadLetters.get(slot)?.error === UNREAD;
}
