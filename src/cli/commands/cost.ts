import type { CostGap, CostGroup, CostQuery, CostReport } from '../../client/index.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { integerParser, invalidFlag, pastTimeParser } from '../options.ts';
import { time } from '../output/format.ts';
import type { Column } from '../output/output.ts';
import { numberColumn, warn } from '../output/output.ts';
import { warnOfUnknownMailbox } from '../output/suggestions.ts';

interface Flags extends Pick<CostQuery, 'fairnessKey' | 'requester'> {
  readonly by?: 'fairness-key' | 'mailbox';
  readonly since?: number;
  readonly until?: number;
  readonly limit?: number;
}

const DEFAULT_ROWS = 100;

const CAUSES: Readonly<Record<string, string>> = {
  not_started: 'the history had not begun',
  deleted: 'history.maxAgeMs or history.maxBytes has deleted tasks',
  erased: 'tasks were erased',
  lost: 'the search index has missed tasks',
  worker_lost: 'a worker was lost, and may not have reported its last calls',
  old_version: 'the brokers did not record cost yet',
  lagging: 'the indexer has not read that period yet',
};

/** `agenthub cost` */
export function addCost(program: Command, cli: Cli): void {
  const parseTime = pastTimeParser(cli.clock);
  const command = program
    .command('cost')
    .summary('Sum the tasks, failures and reported cost of a period')
    .description(
      'Sum the tasks that ended in a period, their failures, and the cost that handlers reported in it, highest cost first. ESTIMATED has the estimates of steps that ended without a report, which are not part of COST. A time is a duration before now, such as 2h, or ISO 8601, such as 2026-12-24 (UTC). A warning names each period for which the sums may be too low.',
    )
    .argument('[mailbox]', 'only tasks that were sent to this mailbox')
    .choiceOption('--by <group>', 'what each row stands for (default: fairness-key)', [
      'fairness-key',
      'mailbox',
    ])
    .option('--since <time>', 'the start of the period (default: the start of the history)', parseTime)
    .option('--until <time>', 'the end of the period, which it excludes (default: now)', parseTime)
    .option('--fairness-key <key>', 'only tasks with this fairness key')
    .option('--requester <agent>', 'only tasks of this requester')
    .option(
      '--limit <number>',
      `maximum number of rows (default: ${DEFAULT_ROWS}, or all with -o json)`,
      integerParser(1),
    )
    .examples(
      ['agenthub cost --since 1d', 'what each customer has cost in the last day'],
      ['agenthub cost --fairness-key acme --by mailbox', 'where one customer has spent it'],
      ['agenthub cost --since 2026-12-24 --until 2026-12-25 -o json', 'all customers of one day, as JSON'],
    )
    .action((mailbox: string | undefined, flags: Flags) => showCost(cli, command, mailbox, flags));
}

async function showCost(
  cli: Cli,
  command: Command,
  mailbox: string | undefined,
  flags: Flags,
): Promise<void> {
  const { since, until, fairnessKey, requester } = flags;
  if ((since ?? -Infinity) >= (until ?? Infinity)) throw invalidFlag('--since', 'must be before --until');
  const output = cli.output(command);
  const by = flags.by === 'mailbox' ? 'mailbox' : 'fairnessKey';
  await using hub = await cli.connect(command);
  const report = await hub.cost({ by, since, until, mailbox, fairnessKey, requester });
  const groups = report.groups.slice(0, flags.limit ?? (output.json ? Infinity : DEFAULT_ROWS));
  if (output.json) output.document(reportView({ ...report, groups }));
  else {
    output.list(groups, columnsOf(by), 'No tasks.');
    output.line(totalLine(report));
  }
  const { stderr } = cli.terminal;
  if (groups.length < report.groups.length)
    warn(
      stderr,
      `${groups.length} of ${report.groups.length} rows are shown, and the total has all; raise --limit`,
    );
  if (groups.length === 0 && mailbox) await warnOfUnknownMailbox(cli, hub, mailbox);
  if (until !== undefined && until > report.untilMs)
    warn(stderr, `the period lasts until ${time(until)}, so its sums are not complete yet`);
  for (const gap of report.gaps) warn(stderr, gapText(gap));
}

function columnsOf(by: CostQuery['by']): Column<CostGroup>[] {
  return [
    { head: by === 'mailbox' ? 'MAILBOX' : 'KEY', value: ({ name }) => name || '(no key)' },
    numberColumn('TASKS', ({ tasks }) => tasks),
    numberColumn('FAILURES', ({ failures }) => failures),
    numberColumn('COST', ({ cost }) => cost ?? 'unknown'),
    numberColumn('ESTIMATED', ({ estimatedCost }) => estimatedCost || ''),
  ];
}

function totalLine({
  total: { tasks, failures, cost, estimatedCost },
  sinceMs,
  untilMs,
}: CostReport): string {
  const estimated = estimatedCost > 0 ? `, estimated ${estimatedCost}` : '';
  const sums = `tasks ${tasks}, failures ${failures}, cost ${cost ?? 'unknown'}${estimated}`;
  return `Total from ${time(sinceMs)} to ${time(untilMs)}: ${sums}`;
}

function gapText({ sinceMs, untilMs, cause }: CostGap): string {
  return `the sums may be too low from ${time(sinceMs)} to ${time(untilMs)}: ${CAUSES[cause] ?? cause}`;
}

function reportView({ groups, total, sinceMs, untilMs, gaps }: CostReport): object {
  return {
    since: time(sinceMs),
    until: time(untilMs),
    total,
    groups,
    gaps: gaps.map((gap) => ({ since: time(gap.sinceMs), until: time(gap.untilMs), cause: gap.cause })),
  };
}
