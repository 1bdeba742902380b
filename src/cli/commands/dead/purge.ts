import { deadMailbox, sourceMailbox } from '../../../core/mailbox-name.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { purge, addBulkAction } from '../../bulk.ts';

/** `agenthub dead purge` */
export function addDeadPurge(dead: Command, cli: Cli): void {
  const command = dead
    .command('purge')
    .description('Delete dead letters permanently')
    .examples(
      ['agenthub dead purge planner order-17', 'one task'],
      ['agenthub dead purge planner --all', 'all tasks'],
    );
  addBulkAction(
    command,
    cli,
    { what: 'dead letters', done: 'purged', states: ['dead'], hasKeyFilter: true },
    (broker, selection) =>
      purge(broker, { ...selection, mailbox: deadMailbox(sourceMailbox(selection.mailbox)) }),
  );
}
