import type { Command } from 'commander';
import { sourceMailbox } from '../../core/mailbox-name.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../cli.ts';
import { examples } from '../options.ts';
import { addBulkAction } from '../bulk.ts';

/** `agenthub dead replay` */
export function addDeadReplay(dead: Command, cli: Cli): void {
  const command = dead
    .command('replay')
    .description('Put dead letters back into their mailbox, with a new set of attempts')
    .addHelpText(
      'after',
      examples(
        ['agenthub dead replay planner order-17', 'one task'],
        ['agenthub dead replay planner --all', 'all tasks'],
      ),
    );
  addBulkAction(
    command,
    cli,
    {
      what: 'dead letters',
      done: 'replayed',
      states: ['dead'],
      whySkipped: 'an A2A task never leaves a terminal state; send its message again',
    },
    async (broker, mailbox, taskIds) => {
      const { replayed, skipped } = await broker.call(Admin.method.replayDeadLetters, {
        mailbox: sourceMailbox(mailbox),
        taskIds,
      });
      return { changed: replayed, skipped };
    },
  );
}
