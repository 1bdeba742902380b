import type { StateView } from './state-view.ts';

/** Marks a kept result that is the only copy in the log, and stays until it is read. It takes the place of a dead letter's error. */
export const UNREAD = 'unread';

/** Whether the slot has the kept result of a task with `no_reply`. */
export function isUnreadResult(state: StateView, slot: number): boolean {
  return state.isKept(slot) && state.deadLetters.get(slot)?.error === UNREAD;
}

/** Marks the cancellation that has replaced an erased kept result. It ends a request, but the task was not cancelled. */
export const ERASED_AFTER_END = 'erased';

/** Whether the slot has what is left of a kept result that was erased. */
export function isErasedAfterEnd(state: StateView, slot: number): boolean {
  return state.isKept(slot) && state.deadLetters.get(slot)?.error === ERASED_AFTER_END;
}
