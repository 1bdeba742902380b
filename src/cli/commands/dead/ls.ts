import { deadMailbox, sourceMailbox } from '../../../core/mailbox-name.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { hintAtCapability } from '../../output/suggestions.ts';
import { fairnessKeyFilter, integerParser } from '../../options.ts';
import { limited } from '../../paged.ts';
import { listTasks, showTasks } from '../../tasks.ts';

/** `agenthub dead ls` */
export function addDeadLs(dead: Command, cli: Cli): void {
  const command = dead
    .command('ls')
    .description('List dead letters, with their reasons')
    .argument('[mailbox]', 'only tasks sent to this mailbox')
    .addOption(fairnessKeyFilter('only tasks with this fairness key'))
    .option('--limit <number>', 'maximum number of rows', integerParser(1), 100)
    .examples(
      ['agenthub dead ls', 'the first 100'],
      ['agenthub dead ls planner -o json', 'those of the planner, as JSON'],
    )
    .action(
      async (
        mailbox: string | undefined,
        { limit, fairnessKey }: { limit: number; fairnessKey?: string },
      ) => {
        using broker = cli.caller(command);
        const query = {
          mailbox: mailbox === undefined ? undefined : deadMailbox(sourceMailbox(mailbox)),
          states: ['dead'],
          fairnessKey,
          pageSize: Math.min(limit + 1, 1000),
        } as const;
        const shown = await limited(cli, command, listTasks(cli, broker, query));
        showTasks(cli, command, shown, 'No dead letters.');
        if (shown.length === 0) await hintAtCapability(cli, command, broker, query);
      },
    );
}
