import { Argument } from 'commander';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { integerParser } from '../../options.ts';

/** `agenthub shards move` */
export function addShardsMove(shards: Command, cli: Cli): void {
  const command = shards
    .command('move')
    .description('Move a shard to another broker, and pin it there until `agenthub shards unpin`')
    .addArgument(new Argument('<shard>', 'number of the shard').argParser(integerParser(0)))
    .argument('<broker>', 'id of the broker, or a prefix of it')
    .examples(
      ['agenthub shards move 3 broker-1', 'move shard 3 to broker-1'],
      ['agenthub shards', 'see whether it has moved'],
      ['agenthub shards unpin 3', 'return to automatic assignment'],
    )
    .action(async (shard: number, name: string) => {
      using caller = cli.caller(command);
      const { broker } = await caller.call(Admin.method.moveShard, { shard, broker: name });
      cli.output(command).item({ shard, broker }, { shard, 'next owner': broker });
    });
}
