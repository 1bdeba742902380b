import { ranged } from './figures.ts';
import type { Table } from './report.ts';
import type { Rig } from './rig.ts';

/** How often a full run measures every row. */
const ROUNDS = 3;

/** How long each round measures a row that the README shows. */
export const HEADLINE_MS = 20_000;

/** The results of each row, one for each round. */
export type Runs<Run> = Readonly<Record<string, readonly Run[]>>;

/**
 * Measures each contender once in each round. Every other round has the reverse order, so that a drift of the machine's
 * speed favours none of them.
 */
export async function alternate<Run>(
  rig: Pick<Rig, 'quick' | 'showProgress'>,
  contenders: Readonly<Record<string, () => Promise<Run>>>,
  rounds = ROUNDS,
): Promise<Runs<Run>> {
  const names = Object.keys(contenders);
  const runs = Object.fromEntries(names.map((name): [string, Run[]] => [name, []]));
  for (let round = 1; round <= (rig.quick ? 1 : rounds); round++) {
    for (const name of round % 2 === 1 ? names : names.toReversed()) {
      rig.showProgress(`round ${round}: ${name}`);
      runs[name]!.push(await contenders[name]!());
    }
  }
  return runs;
}

/** Like {@link alternate}, for contenders that measure several rows on one server, and return them by name. */
export async function alternateRows<Run>(
  rig: Pick<Rig, 'quick' | 'showProgress'>,
  contenders: Readonly<Record<string, () => Promise<Readonly<Record<string, Run>>>>>,
): Promise<Runs<Run>> {
  const rows: Record<string, Run[]> = {};
  for (const measured of Object.values(await alternate(rig, contenders)).flat())
    for (const [name, run] of Object.entries(measured)) (rows[name] ??= []).push(run);
  return rows;
}

/** A table with a row for each contender, whose cells have the median and the range. A run may lack a figure. */
export function tableOf<Run>(
  title: string,
  runs: Runs<Run>,
  columns: Readonly<Record<string, (run: Run) => number | undefined>>,
): Table {
  return {
    title,
    columns: ['', ...Object.keys(columns)],
    rows: Object.entries(runs).map(([name, own]) => [
      name,
      ...Object.values(columns).map((figure) => ranged(own.flatMap((run) => figure(run) ?? []))),
    ]),
  };
}

/** The paragraph of a method that explains the cells of {@link tableOf}. */
export function roundsNote({ quick }: Pick<Rig, 'quick'>): string {
  const cells = quick
    ? '**This is a quick run, with one short round. Its figures only show that the benchmark works.**'
    : `Each figure is a median, followed by its range. Unless stated otherwise, there are ${ROUNDS} rounds on new servers, in alternating order.`;
  return `${cells} Servers and clients share the cores and the disk of one machine, so no figure includes a network.`;
}

/** A table of one contender, with a row for each figure. */
export function listOf<Run>(
  title: string,
  runs: readonly Run[],
  figures: Readonly<Record<string, (run: Run) => number>>,
): Table {
  return {
    title,
    columns: ['measurement', 'result'],
    rows: Object.entries(figures).map(([name, figure]) => [name, ranged(runs.map(figure))]),
  };
}

/** Measures one contender in each round. */
export async function repeat<Run>(
  rig: Pick<Rig, 'quick' | 'showProgress'>,
  name: string,
  measure: () => Promise<Run>,
): Promise<readonly Run[]> {
  return (await alternate(rig, { [name]: measure }))[name]!;
}
