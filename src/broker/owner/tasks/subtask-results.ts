import { bareName, namespaceOf, qualified } from '../../../core/namespace.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { NONE } from '../../../core/shard/task-table.ts';
import type { TaskName } from '../../../core/task-name.ts';
import { taskKey } from '../../../core/task-name.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Done } from '../../../std/done.ts';
import { readTaskParent } from '../../../wire/native/tasks/task-parent.ts';
import { bodyOf, fieldsOf } from '../base/task-fields.ts';
import type { TreeGroup } from '../trees/tree-group.ts';
import type { TaskGroup } from './task-group.ts';

/** How long a needed result is not checked again, in milliseconds: usually, and while space is short. */
const RECHECK_MS = 60_000;
const SHORTAGE_RECHECK_MS = 2000;
/** How many roots are asked at a time. */
const MAX_CALLS = 200;

/** What {@link SubtaskResults} needs of the broker. */
export interface SubtaskResultsOptions {
  /** Asks the owner of a root for which of these descendants it needs the result. They have no namespace. */
  readonly areResultsNeeded: (
    root: TaskName,
    tasks: readonly TaskName[],
    done: Done<readonly boolean[]>,
  ) => void;
  /** Asks whether any of these descendants of the root still exists, and is unfinished. They have no namespace. */
  readonly isAnyUnfinished: (root: TaskName, tasks: readonly TaskName[], done: Done<boolean>) => void;
  /** The configuration key of a limit that may soon refuse tasks of the namespace in the shard, if there is one. */
  readonly nearLimit: (shard: number, namespace: string) => string | undefined;
}

/** The results of one tree that retention is about to delete, each with the key of the limit that it exceeds. */
interface Candidates {
  readonly root: TaskName;
  readonly results: { readonly order: number; readonly task: TaskName; readonly limit: string | undefined }[];
}

/** What {@link SubtaskResults} needs of its owner. */
export interface ResultsOwner {
  readonly shard: number;
  readonly serving: boolean;
  readonly state: ShardState;
  readonly trees: Pick<TreeGroup, 'movedIn'>;
  readonly tasks: TaskGroup;
}

/**
 * Deletes the kept results of a shard's sub-tasks, unless their parents still need them. It asks the root's owner only when
 * a result is to be deleted. So a tree writes nothing for this, and a purged or restored root can't leave results behind.
 */
export class SubtaskResults {
  private readonly owner: ResultsOwner;
  private readonly clock: Clock;
  private readonly options: SubtaskResultsOptions;
  private readonly restoreMs: number;
  /** By the key of the root. */
  private readonly waiting = new Map<string, Candidates>();
  /** The orders of the results that were checked since {@link checkedSince}, or are about to be. */
  private readonly checked = new Set<number>();
  private checkedSince = -Infinity;
  /** The limits that are near in the current sweep, by namespace. */
  private readonly nearLimits = new Map<string, string | undefined>();
  private calls = 0;

  /** @param restoreMs see `Retention.restoreMs` */
  constructor(owner: ResultsOwner, clock: Clock, options: SubtaskResultsOptions, restoreMs = 3_600_000) {
    this.restoreMs = restoreMs;
    this.owner = owner;
    this.clock = clock;
    this.options = options;
  }

  /**
   * If the slot has the kept result or the state of an ended sub-task, has {@link run} delete it unless it is needed, and returns
   * true. The deletion counts against `limit`, if there is one.
   */
  discard(slot: number, limit: string | undefined): boolean {
    const { state, trees } = this.owner;
    const order = state.tasks.order[slot]!;
    if (this.checked.has(order)) return true;
    const result = bodyOf(state, slot);
    const parent = readTaskParent(result, 0, result.length);
    if (!parent) return false;
    if (trees.movedIn.has(order)) return true;
    const { to: mailbox, id } = fieldsOf(state, slot);
    const root = { mailbox: qualified(namespaceOf(mailbox), parent.rootMailbox), id: parent.rootId };
    const candidates = this.waiting.get(taskKey(root)) ?? { root, results: [] };
    candidates.results.push({ order, task: { mailbox: bareName(mailbox), id }, limit });
    this.waiting.set(taskKey(root), candidates);
    this.checked.add(order);
    return true;
  }

  /** Like {@link discard}, if space is short. The SDKs keep the result of each sub-task, without a request by the user. */
  discardIfShort(slot: number): void {
    const { state, shard } = this.owner;
    const namespace = state.mailboxes.namespace(state.tasks.mailbox[slot]!);
    if (!this.nearLimits.has(namespace))
      this.nearLimits.set(namespace, this.options.nearLimit(shard, namespace));
    const limit = this.nearLimits.get(namespace);
    if (limit !== undefined) this.discard(slot, limit);
  }

  /** Call at the end of each sweep. */
  run(): void {
    this.pruneMovedIn();
    const isShort = this.nearLimits.values().some((limit) => limit !== undefined);
    this.nearLimits.clear();
    const isDue = this.clock.elapsed() - this.checkedSince >= (isShort ? SHORTAGE_RECHECK_MS : RECHECK_MS);
    if (isDue && this.calls === 0) {
      this.checked.clear();
      this.checkedSince = this.clock.elapsed();
    }
    if (this.calls === 0) this.askSome();
  }

  private pruneMovedIn(): void {
    const { movedIn } = this.owner.trees;
    for (const [order, at] of movedIn) {
      if (at + this.restoreMs > this.clock.now()) return;
      movedIn.delete(order);
    }
  }

  private askSome(): void {
    const some = this.owner.serving ? this.waiting.values().take(MAX_CALLS).toArray() : [];
    this.calls = some.length;
    for (const { root, results } of some) {
      this.waiting.delete(taskKey(root));
      const tasks = results.map(({ task }) => task);
      this.options.areResultsNeeded(root, tasks, (_error, areNeeded) => {
        // After an error, the results stay until the next check.
        for (const [index, { order, limit }] of results.entries())
          if (areNeeded?.[index] === false) this.delete(order, limit);
        if (this.calls > 1) this.calls--;
        else this.clock.soon(() => this.askSome());
      });
    }
  }

  private delete(order: number, limit: string | undefined): void {
    const { state, serving, tasks } = this.owner;
    const slot = state.at(order);
    this.checked.delete(order);
    // The dead letter of a detached sub-task may have been replayed meanwhile.
    if (!serving || slot === NONE || !state.deadLetters.has(slot)) return;
    const isRoutine = state.isKept(slot) || state.isCutOff(slot);
    if (limit !== undefined) tasks.repairs.discard(slot, limit, this.clock.now(), isRoutine);
    else if (state.isCutOff(slot)) tasks.repairs.purge(slot, this.clock.now());
  }
}
