/*
 * A cost entry says by how much a report has raised the cost of a task. It is a field of a row in the search index: of the
 * summary if the report came with the end of the task, and otherwise of a row of its own, which searches leave out. Every
 * summary has an entry, possibly empty, so one without is from a broker that did not record cost.
 */
import type { Increase } from '../../../core/cost/account.ts';
import type { ByteWriter } from '../../codec/bytes.ts';
import { writeTextField } from '../../codec/fields.ts';

/** The number of the entry's field in an `agenthub.v1.TaskRecord`. */
export const COST_ENTRY_FIELD = 16;
/** The numbers of the entry's own fields. */
export const CostEntryField = { cost: 1, estimatedCost: 2, report: 3, isLost: 4 } as const;

/** What a cost entry is written from. */
export interface CostEntrySource extends Increase {
  /** Set if the row is no summary. It tells the reports of a task apart, because the index ignores exact copies. */
  readonly report?: string;
  /** The row says that a worker was lost with the task, and may have spent more than it has reported. */
  readonly isLost?: boolean;
}

/** Writes the entry as a field of a record. */
export function writeCostEntry(writer: ByteWriter, entry: CostEntrySource): void {
  const { cost, estimatedCost, report, isLost } = entry;
  writer.varint((COST_ENTRY_FIELD << 3) | 2);
  const lengthAt = writer.reserveLength();
  if (cost !== undefined) writeAmount(writer, CostEntryField.cost, cost);
  if (estimatedCost > 0) writeAmount(writer, CostEntryField.estimatedCost, estimatedCost);
  if (report !== undefined) writeTextField(writer, CostEntryField.report, report);
  if (isLost) writeAmount(writer, CostEntryField.isLost, 1);
  writer.setLength(lengthAt);
}

function writeAmount(writer: ByteWriter, field: number, amount: number): void {
  writer.u8(field << 3);
  writer.varint(amount);
}
