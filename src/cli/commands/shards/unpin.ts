import { Argument } from 'commander';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { integerParser } from '../../options.ts';

/** `agenthub shards unpin` */
export function addShardsUnpin(shards: Command, cli: Cli): void {
  const command = shards
    .command('unpin')
    .description('Return a manually moved shard to automatic assignment')
    .addArgument(new Argument('<shard>', 'number of the shard').argParser(integerParser(0)))
    .examples(['agenthub shards unpin 3', 'undo `agenthub shards move 3 …`'])
    .action(async (shard: number) => {
      using caller = cli.caller(command);
      const { broker } = await caller.call(Admin.method.unpinShard, { shard });
      cli.output(command).item({ shard, broker }, { shard, 'was pinned to': broker || 'no broker' });
    });
}
