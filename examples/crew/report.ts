import Table from 'cli-table3';
import type { Card } from './librarian.ts';
import { singleLine } from './program.ts';

/** The answers for one text. */
export interface Row {
  readonly file: string;
  readonly summary: string;
  /** The agent that wrote the summary. */
  readonly by: string;
  readonly card: Card | undefined;
  /** Milliseconds from the request to the result. */
  readonly summaryMs: number;
  readonly cardMs: number;
}

/** How many rows to show. */
const ROWS = 10;
const SUMMARY = 80;
const WIDTHS = { file: 26, terms: 22, words: 8, ms: 15 };

/** The rows as a table that fits into the terminal. */
export function tableOf(rows: readonly Row[], columns: number): string {
  const width = Math.max(100, Math.min(columns, 160));
  const rest = Object.values(WIDTHS).reduce((sum, one) => sum + one, 0) + 6;
  const table = new Table({
    head: ['text', 'summary', 'terms', 'words', 'latency (ms)'],
    colWidths: [WIDTHS.file, width - rest, WIDTHS.terms, WIDTHS.words, WIDTHS.ms],
    wordWrap: true,
    style: { head: [], border: [] },
  });
  for (const { file, summary, by, card, summaryMs, cardMs } of rows.slice(0, ROWS)) {
    const short = summary.length > SUMMARY ? `${summary.slice(0, SUMMARY)}…` : summary;
    const cell = singleLine(short);
    table.push([
      singleLine(file),
      by === '' ? cell : `${cell} (${by})`,
      card?.terms.join(', ') ?? '',
      `${card?.words ?? ''}`,
      `${summaryMs.toFixed(1)} / ${cardMs.toFixed(1)}`,
    ]);
  }
  const more = rows.length > ROWS ? `\n… and ${rows.length - ROWS} more.` : '';
  return table.toString() + more;
}

/** How long requests took, as text. */
export function latencies(name: string, values: readonly number[]): string {
  const sorted = [...values].sort((a, b) => a - b);
  const at = (share: number): string => (sorted[Math.ceil(sorted.length * share) - 1] ?? 0).toFixed(1);
  return `${name.padEnd(14)} p50 ${at(0.5)} ms, p90 ${at(0.9)} ms, slowest ${at(1)} ms, from request to result`;
}
