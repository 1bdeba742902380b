import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addConfigPath } from './path.ts';
import { addConfigShow } from './show.ts';

/** `agenthub config` */
export function addConfig(program: Command, cli: Cli): void {
  const config = program
    .command('config')
    .description('Show the configuration, and where each value comes from');
  addConfigShow(config, cli);
  addConfigPath(config, cli);
}
