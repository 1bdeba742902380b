import type { Increase, Report } from '../../../core/cost/account.ts';
import { NO_INCREASE } from '../../../core/cost/account.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { History } from '../../../history/history.ts';
import type { Clock } from '../../../std/clock.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { COST_ENTRY_LEVEL } from '../../../wire/feature-level.ts';
import { NO_BYTES } from '../../../wire/native/frames/delivery.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import type { CostEntrySource } from '../../../wire/native/streams/cost-entry.ts';
import type { RecordSource } from '../../../wire/native/streams/task-record.ts';
import { readTaskRecord, withoutPayloads } from '../../../wire/native/streams/task-record.ts';
import { writeResult } from '../../../wire/native/tasks/result.ts';
import { ResultFieldsScan } from '../../../wire/native/tasks/result-fields.ts';
import { addresseeOf, bodyOf } from '../base/task-fields.ts';
import { leaseKey } from '../queues/aborted-leases.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { SummaryBatcher } from './summary-batcher.ts';

/** The memory for the tasks of aborted leases, in bytes, and what each one takes besides its fields. */
const ABORTED_BYTES = { max: 8 * 1024 * 1024, each: 512 };

/** A row that has only a cost entry has these fields of a record empty. */
const EMPTY = {
  events: NO_BYTES,
  eventCount: 0,
  result: NO_BYTES,
  startedAt: 0,
  payloadBytes: 0,
  resultBytes: 0,
};

/** A report that has been counted in the ledger. */
interface Counted {
  readonly slot: number;
  readonly lease: LeaseId;
  readonly report: Report;
  readonly increase: Increase;
}

/** A task without its payload. A row has all of these fields, so that each erasure of the task also finds the row. */
interface Spender extends Pick<RecordSource, 'task' | 'acceptedAt' | 'isMetadataOmitted'> {
  readonly mailbox: string;
}

/** The task of an aborted lease. */
export interface AbortedTask extends Spender {
  readonly leaseKey: string;
}

/** Options of {@link CostEntries}. */
export interface CostEntriesOptions {
  readonly state: ShardState;
  readonly leaseTable: LeaseTable;
  readonly summaries: SummaryBatcher;
  readonly history: History;
  readonly clock: Clock;
  readonly featureLevel: () => number;
}

/**
 * Passes each increase of a task's cost to the search index, with the time of its report. So a sum does not depend on
 * how, when or how often the task ends.
 */
export class CostEntries {
  private readonly options: CostEntriesOptions;
  private readonly fields = new ResultFieldsScan();
  private readonly result = new ByteWriter();
  /** By {@link leaseKey}. */
  private readonly abortedTasks = new BoundedCache<AbortedTask>(
    ABORTED_BYTES.max,
    ({ task }) => ABORTED_BYTES.each + task.length,
  );
  private held: Counted | undefined;

  constructor(options: CostEntriesOptions) {
    this.options = options;
  }

  /** Adds the report of a task's holder. */
  add(counted: Counted): void {
    if (this.needsRow(counted.increase)) this.write(this.spenderAt(counted.slot), entryOf(counted));
  }

  /** Like {@link add}, for a settlement: if its task ends before {@link flush}, the summary takes the entry. */
  hold(counted: Counted): void {
    this.held = counted;
  }

  /** Call after a settlement. */
  flush(): void {
    const { held } = this;
    this.held = undefined;
    if (held) this.add(held);
  }

  /** The entry for the summary of the task in this slot. */
  take(slot: number): Increase | undefined {
    const { held } = this;
    if (!this.isOn) return undefined;
    if (held?.slot !== slot) return NO_INCREASE;
    this.held = undefined;
    return held.increase;
  }

  /** Call when the holder of a task is told to abort. The handler may report more after the task has left its slot. */
  aborted(slot: number): void {
    const { state, leaseTable } = this.options;
    if (!this.isOn || state.tasks.kind[slot] !== Kind.task) return;
    const spender = this.spenderAt(slot);
    const { task, isMetadataOmitted = false } = readTaskRecord(withoutPayloads({ ...EMPTY, ...spender }));
    const key = leaseKey(leaseTable.leaseOf(slot));
    // A copy, because a small buffer may be a part of a large one.
    this.abortedTasks.set(key, { ...spender, task: new Uint8Array(task), isMetadataOmitted, leaseKey: key });
  }

  /** Adds the report of an aborted lease, unless its task was erased. */
  addLate(counted: Omit<Counted, 'slot'>): void {
    const task = this.needsRow(counted.increase) && this.abortedTasks.get(leaseKey(counted.lease));
    if (task) this.write(task, entryOf(counted));
  }

  /** Call before the task of a lost worker is requeued. */
  workerLost(slot: number): void {
    const { state, leaseTable } = this.options;
    if (!this.isOn || state.tasks.kind[slot] !== Kind.task) return;
    const report = nameOf(leaseTable.leaseOf(slot));
    this.write(this.spenderAt(slot), { ...NO_INCREASE, report, isLost: true });
  }

  /** The tasks whose aborted leases may still report. */
  tasksOfAbortedLeases(): AbortedTask[] {
    return this.abortedTasks.values();
  }

  /** Keeps later reports of the aborted lease with this {@link leaseKey} from the index. */
  erase(key: string): void {
    this.abortedTasks.delete(key);
  }

  private get isOn(): boolean {
    const { history, featureLevel } = this.options;
    return history.index !== undefined && featureLevel() >= COST_ENTRY_LEVEL;
  }

  private needsRow({ cost = 0, estimatedCost }: Increase): boolean {
    return cost + estimatedCost > 0 && this.isOn;
  }

  private spenderAt(slot: number): Spender {
    const { state } = this.options;
    return {
      mailbox: addresseeOf(state, slot),
      task: bodyOf(state, slot),
      acceptedAt: state.tasks.accepted[slot]!,
    };
  }

  private write(spender: Spender, costEntry: CostEntrySource): void {
    const { summaries, clock } = this.options;
    const { fields, result } = this;
    const { mailbox, task } = spender;
    const now = clock.now();
    fields.read(task, 0, task.length);
    if (!summaries.admit(mailbox, Math.max(0, task.length - fields.payloadBytes), now)) return;
    const outcome = { to: mailbox, outcome: 0, executor: '', error: '', attempts: 0, finishedAtMs: now };
    result.clear();
    writeResult(result, task, fields, outcome, undefined);
    summaries.add({ ...EMPTY, ...spender, result: result.written(), costEntry }, 0);
  }
}

function entryOf({ lease, report, increase }: Omit<Counted, 'slot'>): CostEntrySource {
  return { ...increase, report: `${nameOf(lease)}/${report.cost}` };
}

function nameOf(lease: LeaseId): string {
  return `${leaseKey(lease)}/${lease.epoch}`;
}
