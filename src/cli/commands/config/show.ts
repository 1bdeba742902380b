import { configRows } from '../../../config/load.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addConfigFlags } from '../../options.ts';

/** `agenthub config show` */
export function addConfigShow(config: Command, cli: Cli): void {
  const command = config
    .command('show')
    .description('Show every key with its value and source. Secrets are hidden. Accepts the flags of serve')
    .option('--set', 'only keys that differ from their defaults')
    .examples(
      ['agenthub config show', 'the configuration of agenthub serve'],
      ['agenthub config show --set -o json', 'everything that is not the default, as JSON'],
      ['agenthub config show --port 6000', 'the same with a flag'],
    )
    .action(({ set = false, ...flags }: { set?: boolean } & Record<string, unknown>) => {
      const rows = configRows(cli.load(command, flags)).filter(({ source }) => !set || source !== 'default');
      cli.output(command).list(
        rows,
        [
          { head: 'KEY', value: ({ key }) => key },
          { head: 'VALUE', value: ({ value }) => value },
          { head: 'FROM', value: ({ source }) => source },
        ],
        'Everything has its default value.',
      );
    });
  addConfigFlags(command, true);
}
