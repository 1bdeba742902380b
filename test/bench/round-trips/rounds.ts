import { median, spread } from '../figures.ts';
import type { Table } from '../report.ts';
import type { Figures, Load, Row } from './rows.ts';
import { fullNameOf, LOADS } from './rows.ts';

/** How often a full run measures every row. A shared machine's speed varies by more than the differences between rows. */
export const ROUNDS = 3;

const ALL_LOADS = Object.keys(LOADS) as Load[];

/** Combines rounds with the same entries. Each load has the figures of its run with the median throughput. */
export function medianRows(rounds: readonly (readonly Row[])[]): Row[] {
  return rounds[0]!.map((first, index) => {
    const runs = rounds.map((rows) => rows[index]!);
    const figures: Row['figures'] = {};
    for (const load of ALL_LOADS) {
      const measured = figuresOf(runs, load);
      const perSecond = median(measured.map((one) => one.perSecond));
      // A load that has failed in any round stays unknown.
      if (measured.length === runs.length)
        figures[load] = measured.find((one) => one.perSecond === perSecond)!;
    }
    return { ...(runs.find(({ failure }) => failure !== undefined) ?? first), figures };
  });
}

/** The lowest and the highest throughput of each row and load. */
export function rangeTable(rounds: readonly (readonly Row[])[]): Table {
  return {
    title: 'Ranges of the round trips a second',
    columns: ['', ...ALL_LOADS],
    rows: rounds[0]!.map((first, index) => {
      const runs = rounds.map((rows) => rows[index]!);
      const rates = ALL_LOADS.map((load) => figuresOf(runs, load).map(({ perSecond }) => perSecond));
      return [fullNameOf(first), ...rates.map((values) => (values.length === 0 ? '–' : spread(values)))];
    }),
  };
}

function figuresOf(runs: readonly Row[], load: Load): Figures[] {
  return runs.flatMap(({ figures }) => figures[load] ?? []);
}
