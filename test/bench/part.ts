import type { Report } from './report.ts';
import type { Rig } from './rig.ts';
import { roundsNote } from './rounds.ts';

/** The share of one measurement in a page that has several. */
export type Part = Pick<Report, 'text' | 'tables' | 'raw'> & Partial<Pick<Report, 'results'>>;

/** Runs the parts whose names `--match` selects, and joins them in the order of `parts`. */
export async function measureParts(
  rig: Rig,
  parts: Readonly<Record<string, (rig: Rig) => Promise<Part>>>,
): Promise<Report> {
  const measured = new Map<string, Part>();
  for (const [name, measure] of Object.entries(parts))
    if (name.includes(rig.match)) measured.set(name, await measure(rig));
  if (measured.size === 0)
    throw new Error(`--match ${rig.match} selects none of the parts: ${Object.keys(parts).join(', ')}`);
  const all = [...measured.values()];
  return {
    text: [roundsNote(rig), ...all.flatMap(({ text }) => text.trim() || [])].join('\n\n'),
    results: all.flatMap(({ results = [] }) => results),
    tables: all.flatMap(({ tables }) => tables),
    charts: [],
    raw: Object.fromEntries([...measured].map(([name, { raw }]) => [name, raw])),
  };
}
