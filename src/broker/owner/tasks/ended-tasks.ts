import type { ShardState } from '../../../core/shard/state.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { History } from '../../../history/history.ts';
import { INDEXED_PAYLOAD_BYTES } from '../../../history/history.ts';
import { ByteWriter, textOf } from '../../../wire/codec/bytes.ts';
import { NO_BYTES } from '../../../wire/native/frames/delivery.ts';
import type { ResultOutcome, ResultPayload } from '../../../wire/native/tasks/result.ts';
import { writeResult } from '../../../wire/native/tasks/result.ts';
import type { RecordSource } from '../../../wire/native/streams/task-record.ts';
import { ResultFieldsScan } from '../../../wire/native/tasks/result-fields.ts';
import type { FailedAttempt } from '../../../wire/records/failure-list.ts';
import { storableErrors } from '../../../wire/native/streams/storable-record.ts';
import type { EventWaiters } from '../streams/event-waiters.ts';
import type { CleanupWriter } from '../streams/cleanup-writer.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { CostEntries } from './cost-entries.ts';
import type { FailureWriter } from './failure-writer.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { TaskContents } from '../offload/task-contents.ts';
import type { SummaryBatcher } from './summary-batcher.ts';
import { addresseeOf, currentBodyOf, fieldsOf, offloadedPayloadBytes } from '../base/task-fields.ts';
import type { TreeWriter } from '../trees/tree-writer.ts';

/** How many bytes of summaries may wait for their offloaded payloads. Further summaries are indexed without payloads. */
const MAX_LOADING_BYTES = 16 * 1024 * 1024;

type Ending = Pick<ResultOutcome, 'to' | 'finishedAtMs'>;

/** Options of {@link EndedTasks}. */
export interface EndedTasksOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly contents: TaskContents;
  readonly leaseTable: LeaseTable;
  readonly events: EventWriter;
  readonly cleanups: CleanupWriter;
  readonly failures: FailureWriter;
  readonly waiters: EventWaiters;
  readonly summaries: SummaryBatcher;
  readonly costEntries: CostEntries;
  readonly trees: TreeWriter;
  readonly history: History;
}

/**
 * Passes each task that ends to the history, and publishes its cleanups. Waiting readers get the result from the task record or,
 * if the task is not retained, from here.
 */
export class EndedTasks {
  private readonly options: EndedTasksOptions;
  private readonly fields = new ResultFieldsScan();
  private readonly result = new ByteWriter();
  /** The summaries that wait for their offloaded payloads, each with the end of its task. */
  private readonly loading = new Map<RecordSource, Ending>();
  private loadingBytes = 0;

  constructor(options: EndedTasksOptions) {
    this.options = options;
  }

  /**
   * Call before the operation that ends the task is written, and while its lease still exists. `isPosted` says that the
   * preceding operation has sent the result to the requester. `failure` is the attempt that ends the task, if it failed.
   * `isOnlyKept` says that the record has room for the result only in the kept result, which must follow.
   */
  add(
    slot: number,
    outcome: ResultOutcome,
    output: ResultPayload | undefined,
    isPosted: boolean,
    failure?: FailedAttempt,
    isOnlyKept = false,
  ): void {
    this.record(slot, outcome, output, isPosted, failure, isOnlyKept);
    // Last, because a task record takes its result from the preceding outbox message.
    this.options.cleanups.publish(slot, outcome.outcome, outcome.finishedAtMs);
  }

