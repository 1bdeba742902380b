import type { IdKey } from '../../std/hash/id-hash.ts';
import type { TaskName } from '../task-name.ts';
import type { Lineage } from './lineage.ts';
import type { HashedSelector } from './selector.ts';

/**
 * One erasure's part in a scan of a store. The store deletes the items that the erasure has recorded, and reports the
 * other items that belong to the erasure. So an item is never deleted before an erasure can find its descendants and its blobs.
 */
export interface Sweep {
  readonly namespace: string;
  readonly selector: HashedSelector;
  /**
   * The selector ignores tasks that were accepted after this Unix time in milliseconds, unless it is 0. A dry run also
   * ignores such descendants, because it does not cancel the tasks that keep creating them.
   */
  readonly untilMs: number;
  /** Set once the erasure has deleted its tasks. Later items belong to new tasks, even if those have the same ids. */
  readonly deletedAtMs?: number | undefined;
  /** A `digestList` of what the erasure has recorded. */
  readonly recorded: string;
  /** False in a dry run. */
  readonly deletes: boolean;
  /** Makes the sweep report the blobs of all items of all namespaces, and nothing else. */
  readonly listsBlobs?: boolean | undefined;
  /** Makes the sweep report the tasks in `recorded` that the store has with their headers, and nothing else. */
  readonly listsStored?: boolean | undefined;
  /** The key with which the shards hash ids. Makes the sweep report {@link Findings.erasedNames}. */
  readonly idKey?: IdKey | undefined;
}

/** The sweep that only lists the blobs of a store. */
export const BLOB_LISTING: Sweep = {
  namespace: '',
  selector: { kind: 'task', salt: '', digest: '' },
  untilMs: 0,
  recorded: '',
  deletes: false,
  listsBlobs: true,
};

/** Anything in a store that holds data of one task: the task, its result, its record, its summary or its webhook. */
export interface Item {
  /** The task, by the qualified mailbox that its publisher named. */
  readonly task: TaskName;
  /** Whether the item has all of the task's headers, its conversation and its parent, as a result does not. */
  readonly isComplete: boolean;
  readonly contextId: string;
  readonly headers: readonly (readonly [name: string, value: string])[];
  /** The task that gets the result of this sub-task. */
  readonly parent: TaskName | undefined;
  /** The other tasks that it descends from: its root, a parent that it is detached from, its schedule or its broadcast. */
  readonly origins: readonly TaskName[];
  /** Set if it is a sub-task, a rerun or a webhook. */
  readonly lineage?: Lineage | undefined;
  /** Whether it is a webhook, which has the name of its target in `task`. */
  readonly isWebhook?: boolean;
  /** Whether it has ancestors besides `parent` and `origins`. */
  readonly hasUnnamedAncestors?: boolean;
  /** The ids of its uploads, and of its first blob of sealed events. */
  readonly blobs: readonly string[];
  /** The descendants in its ledger, if it is a root. Their mailboxes are not qualified. */
  readonly nodes: readonly LedgerNode[];
  /** When the task was accepted or else when it ended, in Unix milliseconds; 0 if the item does not say. */
  readonly atMs: number;
  readonly isUnfinished: boolean;
}

/** A descendant of a root. The root has the number 0. */
export interface LedgerNode extends TaskName {
  readonly number: number;
  readonly parent: number;
}

/** A task that belongs to an erasure. */
export interface FoundTask {
  readonly digest: string;
  /** The digest of {@link Item.parent}, unless the task's lineage says that the parent belongs to the erasure. */
  readonly parent?: string | undefined;
  readonly isUnfinished?: boolean | undefined;
}

/** What a sweep, or a page of one, has found. */
export interface Findings {
  readonly tasks: FoundTask[];
  /** The digests of the items that have ancestors or refer to blobs, and those blobs. */
  readonly items: string[];
  readonly blobs: string[];
  /** The number of items that were deleted, or still have to be. */
  erased: number;
  /** The `hashedName`s of the tasks of those items. They are never stored. */
  erasedNames?: string[] | undefined;
  /** Why one of those items can't be deleted now. */
  blocked?: string | undefined;
  /** The digests of the parents of other items, whose lineage has a gap. Stored findings may lack them. */
  readonly neededParents?: string[] | undefined;
  /** The selector is for a user, and other items are turns of chats that don't name their user. */
  hasAnonymousTurns?: boolean | undefined;
}

/** What a store has found in some of its items. */
export interface Swept {
  /** In the order of the sweeps. May be empty if no item was read. */
  readonly findings: readonly Findings[];
  /** The number of items that were read. */
  readonly visited: number;
}

/** The result of reading no item. */
export const NOTHING_SWEPT: Swept = { findings: [], visited: 0 };

/** One page of a scan. */
export interface SweepPage extends Swept {
  /** Where the next page begins; `undefined` after the last one. The first page begins at ''. */
  readonly next?: string | undefined;
}

/** The findings of a store that has nothing of an erasure. */
export function noFindings(): Findings {
  return { tasks: [], items: [], blobs: [], erased: 0, neededParents: [] };
}
