import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addShardsLs } from './ls.ts';
import { addShardsMove } from './move.ts';
import { addShardsUnpin } from './unpin.ts';

/** `agenthub shards` */
export function addShards(program: Command, cli: Cli): void {
  const shards = program.command('shards').description('Show the shards, or move one to another broker');
  addShardsLs(shards, cli);
  addShardsMove(shards, cli);
  addShardsUnpin(shards, cli);
}