  private record(
    slot: number,
    outcome: ResultOutcome,
    output: ResultPayload | undefined,
    isPosted: boolean,
    failure: FailedAttempt | undefined,
    isOnlyKept: boolean,
  ): void {
    const { state, logWriter, leaseTable, events, waiters, summaries, trees, history } = this.options;
    const { tasks } = state;
    const { fields } = this;
    if (tasks.kind[slot] !== Kind.task) return;
    const task = currentBodyOf(state, slot);
    fields.read(task, 0, task.length);
    const eventCount = events.count(slot);
    const ledger = trees.ledgerOf(slot);
    const isRoot = (ledger?.nodes.length ?? 0) > 0 || ledger?.formerRoots !== undefined;
    const isRetained = eventCount > 0 || isRoot || fields.retain;
    const outputBytes = output ? output.payloadEnd - output.payloadStart : 0;
    const isIndexed = summaries.admit(
      outcome.to,
      summaryBytes(task.length, outputBytes),
      outcome.finishedAtMs,
    );
    if (!isRetained && !isIndexed && !waiters.has(slot)) return;
    this.result.clear();
    writeResult(this.result, task, fields, outcome, output);
    const result = this.result.written();
    const startedAt = leaseTable.since(slot);
    const failures = this.options.failures.end(slot, failure, isRetained);
    if (isRetained) {
      const id = textOf(task, fields.idStart, fields.idEnd);
      const ending = { mailbox: outcome.to, id, startedAt, result: isPosted ? undefined : result };
      if (isOnlyKept) logWriter.record.retainKept(tasks.order[slot]!, tasks.tag[slot]!, slot, ending);
      else logWriter.record.retain(tasks.order[slot]!, tasks.tag[slot]!, slot, ending);
    } else if (waiters.has(slot)) waiters.ending(slot, Buffer.from(result));
    if (!isIndexed) return;
    const summary = {
      events: NO_BYTES,
      eventCount,
      task,
      result,
      acceptedAt: tasks.accepted[slot]!,
      startedAt,
      payloadBytes: offloadedPayloadBytes(state, slot) || fields.payloadBytes,
      resultBytes: output ? Number(output.payloadRef?.size ?? outputBytes) : 0,
      failures,
      costEntry: this.options.costEntries.take(slot),
      reportedCost: ledger?.reportedCost,
    };
    if (!history.storesPayloads(outcome.to)) summaries.add(storableErrors(history, outcome.to, summary), 0);
    else if (state.offloaded.lengthOf(slot) > 0 && this.loadingBytes < MAX_LOADING_BYTES)
      this.addOffloaded(slot, { ...summary, result: Buffer.from(result) }, outcome);
    else summaries.add(summary, INDEXED_PAYLOAD_BYTES);
  }

  /** Passes all summaries to the index, without waiting for offloaded payloads. */
  flush(): void {
    for (const summary of this.loading.keys()) this.addLoaded(summary);
    this.options.summaries.flush();
  }

  /** The summaries that wait for their offloaded payloads, each with the end of its task. */
  waitingSummaries(): [RecordSource, Ending][] {
    return [...this.loading];
  }

  /** Drops the unstored record of a task that runs again. Stored late, it could replace the record of the next end. */
  dropRecord(mailbox: string, id: string): void {
    const { state, logWriter } = this.options;
    const stale = state.records.get(mailbox, id);
    if (stale) logWriter.record.archived(stale.mailbox, stale.id, stale.sequence);
  }

  /** Like {@link dropRecord}, for the task in this slot. */
  dropRecordOf(slot: number): void {
    const { state } = this.options;
    this.dropRecord(addresseeOf(state, slot), fieldsOf(state, slot).id);
  }

  /** Keeps one of the {@link waitingSummaries} from the index. */
  dropSummary(summary: RecordSource): void {
    this.loading.delete(summary);
  }

  private addOffloaded(slot: number, summary: RecordSource, { to, finishedAtMs }: Ending): void {
    const { state, contents } = this.options;
    const bytes = state.entryBytes(slot) + summary.result.length;
    this.loading.set(summary, { to, finishedAtMs });
    this.loadingBytes += bytes;
    contents.loadBody(slot, (_error, task) => {
      this.loadingBytes -= bytes;
      this.addLoaded(summary, task);
    });
  }

  private addLoaded(summary: RecordSource, task = summary.task): void {
    const { summaries } = this.options;
    const ending = this.loading.get(summary);
    this.loading.delete(summary);
    const bytes = summaryBytes(task.length, summary.result.length);
    if (ending && summaries.admit(ending.to, bytes, ending.finishedAtMs))
      summaries.add({ ...summary, task }, INDEXED_PAYLOAD_BYTES);
  }
}

/** The approximate size of the summary of a task and a result of these sizes. */
function summaryBytes(taskBytes: number, resultBytes: number): number {
  return Math.min(taskBytes, INDEXED_PAYLOAD_BYTES) + Math.min(resultBytes, INDEXED_PAYLOAD_BYTES);
}
