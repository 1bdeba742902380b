import type { CostSum } from '../../core/cost/sums.ts';
import { CostSums } from '../../core/cost/sums.ts';
import { namespaceOf } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import { asBuffer, textOf } from '../../wire/codec/bytes.ts';
import { Scanner } from '../../wire/codec/scanner.ts';
import { COST_ENTRY_FIELD, CostEntryField } from '../../wire/native/streams/cost-entry.ts';
import type { CostGap, CostPart, CostQuery } from '../cost-query.ts';
import { SLICE_MS } from './search.ts';
import { RECORD, RESULT, TASK } from './summary.ts';
import type { RowBatch } from './summary-table.ts';

/** A part ends after this many milliseconds, so that other searches get their turn, and the indexer answers in time. */
const PART_MS = 1000;
/** The lost workers of a minute are one gap, which bounds the size of a part. */
const MINUTE_MS = 60_000;
/** `agenthub.v1.Outcome.FAILED` and `EXPIRED`. Loading generated code would delay every start of the thread. */
const FAILURES = [2, 4];

/** What a sum needs of a row. Reading a whole `Summary` takes twice as long. */
interface CostRow extends CostSum {
  mailbox: string;
  fairnessKey: string;
  requester: string;
  endedMs: number;
  hasEntry: boolean;
  isLost: boolean;
}

const outer = new Scanner();
const inner = new Scanner();

/** Sums the first batches of a scan, in bounded time, and without blocking the thread for long. */
export async function sumPart(
  batches: Iterable<RowBatch>,
  query: CostQuery,
  clock: Clock,
): Promise<Omit<CostPart, 'sinceMs'>> {
  const sums = new CostSums(query);
  let unknown: CostGap | undefined;
  const losses = new Map<number, CostGap>();
  let restUntilMs: number | undefined;
  const partEnd = clock.elapsed() + PART_MS;
  let sliceEnd = clock.elapsed() + SLICE_MS;
  for (const { rows, lowestMs } of batches) {
    for (const bytes of rows) {
      const row = readRow(asBuffer(bytes), query);
      if (!matches(row, query)) continue;
      const minute = Math.floor(row.endedMs / MINUTE_MS);
      if (row.isLost) losses.set(minute, extended(losses.get(minute), 'worker_lost', row.endedMs));
      else sums.add(row[query.groupBy], row);
      if (!row.hasEntry) unknown = extended(unknown, 'old_version', row.endedMs);
    }
    const now = clock.elapsed();
    if (now < sliceEnd) continue;
    if (now >= partEnd) {
      restUntilMs = lowestMs;
      break;
    }
    await new Promise<void>((resolve) => clock.soon(resolve));
    sliceEnd = clock.elapsed() + SLICE_MS;
  }
  const gaps = [...losses.values(), ...(unknown ? [unknown] : [])];
  return { groups: sums.groups(), total: sums.total, gaps, restUntilMs };
}

function matches(row: CostRow, { namespace, mailbox, fairnessKey, requester }: CostQuery): boolean {
  return (
    (mailbox === undefined || mailbox === row.mailbox) &&
    (fairnessKey === undefined || fairnessKey === row.fairnessKey) &&
    (requester === undefined || requester === row.requester) &&
    namespaceOf(row.mailbox) === namespace
  );
}

function extended(gap: CostGap | undefined, cause: CostGap['cause'], ms: number): CostGap {
  return {
    cause,
    sinceMs: Math.min(ms, gap?.sinceMs ?? ms),
    untilMs: Math.max(ms, gap?.untilMs ?? ms),
  };
}

/** The index has checked the types of these fields. A stub has them too. */
function readRow(bytes: Buffer, query: CostQuery): CostRow {
  const row: CostRow = {
    mailbox: '',
    fairnessKey: '',
    requester: '',
    endedMs: 0,
    hasEntry: false,
    isLost: false,
    tasks: 1,
    failures: 0,
    cost: undefined,
    estimatedCost: 0,
  };
  for (outer.open(bytes, 0, bytes.length); outer.next();) {
    const { field, start, stop } = outer;
    if (field !== RECORD.task && field !== RECORD.result && field !== COST_ENTRY_FIELD) continue;
    inner.open(bytes, start, stop);
    if (field === RECORD.task) readTask(row, query);
    else if (field === RECORD.result) readResult(row);
    else readEntry(row);
  }
  return row;
}

function readTask(row: CostRow, { requester }: CostQuery): void {
  while (inner.next()) {
    const { field, bytes, start, stop } = inner;
    if (field === TASK.to) row.mailbox = textOf(bytes, start, stop);
    else if (field === TASK.fairnessKey) row.fairnessKey = textOf(bytes, start, stop);
    else if (field === TASK.requester && requester !== undefined) row.requester = textOf(bytes, start, stop);
  }
}

function readResult(row: CostRow): void {
  while (inner.next()) {
    if (inner.field === RESULT.outcome) row.failures = FAILURES.includes(inner.value) ? 1 : 0;
    else if (inner.field === RESULT.finishedAtMs) row.endedMs = inner.value;
  }
}

function readEntry(row: CostRow): void {
  row.hasEntry = true;
  while (inner.next()) {
    if (inner.field === CostEntryField.cost) row.cost = inner.value;
    else if (inner.field === CostEntryField.estimatedCost) row.estimatedCost = inner.value;
    else if (inner.field === CostEntryField.report) row.tasks = 0;
    else if (inner.field === CostEntryField.isLost) row.isLost = true;
  }
}
