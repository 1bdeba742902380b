import { resolve } from 'node:path';
import { FILE_ENV } from '../../../config/keys.ts';
import { envValue } from '../../../core/broker-address.ts';
import { expandHome } from '../../../std/system.ts';
import type { Cli } from '../../cli.ts';
import { globalFlags } from '../../cli.ts';
import type { Command } from '../../command.ts';

/** `agenthub config path` */
export function addConfigPath(config: Command, cli: Cli): void {
  const command = config
    .command('path')
    .description('Print the path of the configuration file')
    .examples(['agenthub config path', `--config, else ${FILE_ENV}, else none`])
    .action(() => {
      const file = globalFlags(command).config ?? envValue(cli.terminal.env, FILE_ENV);
      const path = file === undefined || file === '' ? undefined : resolve(expandHome(file));
      const output = cli.output(command);
      if (output.json) output.document({ path: path ?? null });
      else output.line(path ?? `No configuration file is set; specify one with --config or ${FILE_ENV}.`);
    });
}
