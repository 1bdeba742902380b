import type { History } from '../../../history/history.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { Clock } from '../../../std/clock.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import type { RecordSource } from '../../../wire/native/streams/task-record.ts';
import { writeTaskRecord } from '../../../wire/native/streams/task-record.ts';
import type { LogWriter } from '../log/log-writer.ts';

/** The field number of `agenthub.v1.TaskRecords.records`. */
const RECORDS = 1;
/** The size of a batch after which further tasks of the same event loop tick are skipped, in bytes. */
const MAX_BATCH_BYTES = 8 * 1024 * 1024;

/** Options of {@link SummaryBatcher}. */
export interface SummaryBatcherOptions {
  readonly history: History;
  readonly logWriter: LogWriter;
  readonly clock: Clock;
  readonly metrics: Metrics;
}

/** Collects the summaries of the tasks that end in one event loop tick, and indexes them when the ends are committed. */
export class SummaryBatcher {
  private readonly options: SummaryBatcherOptions;
  private readonly batch = new ByteWriter();
  private added = 0;
  private skipped = 0;
  /** When the first and the last task of the tick ended, in Unix milliseconds. */
  private since = 0;
  private until = 0;
  private isScheduled = false;
  private hasCost = false;

  constructor(options: SummaryBatcherOptions) {
    this.options = options;
  }

  /** Call for each task that ends, and each cost entry. Returns whether its summary, of about `bytes`, must be passed to {@link add}. */
  admit(mailbox: string, bytes: number, now: number): boolean {
    const { history, clock } = this.options;
    if (!history.index) return false;
    if (!this.isScheduled) {
      this.isScheduled = true;
      this.since = this.until = now;
      clock.soon(() => this.flush());
    }
    this.since = Math.min(this.since, now);
    this.until = Math.max(this.until, now);
    if (this.batch.length < MAX_BATCH_BYTES && history.index.admit(mailbox, bytes)) return true;
    this.skipped++;
    return false;
  }

  /** Adds a summary with at most that many bytes of each payload. */
  add(summary: RecordSource, maxPayloadBytes: number): void {
    const { batch } = this;
    batch.u8((RECORDS << 3) | 2);
    const lengthAt = batch.reserveLength();
    writeTaskRecord(batch, summary, maxPayloadBytes, maxPayloadBytes);
    batch.setLength(lengthAt);
    this.added++;
    this.hasCost ||= Boolean(summary.costEntry?.cost);
  }

  /** Passes the summaries so far to the index, once the log writer has committed everything before them. */
  flush(): void {
    const { history, logWriter, metrics } = this.options;
    const { added, skipped, since, until, hasCost } = this;
    if (!this.isScheduled) return;
    const batch = this.batch.take();
    this.isScheduled = this.hasCost = false;
    this.added = this.skipped = 0;
    logWriter.after(
      () => {
        if (added > 0) history.index?.add(batch, added, hasCost);
        if (skipped > 0) history.index?.skip(skipped, since, until);
        metrics.historySummaries.of('added').add(added);
        metrics.historySummaries.of('skipped').add(skipped);
      },
      // A fenced owner can't know whether its last record was committed.
      () => history.index?.skip(added + skipped, since, until),
    );
  }
}
