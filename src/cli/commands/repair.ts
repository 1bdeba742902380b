import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { count } from '../output/format.ts';

/** `agenthub repair` */
export function addRepair(program: Command, cli: Cli): void {
  const command = program
    .command('repair')
    .summary('Recover the readable records of a damaged data folder')
    .description(
      'Copy the readable records in the damaged data folder of a stopped broker to a new folder, on which a broker can start. The damaged folder is not changed. A lost record held either tasks that were published together, which are lost, or state changes of tasks, which may be delivered again.',
    )
    .argument('<folder>', 'the damaged folder')
    .argument('<new-folder>', 'the destination folder')
    .examples([
      'agenthub repair /var/lib/agenthub /var/lib/agenthub/repaired',
      'then start a broker on the new one',
    ])
    .action(async (folder: string, to: string) => {
      const { repair } = await import('../../log/file/repair.ts');
      const repaired = await repair(folder, to);
      cli.output(command).item(repaired, {
        'records kept': count(repaired.kept),
        'records lost': `${count(repaired.lost)}${repaired.cutShort ? ', and the end of the log' : ''}`,
      });
    });
}
