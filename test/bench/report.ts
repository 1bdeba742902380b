import type { Chart } from '../../src/cli/bench/svg.ts';
import type { Span } from './load/meter.ts';

/** A single figure, for the table at the top of a page. */
export interface Result {
  readonly name: string;
  readonly value: string;
}

/** A table of figures. */
export interface Table {
  readonly title: string;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** The results of a measurement. */
export interface Report {
  /** The method and its limits, in Markdown. */
  readonly text: string;
  readonly tables: readonly Table[];
  readonly results: readonly Result[];
  readonly charts: readonly Chart[];
  /** All figures, for the JSON file. */
  readonly raw: unknown;
}

/** What a page is about. */
export interface Topic {
  readonly title: string;
  /** The user's question that the page answers. */
  readonly question: string;
}

/** Where, when and with what it was measured. */
export interface RunInfo {
  readonly date: string;
  readonly command: string;
  readonly machine: string;
  readonly versions: string;
  /** CPU steal: the share of CPU time that the hypervisor withheld from this machine. */
  readonly withheld: number;
}

/** The page of a report. @param charts file names of its charts, in order. */
export function page(topic: Topic, report: Report, info: RunInfo, charts: readonly string[]): string {
  const { date, command, machine, versions, withheld } = info;
  const host = `CPU steal ${(withheld * 100).toFixed(1)} %`;
  const blocks = [
    `# ${topic.title}`,
    `<!-- Written by \`${command}\`; do not edit. -->`,
    topic.question,
    ...(report.results.length > 0 ? [resultTable(report.results)] : []),
    ...report.tables.flatMap((table) => [`## ${table.title}`, grid(table.columns, table.rows)]),
    ...charts.map((file, index) => `![${report.charts[index]?.title ?? ''}](${file})`),
    '## Method and limits',
    report.text.trim(),
    [date, `\`${command}\``, machine, versions, ...(withheld > 0 ? [host] : [])].join(' · '),
  ];
  return `${blocks.join('\n\n')}\n`;
}

/** The sentence of a method that states the length of a run. */
export function durations({ warmMs, measureMs }: Span): string {
  return `Each load is measured for ${measureMs / 1000} s after a warm-up of ${warmMs / 1000} s.`;
}

function resultTable(results: readonly Result[]): string {
  return grid(
    ['measurement', 'result'],
    results.map(({ name, value }) => [name, value]),
  );
}

/** A Markdown table. */
export function grid(columns: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`;
  return [line(columns), line(columns.map(() => '---')), ...rows.map(line)].join('\n');
}
