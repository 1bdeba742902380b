import type { Fairness } from '../../../core/shard/fair-turns.ts';
import type { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import type { Limit } from '../../../core/throttles.ts';
import { ChurnMap } from '../../../std/collections/churn-map.ts';
import type { KeyUsageOptions } from './key-usage.ts';
import { KeyUsage } from './key-usage.ts';
import type { RunKey } from './run-costs.ts';

/** One call of {@link KeyLimits.prune} visits this many keys, and this share of all. */
const PRUNED_KEYS = 1000;
const PRUNED_SHARE = 1 / 8;

/** Options of {@link KeyLimits}. */
export interface KeyLimitsOptions extends KeyUsageOptions {
  readonly fairnessOf: (slot: number) => Fairness;
}

/** The limits of a mailbox that apply to each fairness key. Only a key that uses or waits for them has any state. */
export class KeyLimits {
  private readonly options: KeyLimitsOptions;
  private limits: readonly Limit[] = [];
  private readonly byName = new Map<string, KeyUsage>();
  private readonly byRun = new ChurnMap<RunKey, KeyUsage>();
  /** The key that {@link admit} has last blocked the mailbox for. */
  private asking: KeyUsage | undefined;
  /** Where {@link prune} continues. */
  private unpruned: MapIterator<KeyUsage> | undefined;

  constructor(options: KeyLimitsOptions) {
    this.options = options;
  }

  /** The number of keys that have state. */
  get size(): number {
    return this.byName.size;
  }

  /** Whether anything counts against the limits. */
  get hasUsage(): boolean {
    return this.byName.values().some((key) => key.hasUsage);
  }

  /** Whether the next task waits for the first response about a shared limit. */
  get awaitsGrant(): boolean {
    return this.asking?.awaitsGrant === true;
  }

  /** The most that any key uses of one of the limits. */
  highestUsage({ perMs, countsCost }: Limit): number {
    let highest = 0;
    for (const { meters } of this.byName.values()) {
      const meter = meters.find(({ limit }) => limit.perMs === perMs && limit.countsCost === countsCost);
      highest = Math.max(highest, meter?.used() ?? 0);
    }
    return highest;
  }

  /** Replaces the limits. Running tasks and the usage of the current period count against the new ones. */
  configure(limits: readonly Limit[]): void {
    // A change for any other mailbox also gets here, and must not visit all keys.
    if (JSON.stringify(limits) === JSON.stringify(this.limits)) return;
    this.limits = limits;
    for (const key of this.byName.values()) {
      key.configure(limits);
      key.changed();
    }
  }

  /**
   * Whether the limits of its key let a task start. If they are used up, the task is `parked`: it leaves the round
   * until they may have room.
   */
  admit(slot: number, cost: number, ready: Pick<ReadyQueues, 'throttle'>): 'admitted' | 'blocked' | 'parked' {
    if (this.limits.length === 0) return 'admitted';
    const key = this.keyOf(slot);
    const ms = key.wait(cost);
    if (ms === 0 && key.request(cost)) return 'admitted';
    // If the next keys went first, all of them would ask for credit for one free worker.
    if (ms === 0 && key.awaitsGrant) {
      this.asking = key;
      return 'blocked';
    }
    key.block(ms === 0 || key.isBlocked ? Infinity : ms, ready.throttle(slot));
    return 'parked';
  }

  /** The key of a task, if that key has any state. */
  find(slot: number): KeyUsage | undefined {
    return this.size === 0 ? undefined : this.byName.get(this.options.fairnessOf(slot).fairnessKey);
  }

  /** The key of a running task, if it is counted. */
  of(run: RunKey): KeyUsage | undefined {
    return this.byRun.size === 0 ? undefined : this.byRun.get(run);
  }

  /** Counts a delivery. A task that `runs` counts until it has {@link ended}. */
  start(slot: number, cost: number, now: number, runs: boolean): void {
    if (this.limits.length === 0) return;
    const key = this.keyOf(slot);
    for (const meter of key.meters) meter.start(cost, now);
    if (runs) this.addRun(slot, key, true);
  }

  /** Counts a task that has started earlier, unless it counts already. */
  addRunning(slot: number, hasSlot: boolean): void {
    if (this.limits.length === 0 || this.byRun.has(slot)) return;
    this.addRun(slot, this.keyOf(slot), false);
    if (hasSlot) this.changeSlots(slot, 1);
  }

  /** Call when a running task takes or gives up its slot. */
  changeSlots(run: RunKey, change: 1 | -1): void {
    const key = this.of(run);
    if (!key) return;
    key.slots += change;
    for (const { window, credit } of key.meters) if (!window) credit?.changed();
    if (change < 0) key.changed();
  }

  /** Lets a run continue under another name. */
  rename(run: RunKey, to: RunKey): void {
    const key = this.of(run);
    if (!key) return;
    this.byRun.delete(run);
    this.byRun.set(to, key);
    key.changed();
  }

  /** Removes a run, which must have its slot. */
  ended(run: RunKey): void {
    const key = this.of(run);
    if (!key) return;
    this.changeSlots(run, -1);
    this.byRun.delete(run);
    key.runs--;
  }

  /** Forgets idle keys. Of very many keys, it visits only a part. Call periodically. */
  prune(): void {
    const keys = this.unpruned ?? this.byName.values();
    let left = PRUNED_KEYS + PRUNED_SHARE * this.size;
    for (const key of keys) {
      if (key.runs === 0 && !key.isBlocked && !key.hasUsage && !(key === this.asking && key.awaitsGrant)) {
        key.close();
        this.byName.delete(key.name);
      }
      if (--left <= 0) break;
    }
    this.unpruned = left <= 0 ? keys : undefined;
  }

  /** Ends all waits, and returns the credit of shared limits. */
  close(): void {
    for (const key of this.byName.values()) key.close();
  }

  private addRun(slot: number, key: KeyUsage, hasSlot: boolean): void {
    this.byRun.set(slot, key);
    key.runs++;
    if (hasSlot) key.slots++;
  }

  private keyOf(slot: number): KeyUsage {
    const { fairnessKey, fairnessWeight } = this.options.fairnessOf(slot);
    let key = this.byName.get(fairnessKey);
    if (!key) this.byName.set(fairnessKey, (key = new KeyUsage(fairnessKey, this.options)));
    key.weigh(this.limits, fairnessWeight);
    return key;
  }
}
