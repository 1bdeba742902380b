import { State } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import type { Sliced } from '../../std/slices.ts';
import type { SearchTasksRequest } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Owner } from '../owner/owner.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import type { Scoped } from '../rpc/method.ts';
import { UnfinishedFilter } from './unfinished-filter.ts';

/** How much a scan does before it yields, in the units of `UnfinishedFilter.work`. That takes a few milliseconds. */
const SLICE_WORK = 200_000;

/** The position of a task among all tasks of the cluster, by its acceptance. */
export interface Acceptance {
  /** Unix milliseconds. */
  readonly acceptedAt: number;
  readonly shard: number;
  readonly order: number;
}

/** Sorts the newest task first. */
export function newestFirst(a: Acceptance, b: Acceptance): number {
  return b.acceptedAt - a.acceptedAt || b.shard - a.shard || b.order - a.order;
}

/** A task that matched during the scan. */
export interface Match extends Acceptance {
  readonly owner: Owner;
  readonly slot: number;
  readonly filter: UnfinishedFilter;
}

/** Whether the slot still holds the same task, and that task still matches. */
export function stillMatches({ owner, slot, order, filter }: Match): boolean {
  return owner.state.tasks.holds(slot, order) && filter.matches(slot);
}

/** What a {@link NewestTasks} looks for. */
export interface NewestSearch extends Scoped<SearchTasksRequest> {
  /** Only tasks that are older than this one. */
  readonly after: Acceptance | undefined;
  readonly limit: number;
}

/**
 * One scan for the newest unfinished tasks that match a search. It yields to the event loop, so it may miss tasks that
 * arrive meanwhile.
 *
 * Slots are allocated in a cycle, so going backwards from the latest one tends to find the newest tasks first. All
 * older tasks are then rejected by one comparison of their time.
 */
export class NewestTasks {
  private readonly search: NewestSearch;
  private readonly clock: Clock;
  private readonly found: Match[] = [];
  /** The oldest task that is among the newest so far, once there are enough. */
  private oldest: Acceptance | undefined;
  private sinceMs: number;
  private readonly untilMs: number;
  /** Whether queued or delayed tasks may match. If not, a backlog is skipped without calling the filter. */
  private readonly wantsBacklog: boolean;
  /** Whether only suspended tasks may match. Then one byte rules out each of the others. */
  private readonly wantsOnlyQuestions: boolean;

  constructor(search: NewestSearch, clock: Clock) {
    this.search = search;
    this.clock = clock;
    this.sinceMs = Number(search.request.sinceMs);
    this.untilMs = Number(search.request.untilMs) || Infinity;
    const { states } = search.request;
    this.wantsBacklog =
      states.length === 0 || states.includes(TaskState.QUEUED) || states.includes(TaskState.DELAYED);
    this.wantsOnlyQuestions = !this.wantsBacklog && !states.includes(TaskState.RUNNING);
  }

  /** Scans the shards, and returns the matches, newest first. */
  *scan(owners: readonly Owner[]): Sliced<readonly Match[]> {
    let budget = SLICE_WORK;
    for (const owner of owners) {
      const { newest, end } = owner.state.tasks;
      const filter = new UnfinishedFilter(owner, this.search, this.clock.now());
      for (const [first, last] of [
        [newest, 0],
        [end - 1, newest + 1],
      ] as const) {
        for (let slot = first; slot >= last;) {
          const before = filter.work;
          const next = this.scanDown(owner, filter, slot, last, budget);
          budget -= slot - next + filter.work - before;
          slot = next;
          if (budget > 0) continue;
          yield;
          budget = SLICE_WORK;
        }
      }
      this.trim();
    }
    return this.found;
  }

  /** Scans from `first` down to `last`, or until the budget is spent. Returns the next slot. */
  private scanDown(
    owner: Owner,
    filter: UnfinishedFilter,
    first: number,
    last: number,
    budget: number,
  ): number {
    const { state, accepted, order } = owner.state.tasks;
    const { transition } = owner.log.uncommitted;
    const { wantsBacklog, wantsOnlyQuestions, untilMs } = this;
    let { sinceMs } = this;
    const { shard } = owner;
    const { after, limit } = this.search;
    const maxWork = filter.work + budget;
    const stop = Math.max(last, first - Math.ceil(budget));
    for (let slot = first; slot >= stop; slot--) {
      if (wantsOnlyQuestions && state[slot] !== State.suspended) continue;
      const acceptedAt = accepted[slot]!;
      if (acceptedAt < sinceMs || acceptedAt >= untilMs) continue;
      if (!wantsBacklog && state[slot] === State.queued && transition[slot] !== PendingTransition.leasing)
        continue;
      if (after && compareTo(after, acceptedAt, shard, order[slot]!) <= 0) continue;
      if (this.oldest && compareTo(this.oldest, acceptedAt, shard, order[slot]!) > 0) continue;
      if (filter.matches(slot)) {
        this.found.push({ acceptedAt, shard, order: order[slot]!, owner, slot, filter });
        if (this.found.length >= 2 * limit) this.trim();
        ({ sinceMs } = this);
      }
      if (filter.work >= maxWork) return slot - 1;
    }
    return stop - 1;
  }

  private trim(): void {
    const { found, search } = this;
    found.sort(newestFirst);
    if (found.length < search.limit) return;
    found.length = search.limit;
    this.oldest = found.at(-1)!;
    this.sinceMs = this.oldest.acceptedAt;
  }
}

/** Like {@link newestFirst}, without an object for the task: positive if the task is older than `other`. */
function compareTo(other: Acceptance, acceptedAt: number, shard: number, order: number): number {
  return other.acceptedAt - acceptedAt || other.shard - shard || other.order - order;
}
