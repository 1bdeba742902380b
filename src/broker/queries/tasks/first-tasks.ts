import { State } from '../../../core/shard/task-table.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Sliced } from '../../../std/slices.ts';
import { TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { OwnerView } from '../../owner/view.ts';
import { TaskFilter } from './filter.ts';
import type { Position } from './order.ts';
import { NEWEST_FIRST } from './order.ts';
import type { Selection } from './selection.ts';

/** How much a scan does before it yields, in the units of `TaskFilter.work`. That takes a few milliseconds. */
const SLICE_WORK = 200_000;

/** A task that matched during the scan. */
export interface Match extends Position {
  readonly owner: OwnerView;
  readonly slot: number;
  readonly filter: TaskFilter;
}

/** Whether the slot still holds the same task, and that task still matches. */
export function stillMatches({ owner, slot, order, filter }: Match): boolean {
  return owner.state.tasks.holds(slot, order) && filter.matches(slot);
}

/**
 * One scan for the first tasks of a selection, in its order. The scan may miss tasks that arrive meanwhile.
 *
 * Unlike `scanTasks`, this scan follows the order. Slots are allocated in a cycle, so going around from the latest slot
 * tends to find the first tasks first, and one comparison then rejects each of the others.
 */
export class FirstTasks {
  private readonly selection: Selection;
  private readonly limit: number;
  private readonly clock: Clock;
  private readonly isNewestFirst: boolean;
  private readonly found: Match[] = [];
  /** The last of the found tasks, once there are enough. */
  private last: Position | undefined;
  private sinceMs: number;
  private readonly untilMs: number;
  /** Whether queued or delayed tasks may match. If not, a backlog is skipped without calling the filter. */
  private readonly wantsBacklog: boolean;
  /** Whether only suspended tasks may match. Then one byte rules out each of the others. */
  private readonly wantsOnlyQuestions: boolean;

  constructor(selection: Selection, limit: number, clock: Clock) {
    const { states } = selection;
    this.selection = selection;
    this.limit = limit;
    this.clock = clock;
    this.isNewestFirst = selection.order === NEWEST_FIRST;
    this.sinceMs = Number(selection.sinceMs);
    this.untilMs = Number(selection.untilMs) || Infinity;
    this.wantsBacklog =
      states.length === 0 || states.includes(TaskState.QUEUED) || states.includes(TaskState.DELAYED);
    this.wantsOnlyQuestions = states.length > 0 && states.every((state) => state === TaskState.SUSPENDED);
  }

  /** Scans the shards, and returns at most `limit` matches, in order. */
  *scan(owners: readonly OwnerView[]): Sliced<readonly Match[]> {
    let budget = SLICE_WORK;
    for (const owner of owners) {
      if (!this.mayBeOnPage(owner.shard)) continue;
      const filter = new TaskFilter(owner, this.selection, this.clock.now());
      for (const [first, stop] of this.rangesOf(owner)) {
        for (let slot = first; slot !== stop;) {
          const before = filter.work;
          const next = this.scanRange(owner, filter, slot, stop, budget);
          budget -= Math.abs(next - slot) + filter.work - before;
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

  private mayBeOnPage(shard: number): boolean {
    if (this.isNewestFirst) return true;
    return shard >= (this.selection.after?.shard ?? 0) && shard <= (this.last?.shard ?? Infinity);
  }

  /** The slots in the order of the scan. Each range has its first slot, and the slot beyond its last one. */
  private rangesOf(owner: OwnerView): (readonly [number, number])[] {
    const { mailbox, serialKey } = this.selection;
    if (mailbox !== '' && serialKey !== '')
      return owner.queues.serialKeys.slotsOf(mailbox, serialKey).map((slot) => [slot, slot + 1]);
    const { newest, end } = owner.state.tasks;
    return this.isNewestFirst
      ? [
          [newest, -1],
          [end - 1, newest],
        ]
      : [
          [newest + 1, end],
          [0, newest + 1],
        ];
  }

  /** Scans from `first` up or down to `stop`, or until the budget is spent. Returns the next slot. */
  private scanRange(
    owner: OwnerView,
    filter: TaskFilter,
    first: number,
    stop: number,
    budget: number,
  ): number {
    const { state, accepted, order } = owner.state.tasks;
    const { deliveredAt } = owner.log.uncommitted;
    const { wantsBacklog, wantsOnlyQuestions, untilMs } = this;
    let { sinceMs } = this;
    const step = stop > first ? 1 : -1;
    const end = first + step * Math.min(Math.abs(stop - first), Math.ceil(budget));
    const maxWork = filter.work + budget;
    for (let slot = first; slot !== end; slot += step) {
      if (wantsOnlyQuestions && state[slot] !== State.suspended) continue;
      const acceptedAt = accepted[slot]!;
      if (acceptedAt < sinceMs || acceptedAt >= untilMs) continue;
      // A delivered task is running, although its lease may never be written.
      if (!wantsBacklog && state[slot] === State.queued && deliveredAt[slot] === 0) continue;
      const position = { acceptedAt, shard: owner.shard, order: order[slot]! };
      if (this.isOnPage(position) && filter.matches(slot)) {
        this.found.push({ ...position, owner, slot, filter });
        if (this.found.length >= 2 * this.limit) this.trim();
        ({ sinceMs } = this);
      }
      if (filter.work >= maxWork) return slot + step;
    }
    return end;
  }

  private isOnPage(position: Position): boolean {
    const { after, order } = this.selection;
    if (after && order.compare(position, after) <= 0) return false;
    return !this.last || order.compare(position, this.last) < 0;
  }

  private trim(): void {
    const { found, limit } = this;
    found.sort(this.selection.order.compare);
    if (found.length < limit) return;
    found.length = limit;
    this.last = found.at(-1)!;
    if (this.isNewestFirst) this.sinceMs = this.last.acceptedAt;
  }
}
