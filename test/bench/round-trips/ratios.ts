import { short } from '../figures.ts';
import type { Result } from '../report.ts';
import type { Figures, Language, Level, Load, Row } from './rows.ts';
import { fullNameOf, labelOf, LANGUAGES } from './rows.ts';
import { MAX_STEAL } from './steal.ts';

/** AgentHub's level with default settings. */
const DEFAULT_LEVEL: Level = 'one disk, flushed';
const LEVELS: readonly Level[] = [DEFAULT_LEVEL, 'one disk'];

/** A figure by which rows are compared. */
interface Metric {
  readonly name: string;
  readonly load: Load;
  readonly of: (figures: Figures) => number;
  readonly unit: string;
  readonly moreIsBetter: boolean;
}

const throughput = (load: Load): Metric => ({
  name: `round trips of ${load}`,
  load,
  of: ({ perSecond }) => perSecond,
  unit: '/s',
  moreIsBetter: true,
});
const latency = (name: 'p50' | 'p99'): Metric => ({
  name: `${name} one at a time`,
  load: 'one at a time',
  of: (figures) => figures[`${name}Ms`],
  unit: ' ms',
  moreIsBetter: false,
});
const cpu = (name: string, of: (cpuUs: Figures['cpuUs']) => number): Metric => ({
  name,
  load: '8 KB',
  of: ({ cpuUs }) => of(cpuUs),
  unit: ' µs',
  moreIsBetter: false,
});

/** A comparison of AgentHub with the best of some other rows. */
interface Comparison {
  readonly language: Language;
  /** The level of AgentHub's row. */
  readonly level: Level;
  readonly metric: Metric;
  readonly against: (row: Row) => boolean;
}

/** A comparison whose ratio should be at least `ratio`, or at most that if less is better. */
interface Goal extends Comparison {
  readonly name: string;
  readonly ratio: number;
}

/** The figures of a {@link Comparison}. */
interface Compared {
  readonly ours: number;
  readonly theirs: number;
  readonly best: Row;
  /** Whether one of the two loads had too much CPU steal. */
  readonly isDisturbed: boolean;
}

const GOALS: readonly Goal[] = [
  throughputGoal('Python', 'Celery', 8, ({ name }) => name === 'Celery'),
  throughputGoal('Python', 'the fastest peer', 2, peersIn('Python')),
  throughputGoal('Python', 'RabbitMQ', 1, rabbitMqIn('Python'), '100 KB'),
  ...(['TypeScript', 'Go'] as const).flatMap((language) => [
    throughputGoal(
      language,
      'the bare relay',
      0.6,
      (row) => row.language === language && row.kind === 'ceiling',
    ),
    // BullMQ has no client for Go.
    throughputGoal(language, 'BullMQ', 2, ({ name }) => name === 'BullMQ'),
    throughputGoal(language, 'RabbitMQ', language === 'Go' ? 1 : 1.3, rabbitMqIn(language)),
  ]),
  ...LANGUAGES.flatMap((language) =>
    LEVELS.map((level) => ({
      name: `${language}, p50 one at a time relative to the fastest peer: ${level}`,
      language,
      level,
      metric: latency('p50'),
      against: peersIn(language, level),
      ratio: 1.6,
    })),
  ),
];

/** The ratios that have a goal. A ratio is left out if its rows were not selected, and unknown if one of them failed. */
export function resultsOf(rows: readonly Row[]): Result[] {
  return GOALS.flatMap((goal) => {
    const { name, metric, ratio } = goal;
    const failed = rows.find(
      (row) =>
        (isOurs(row, goal) || goal.against(row)) &&
        row.failure !== undefined &&
        !(metric.load in row.figures),
    );
    if (failed !== undefined) return [{ name, value: `unknown: ${fullNameOf(failed)} failed` }];
    const found = compared(rows, goal);
    if (found === undefined) return [];
    const measured = found.ours / found.theirs;
    const isMet = metric.moreIsBetter ? measured >= ratio : measured <= ratio;
    const target = `${metric.moreIsBetter ? '≥' : '≤'} ${ratio}`;
    const other = found.best.language === goal.language ? labelOf(found.best) : fullNameOf(found.best);
    const verdict = found.isDisturbed ? 'undecided because of CPU steal' : isMet ? 'met' : 'missed';
    return [{ name, value: `${measured.toFixed(2)} × (${other}); goal ${target}: ${verdict}` }];
  });
}

/** The figures in which AgentHub is more than 5 % behind the best peer in the same language, one sentence each. */
export function lossesOf(rows: readonly Row[]): string[] {
  const ofAnyLevel = [
    ...(['1 KB', '8 KB', '100 KB'] as const).map(throughput),
    cpu('total CPU', ({ servers, requester, worker }) => servers + requester + worker),
    cpu('server CPU', ({ servers }) => servers),
  ];
  const comparisons = LANGUAGES.flatMap((language) => [
    ...ofAnyLevel.map((metric) => ({
      language,
      level: DEFAULT_LEVEL,
      metric,
      against: peersIn(language),
      name: metric.name,
    })),
    ...LEVELS.flatMap((level) =>
      [latency('p50'), latency('p99')].map((metric) => ({
        language,
        level,
        metric,
        against: peersIn(language, level),
        name: `${metric.name} (${level})`,
      })),
    ),
  ]);
  return comparisons.flatMap((comparison) => {
    const found = compared(rows, comparison);
    if (found === undefined) return [];
    const { language, name, metric } = comparison;
    const { ours, theirs, best } = found;
    const behind = metric.moreIsBetter ? theirs / ours : ours / theirs;
    if (behind <= 1.05) return [];
    const show = (value: number): string => `${short(value)}${metric.unit}`;
    return [
      `${language}, ${name}: ${labelOf(best)} ${show(theirs)}, AgentHub ${show(ours)} (${behind.toFixed(1)} ×)`,
    ];
  });
}

/** AgentHub's figure and that of the best other row, if both were measured. */
function compared(rows: readonly Row[], comparison: Comparison): Compared | undefined {
  const { load, of, moreIsBetter } = comparison.metric;
  const measured = rows.flatMap((row) => {
    const figures = row.figures[load];
    return figures === undefined ? [] : [{ row, value: of(figures), steal: figures.steal }];
  });
  const ours = measured.find(({ row }) => isOurs(row, comparison));
  const [best] = measured
    .filter(({ row }) => comparison.against(row))
    .toSorted((a, b) => (moreIsBetter ? b.value - a.value : a.value - b.value));
  if (ours === undefined || best === undefined) return undefined;
  const isDisturbed = Math.max(ours.steal, best.steal) > MAX_STEAL;
  return { ours: ours.value, theirs: best.value, best: best.row, isDisturbed };
}

/** In Python, the asyncio API stands for AgentHub. */
function isOurs(row: Row, { language, level }: Comparison): boolean {
  return row.name === 'AgentHub' && row.language === language && row.level === level;
}

function peersIn(language: Language, level?: Level): (row: Row) => boolean {
  return (row) =>
    row.kind === 'peer' && row.language === language && (level === undefined || row.level === level);
}

function rabbitMqIn(language: Language): Goal['against'] {
  return (row) => row.language === language && row.name === 'RabbitMQ';
}

function throughputGoal(
  language: Language,
  other: string,
  ratio: number,
  against: Goal['against'],
  load: Load = '8 KB',
): Goal {
  const name = `${language}, round trips of ${load} relative to ${other}`;
  return { name, language, level: DEFAULT_LEVEL, metric: throughput(load), against, ratio };
}
