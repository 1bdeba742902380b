/** A derived task carries a fingerprint of each selector that selects one of its ancestors, because it may outlive them. */
import { scheduleOf } from '../cron.ts';
import type { TaskName } from '../task-name.ts';
import type { Selector } from './selector.ts';
import { selectorFingerprint } from './selector.ts';

/** The most fingerprints in a lineage, which then takes 3 KiB. */
export const MAX_FINGERPRINTS = 256;

/** What selects the ancestors of a task. */
export interface Lineage {
  readonly fingerprints: readonly string[];
  /** Fingerprints are missing: there were too many, or an ancestor was stored without a lineage. */
  readonly hasGap: boolean;
  /** An ancestor is the run of a schedule, and that schedule may have other headers by now. */
  readonly isScheduled: boolean;
}

/** The lineage of a sub-task that was stored without one. */
export const UNKNOWN_LINEAGE: Lineage = { fingerprints: [], hasGap: true, isScheduled: false };

/** A task from which another task derives. */
export interface Ancestor extends TaskName {
  readonly contextId: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** The lineage of the tasks that derive from this one, whose own lineage is `above`. */
export function lineageBelow(task: Ancestor, above: Lineage | undefined): Lineage {
  const selectors = selectorsOf(task);
  const own = selectors.slice(0, MAX_FINGERPRINTS).map(selectorFingerprint);
  const all = [...new Set([...(above?.fingerprints ?? []), ...own])];
  return {
    fingerprints: all.slice(0, MAX_FINGERPRINTS),
    hasGap: above?.hasGap === true || Math.max(all.length, selectors.length) > MAX_FINGERPRINTS,
    isScheduled: above?.isScheduled === true || scheduleOf(task.id) !== task.id,
  };
}

function selectorsOf({ mailbox, id, contextId, headers }: Ancestor): Selector[] {
  const selectors: Selector[] = [{ kind: 'task', mailbox, id }];
  if (scheduleOf(id) !== id) selectors.push({ kind: 'task', mailbox, id: scheduleOf(id) });
  if (contextId !== '') selectors.push({ kind: 'conversation', contextId });
  for (const [name, value] of Object.entries(headers)) selectors.push({ kind: 'header', name, value });
  return selectors;
}
