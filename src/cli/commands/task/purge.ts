import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { purge, addBulkAction } from '../../bulk.ts';

/** `agenthub task purge` */
export function addTaskPurge(task: Command, cli: Cli): void {
  const command = task
    .command('purge')
    .description(
      'Delete tasks that wait in a mailbox. Their requests end as cancelled. Running tasks are kept, and so are schedules unless you give their ids',
    )
    .examples(
      ['agenthub task purge planner order-17', 'one task'],
      ['agenthub task purge type:summarize --all', 'all waiting tasks of a capability'],
    );
  addBulkAction(
    command,
    cli,
    { what: 'waiting tasks', done: 'purged', states: ['queued', 'delayed'] },
    purge,
  );
}
