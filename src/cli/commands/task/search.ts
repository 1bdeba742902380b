import type { Hub, SearchFilters, TaskRecord } from '../../../client/index.ts';
import { shortDuration } from '../../../std/duration.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { warnOfMissingPrefix } from '../../output/suggestions.ts';
import { clipped, time } from '../../output/format.ts';
import { collectValues, headerOf, integerParser, invalidFlag, pastTimeParser } from '../../options.ts';
import type { Column } from '../../output/output.ts';
import { numberColumn, warn } from '../../output/output.ts';
import { limited } from '../../paged.ts';
import { recordView } from '../../output/record-views.ts';

interface Flags extends Pick<
  SearchFilters,
  'type' | 'requester' | 'executor' | 'idPrefix' | 'text' | 'ignoreCase'
> {
  readonly state?: SearchFilters['states'];
  readonly since?: number;
  readonly until?: number;
  readonly context?: string;
  readonly header?: readonly string[];
  readonly limit: number;
}

/** How much of an error fits into a row, in characters. */
const MAX_ERROR_CHARS = 100;

const COLUMNS: readonly Column<TaskRecord>[] = [
  { head: 'ID', value: ({ result }) => result.taskId },
  { head: 'MAILBOX', value: ({ result }) => result.mailbox },
  { head: 'STATE', value: ({ result }) => result.outcome },
  { head: 'TYPE', value: ({ result }) => result.type },
  numberColumn('ATTEMPTS', ({ result }) => result.attempts),
  { head: 'FINISHED', value: ({ result }) => time(result.finishedAtMs) },
  numberColumn('TOOK', ({ result, acceptedAtMs }) => shortDuration(result.finishedAtMs - acceptedAtMs)),
  { head: 'WORKER', value: ({ result }) => result.executor },
  { head: 'ERROR', value: ({ result }) => clipped(result.error, MAX_ERROR_CHARS) },
];

/** `agenthub task search` */
export function addTaskSearch(task: Command, cli: Cli): void {
  const parseTime = pastTimeParser(cli.clock);
  const command = task
    .command('search')
    .summary('Search the history of ended tasks')
    .description(
      'Search the history of ended tasks, newest first. A task must match all filters. A time is a duration before now, such as 2h, or ISO 8601, such as 2026-12-24 (UTC) or 2026-12-24T18:00+01:00. A warning names each period in which the search index lacks tasks, and counts the tasks that --text could search only in part.',
    )
    .argument('[mailbox]', 'only tasks that were sent to this mailbox')
    .choiceOption('--state <state...>', 'only tasks with these outcomes', [
      'succeeded',
      'failed',
      'cancelled',
      'expired',
      'delivered',
    ])
    .option('--type <type>', 'only tasks of this type')
    .option('--since <time>', 'only tasks that ended at or after this time', parseTime)
    .option('--until <time>', 'only tasks that ended before this time', parseTime)
    .option('--requester <agent>', 'only tasks of this requester')
    .option('--executor <agent>', 'only tasks that this agent ended')
    .option('--context <id>', 'only tasks of this conversation')
    .option('--header <name=value>', 'only tasks with this header; can be repeated', collectValues)
    .option('--id-prefix <prefix>', 'only tasks whose id starts with this')
    .option(
      '--text <text>',
      'only tasks with this text in their error, or in the first 16 KiB of payload or result',
    )
    .option('--ignore-case', 'match --text in upper and lower case')
    .option('--limit <number>', 'maximum number of rows', integerParser(1), 100)
    .examples(
      ['agenthub task search planner --state failed --since 1d', 'the failures of the last day'],
      ["agenthub task search --header tenant=acme --text 'invoice 17'", 'in all mailboxes'],
      [
        'agenthub task search --context chat-9 -o json',
        'a conversation as JSON, with up to 16 KiB of each payload',
      ],
    )
    .action((mailbox: string | undefined, flags: Flags) =>
      showSearch(cli, command, filtersOf(mailbox, flags)),
    );
}

function filtersOf(mailbox: string | undefined, flags: Flags): SearchFilters {
  const { state: states, context: contextId, header = [], limit, ...filters } = flags;
  if ((flags.since ?? -Infinity) >= (flags.until ?? Infinity))
    throw invalidFlag('--since', 'must be before --until');
  const headers = Object.fromEntries(header.map(headerOf));
  return { ...filters, mailbox, states, contextId, headers, pageSize: Math.min(limit + 1, 1000) };
}

/** Prints the ended tasks that match, up to the command's `--limit`. */
export async function showSearch(
  cli: Cli,
  command: Command,
  filters: SearchFilters,
  checkEmpty?: (hub: Hub) => Promise<void>,
): Promise<void> {
  const output = cli.output(command);
  await using hub = await cli.connect(command);
  const found = hub.search(filters);
  const records = await limited(cli, command, found);
  if (records.length === 0) await checkEmpty?.(hub);
  if (output.json) output.document(records.map((record) => recordView(record)));
  else output.list(records, COLUMNS, 'No tasks.');
  if (records.length === 0 && filters.mailbox) await warnOfMissingPrefix(cli, hub, filters.mailbox);
  for (const { sinceMs, untilMs } of found.gaps)
    warn(
      cli.terminal.stderr,
      `the search index lacks tasks that ended from ${time(sinceMs)} to ${time(untilMs)}`,
    );
  if (found.partlySearched > 0)
    warn(
      cli.terminal.stderr,
      `the text may also be in ${found.partlySearched} more of the tasks, whose payload or result is longer than 16 KiB, uploaded, or not stored`,
    );
}
