import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { againstDbos } from '../steps/against-dbos.ts';
import { longRuns } from '../steps/long-runs.ts';
import type { Part } from '../steps/part.ts';
import { sleeping } from '../steps/sleeping.ts';
import { withoutSteps } from '../steps/without-steps.ts';

/** The parts in the order of the page, by the names that `--match` selects. */
const PARTS = { dbos: againstDbos, 'long-runs': longRuns, sleeping, 'without-steps': withoutSteps };

/** Measures durable steps with the Python SDK. */
export async function steps(rig: Rig): Promise<Report> {
  const parts = new Map<string, Part>();
  for (const [name, measure] of Object.entries(PARTS))
    if (name.includes(rig.match)) parts.set(name, await measure(rig));
  const all = [...parts.values()];
  return {
    text: all.map(({ text }) => text.trim()).join('\n\n'),
    results: all.flatMap(({ results }) => results),
    tables: all.flatMap(({ tables }) => tables),
    charts: [],
    raw: Object.fromEntries([...parts].map(([name, { raw }]) => [name, raw])),
  };
}
