import type { ShardState } from '../../../core/shard/state.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import type { Clock } from '../../../std/clock.ts';
import { addresseeOf, fieldsOf } from '../base/task-fields.ts';
import type { LogGroup } from '../log/log-group.ts';
import { PendingTransition } from '../log/uncommitted.ts';
import type { TreeGroup } from '../trees/tree-group.ts';
import type { SubtaskResultsOptions } from './subtask-results.ts';
import type { TaskGroup } from './task-group.ts';

/** How long the survivors of a root are not checked again, in milliseconds. */
const RECHECK_MS = 3_600_000;
/** How many roots are checked at a time. */
const MAX_CHECKS = 200;

/** What {@link KeptLedgers} needs of its owner. */
export interface LedgerOwner {
  readonly serving: boolean;
  readonly state: ShardState;
  readonly log: Pick<LogGroup, 'uncommitted' | 'logWriter'>;
  readonly trees: Pick<TreeGroup, 'movedIn' | 'writer'>;
  readonly tasks: Pick<TaskGroup, 'repairs'>;
  afterForwarded(destinations: () => readonly number[], callback: () => void): void;
}

/**
 * Deletes the ledgers of ended roots when no survivor needs them. The end of a survivor may never be reported: its id may have
 * belonged to another task, or a backup may lack it. So the survivors of an old ledger are looked up.
 */
export class KeptLedgers {
  private readonly owner: LedgerOwner;
  private readonly clock: Clock;
  private readonly options: Pick<SubtaskResultsOptions, 'isAnyUnfinished'>;
  private readonly maxAgeMs: number;
  /** When the survivors of each root were last found, by order. */
  private readonly checkedAt = new BoundedCache<number>(100_000);
  private readonly checking = new Set<number>();

  /** @param maxAgeMs how long after the end of a root its survivors are first looked up */
  constructor(owner: LedgerOwner, clock: Clock, options: KeptLedgers['options'], maxAgeMs: number) {
    this.owner = owner;
    this.clock = clock;
    this.options = options;
    this.maxAgeMs = maxAgeMs;
  }

  /** Call for a kept result that has a ledger, and no pending transition. */
  sweep(slot: number, now: number): void {
    const { state, trees, tasks } = this.owner;
    if (!trees.writer.ledgerOfSurvivors(slot)) {
      if (state.isOnlyLedger(slot)) tasks.repairs.purge(slot, now);
      return;
    }
    const order = state.tasks.order[slot]!;
    const isDue =
      state.deadLetters.get(slot)!.at + this.maxAgeMs <= now &&
      (this.checkedAt.get(order) ?? -Infinity) + RECHECK_MS <= now;
    // A restore may add the survivors after their root.
    const mayBeEarly = trees.movedIn.has(order) || this.checking.has(order);
    if (isDue && !mayBeEarly && this.checking.size < MAX_CHECKS) this.check(slot, order);
  }

  private check(slot: number, order: number): void {
    const { state, trees, log } = this.owner;
    const root = { mailbox: addresseeOf(state, slot), id: fieldsOf(state, slot).id };
    const ledger = trees.writer.ledgerOf(slot)!;
    const [survivors, count] = [ledger.openSurvivors(), ledger.nodes.length];
    const onAnswer = (isAnyUnfinished: boolean | undefined): void => {
      this.checking.delete(order);
      if (isAnyUnfinished !== false) return void this.checkedAt.set(order, this.clock.now());
      const isIdle = state.at(order) === slot && log.uncommitted.transition[slot] === PendingTransition.none;
      const current = this.owner.serving && isIdle ? trees.writer.ledgerOfSurvivors(slot) : undefined;
      if (current?.nodes.length !== count) return;
      trees.writer.change(slot, {
        nodes: current.openSurvivors().map((node) => ({ ...node, isSurvivor: false })),
      });
      log.logWriter.touch();
    };
    this.checking.add(order);
    // A new survivor may still be in the outbox.
    this.owner.afterForwarded(
      () => [...new Set(survivors.map(({ shard }) => shard % state.outbox.shards))],
      () => this.options.isAnyUnfinished(root, survivors, (_error, isAny) => onAnswer(isAny)),
    );
  }
}
