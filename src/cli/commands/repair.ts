import type { Command } from 'commander';
import type { Cli } from '../cli.ts';
import { count } from '../format.ts';
import { examples } from '../options.ts';

/** `agenthub repair` */
export function addRepair(program: Command, cli: Cli): void {
  const command = program
    .command('repair')
    .summary('Copy what is left of a damaged data folder to a new one')
    .description(
      'Copy what can be read of the damaged data folder of a stopped broker to a new one, on which a broker can start. The damaged one stays as it is. A lost record held tasks that were published at the same moment, or told what had become of some, which may now be delivered again.',
    )
    .argument('<folder>', 'the damaged folder')
    .argument('<new-folder>', 'where to copy it to')
    .addHelpText(
      'after',
      examples([
        'agenthub repair /var/lib/agenthub /var/lib/agenthub/repaired',
        'then start a broker on the new one',
      ]),
    )
    .action(async (folder: string, to: string) => {
      const { repair } = await import('../../log/file/repair.ts');
      const repaired = await repair(folder, to);
      cli.output(command).item(repaired, {
        'records kept': count(repaired.kept),
        'records lost': `${count(repaired.lost)}${repaired.cutShort ? ', and the end of the log' : ''}`,
      });
    });
}
