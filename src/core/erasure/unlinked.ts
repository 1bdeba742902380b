import { CHAT_USER_HEADER, TURN_ID } from '../chat-turn.ts';
import { digestList } from './digest.ts';
import { SCAN_DIGESTS } from './recorded.ts';
import type { HashedSelector } from './selector.ts';
import type { Findings, Item } from './sweep.ts';

const ORPHANS =
  "some sub-tasks or webhooks of the namespace can't be linked to their ancestors: they were stored without their lineage, or the ancestors had too many headers. " +
  'They may derive from the selected tasks, and are not erased. Check the dead letters and unfinished sub-tasks, and erase them by their id or that of their parent. Erase a webhook by the id of its task';
const CHATS =
  "the namespace has chats that were stored without their user. They are not erased: erase each of the user's chats by its chat id";
const OLD_INDEXER =
  'the indexer is too old to find the descendants of a task that is no longer stored. Repeat the erasure when it runs the version of the brokers';

/** Whether only the item's parent, or the target of a webhook, can tell if the selector selects an ancestor of the item. */
export function needsParent(
  { lineage, contextId, hasUnnamedAncestors, isWebhook }: Item,
  { kind, ancestor }: HashedSelector,
): boolean {
  if (!lineage || (!lineage.hasGap && ancestor !== undefined)) return false;
  if (isWebhook) return true;
  if (kind === 'task') return hasUnnamedAncestors === true;
  // A sub-task without a conversation would have inherited that of an ancestor.
  return kind === 'header' || contextId !== '';
}

/** Whether the item is the turn of a chat, and does not name its user. */
export function isAnonymousTurn({ task, contextId, headers, isComplete }: Item): boolean {
  return (
    isComplete &&
    TURN_ID.exec(task.id)?.[1] === contextId &&
    !headers.some(([name]) => name === CHAT_USER_HEADER)
  );
}

/** The items of one round of sweeps that may belong to the erasure, although nothing links them to its selector. */
export class Unlinked {
  readonly #parents = new Set<string>();
  readonly #warnings = new Set<string>();

  /** A `digestList` of the parents to look for. A sub-task whose parent is stored has been judged with that parent. */
  get parents(): string {
    return digestList(this.#parents);
  }

  get warnings(): string[] {
    return [...new Set([...this.#warnings, ...(this.#parents.size > 0 ? [ORPHANS] : [])])];
  }

  /** Adds the findings of a sweep. */
  add({ neededParents, hasAnonymousTurns }: Findings): void {
    if (!neededParents) this.#warnings.add(OLD_INDEXER);
    if (hasAnonymousTurns) this.#warnings.add(CHATS);
    for (const parent of neededParents ?? []) {
      if (this.#parents.size < SCAN_DIGESTS) this.#parents.add(parent);
      else this.#warnings.add(ORPHANS);
    }
  }

  /** Adds the findings of the sweep that looks for {@link parents}. */
  addStored({ tasks }: Findings): void {
    for (const { digest } of tasks) this.#parents.delete(digest);
  }
}
