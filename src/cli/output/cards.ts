import type { Command } from 'commander';
import { HubError, toHubError } from '../../std/errors.ts';
import { parseExactJson } from '../../std/exact-json.ts';
import type { CardView } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import { Registry } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import type { Caller } from '../caller.ts';
import type { Cli } from '../cli.ts';
import { clipped, count, time } from './format.ts';
import type { Column } from './output.ts';
import { numberColumn, warn } from './output.ts';
import { limited, paged } from '../paged.ts';

/** Prints the cards of the mailboxes with a prefix: a table, or whole cards as JSON. */
export async function listCards(cli: Cli, command: Command, broker: Caller, prefix: string): Promise<void> {
  const cards = await loadCards(cli, command, broker, prefix);
  const which = prefix === '' ? 'No mailbox' : `No mailbox whose name starts with ${prefix}`;
  cli.output(command).list(cards, COLUMNS, `${which} has a card.`);
}

/** Prints a table of cards below other text, if there are any. A failure of the registry does not fail the command. */
export async function appendCards(cli: Cli, command: Command, broker: Caller, prefix: string): Promise<void> {
  const output = cli.output(command);
  try {
    const cards = await loadCards(cli, command, broker, prefix);
    if (cards.length > 0) output.formatted(`\n${output.table(cards, COLUMNS)}`);
  } catch (error) {
    const { code, message } = toHubError(error);
    if (code !== 'unavailable') warn(cli.terminal.stderr, `the cards are not shown: ${message}`);
  }
}

/** Deletes the card of a mailbox. @throws HubError `not_found` if there is none. */
export async function deleteCard(cli: Cli, command: Command, broker: Caller, mailbox: string): Promise<void> {
  const { deleted } = await broker.call(Registry.method.deleteCard, { mailbox });
  if (!deleted) throw new HubError('not_found', `${mailbox} has no card; see agenthub agents --cards`);
  cli.output(command).event({ mailbox, deleted }, `Deleted the card of ${mailbox}.`);
}

type CardRow = ReturnType<typeof rowOf>;

const DESCRIPTION_CHARS = 100;

const COLUMNS: readonly Column<CardRow>[] = [
  { head: 'MAILBOX', value: ({ mailbox }) => mailbox },
  {
    head: 'STATE',
    value: ({ online, setAsideWorkers }) =>
      setAsideWorkers ? `online, ${setAsideWorkers} set aside` : online ? 'online' : 'offline',
  },
  numberColumn('QUEUED', ({ queued }) => count(queued)),
  numberColumn('RUNNING', ({ running }) => count(running)),
  { head: 'DESCRIPTION', value: ({ description }) => clipped(oneLine(description), DESCRIPTION_CHARS) },
];

function loadCards(cli: Cli, command: Command, broker: Caller, prefix: string): Promise<CardRow[]> {
  const { limit } = command.opts<{ readonly limit: number }>();
  const all = paged(async (pageToken) => {
    const request = { prefix, pageSize: Math.min(limit + 1, 1000), pageToken };
    const page = await broker.call(Registry.method.listCards, request);
    cli.warnMissingPools(page.missingPools);
    return { items: page.views.map(rowOf), nextPageToken: page.nextPageToken };
  });
  return limited(cli, command, all);
}

function rowOf(view: CardView) {
  const { description, examples, tags, inputSchema, outputSchema, a2aCard } = view.card!;
  return {
    mailbox: view.mailbox,
    description,
    examples,
    tags,
    inputSchema: inputSchema === '' ? undefined : parseExactJson(inputSchema),
    outputSchema: outputSchema === '' ? undefined : parseExactJson(outputSchema),
    a2aCard: a2aCard === '' ? undefined : parseExactJson(a2aCard),
    updatedAt: time(Number(view.updatedAtMs)),
    online: view.workers > 0,
    workers: view.workers,
    setAsideWorkers: view.setAsideWorkers || undefined,
    queued: Number(view.queued),
    running: Number(view.running),
    suspended: Number(view.suspended),
  };
}

/** Also replaces the characters that reverse the direction of text, and Unicode's line separators. */
function oneLine(text: string): string {
  return text.replaceAll(/[\s\p{Cc}\p{Bidi_Control}]+/gu, ' ').trim();
}
