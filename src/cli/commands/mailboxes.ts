import { deadMailbox, keptMailbox } from '../../core/mailbox-name.ts';
import { shortDuration } from '../../std/duration.ts';
import type { MailboxView } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Caller } from '../caller.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { bytes, count } from '../output/format.ts';
import { integerParser } from '../options.ts';
import type { Column } from '../output/output.ts';
import { numberColumn } from '../output/output.ts';
import { limited, paged } from '../paged.ts';

/** A mailbox as JSON. */
export type MailboxRow = ReturnType<typeof viewOf>;

const KEPT = keptMailbox('');

const SUSPENDED = numberColumn<MailboxRow>('SUSPENDED', ({ suspended }) => count(suspended));
const SCHEDULES = numberColumn<MailboxRow>('SCHEDULES', ({ schedules }) => count(schedules));
const RESULTS = numberColumn<MailboxRow>('RESULTS', ({ results }) => count(results));

const LIMITS: Column<MailboxRow> = {
  head: 'LIMITS',
  value: ({ paused, limits }) => (paused ? ['paused', ...limits] : limits).join(', '),
};

const COLUMNS: readonly Column<MailboxRow>[] = [
  {
    head: 'MAILBOX',
    value: (row) => (isKept(row) ? `${row.mailbox.slice(KEPT.length)} (kept results)` : row.mailbox),
  },
  numberColumn('QUEUED', ({ queued, results }) => count(results > 0 ? 0 : queued)),
  numberColumn('DELAYED', ({ delayed, results }) => count(results > 0 ? 0 : delayed)),
  numberColumn('RUNNING', ({ running }) => count(running)),
  SUSPENDED,
  SCHEDULES,
  RESULTS,
  numberColumn('DEAD', ({ dead }) => count(dead)),
  numberColumn('SIZE', (row) => bytes(row.bytes)),
  numberColumn('WORKERS', ({ workers }) => count(workers)),
  numberColumn('LISTENERS', ({ listeners }) => count(listeners)),
  numberColumn('CREDIT', ({ credit }) => count(credit)),
  numberColumn('OLDEST', ({ oldestMs }) => (oldestMs > 0 ? shortDuration(oldestMs) : '')),
  numberColumn('SHARD', ({ shard }) => shard),
  LIMITS,
];

/** `agenthub mailboxes` */
export function addMailboxes(program: Command, cli: Cli): void {
  const command = program
    .command('mailboxes')
    .description(
      'List mailboxes that hold tasks, have workers or listeners, or are paused, the fullest first. LISTENERS counts only those that consume',
    )
    .argument('[prefix]', 'only names with this prefix')
    .option(
      '--limit <number>',
      'maximum number of rows; with 1000 or more, they are sorted by name',
      integerParser(1),
      100,
    )
    .examples(
      ['agenthub mailboxes', 'the fullest 100'],
      ['agenthub mailboxes type:', 'the capabilities'],
      ['agenthub mailboxes dead: --limit 10000 -o json', 'mailboxes with dead letters, as JSON'],
    )
    .action(async (prefix: string | undefined, { limit }: { limit: number }) => {
      using broker = cli.caller(command);
      const all = mailboxesOf(cli, broker, prefix ?? '', limit);
      const mailboxes = (await limited(cli, command, all)).map(viewOf);
      const which = prefix === undefined ? 'No mailbox' : `No mailbox whose id starts with ${prefix}`;
      const none = `${which} has tasks, workers or listeners.`;
      const output = cli.output(command);
      output.list(output.json ? mailboxes : keptResultsLast(mailboxes), mailboxColumns(mailboxes), none);
    });
}

/** The columns of a table of mailboxes. Suspended tasks, schedules, results and limits have a column only if there are any. */
export function mailboxColumns(rows: readonly MailboxRow[]): Column<MailboxRow>[] {
  const isUsed = new Map([
    [SUSPENDED, rows.some(({ suspended }) => suspended > 0)],
    [SCHEDULES, rows.some(({ schedules }) => schedules > 0)],
    [RESULTS, rows.some(({ results }) => results > 0)],
    [LIMITS, rows.some((row) => LIMITS.value(row) !== '')],
  ]);
  return COLUMNS.filter((column) => isUsed.get(column) ?? true);
}

/** The rows of a table of mailboxes. Kept results wait for no worker, so they come last. */
export function keptResultsLast(rows: readonly MailboxRow[]): MailboxRow[] {
  return rows.toSorted((a, b) => Number(isKept(a)) - Number(isKept(b)));
}

function isKept({ mailbox }: { readonly mailbox: string }): boolean {
  return mailbox.startsWith(KEPT);
}

/** The fullest mailboxes. */
export async function fullestMailboxes(cli: Cli, broker: Caller, limit: number): Promise<MailboxRow[]> {
  const request = { fullestFirst: true, pageSize: limit };
  const { mailboxes, missingPools } = await broker.call(Admin.method.listMailboxes, request);
  cli.warnMissingPools(missingPools);
  return mailboxes
    .map(viewOf)
    .filter(
      ({ queued, delayed, running, suspended, dead }) => queued + delayed + running + suspended + dead > 0,
    );
}

/** The mailboxes with a prefix, in pages that suit the limit. */
function mailboxesOf(cli: Cli, broker: Caller, prefix: string, limit: number): AsyncIterable<MailboxView> {
  return paged(async (pageToken) => {
    // Sort by name if there are several pages, because the order by size changes between pages.
    const request = { prefix, pageSize: Math.min(limit + 1, 1000), pageToken, fullestFirst: limit < 1000 };
    const { mailboxes, nextPageToken, missingPools } = await broker.call(Admin.method.listMailboxes, request);
    cli.warnMissingPools(missingPools);
    return { items: mailboxes, nextPageToken };
  });
}

function viewOf(view: MailboxView) {
  const { mailbox, shard, workers, listeners, credit, paused, limits } = view;
  const held = Number(view.queued);
  const isDead = mailbox.startsWith(deadMailbox('')) && !isKept(view);
  const dead = isDead ? held : 0;
  return {
    mailbox,
    shard,
    // The broker's count includes delayed tasks and dead letters.
    queued: held - Number(view.delayed) - dead,
    delayed: Number(view.delayed),
    running: Number(view.running),
    suspended: Number(view.suspended),
    schedules: Number(view.schedules),
    // Scripts also find these in `queued` and `delayed`.
    results: isKept(view) || mailbox.startsWith('reply:') ? held : 0,
    dead,
    bytes: Number(view.bytes),
    workers,
    listeners,
    credit,
    oldestMs: Number(view.oldestMs),
    paused,
    limits,
  };
}
