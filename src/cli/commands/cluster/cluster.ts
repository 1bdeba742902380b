import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addClusterDescribe } from './describe.ts';
import { addClusterDrain } from './drain.ts';

/** `agenthub cluster` */
export function addCluster(program: Command, cli: Cli): void {
  const cluster = program.command('cluster').description('Show the brokers, or drain one');
  addClusterDescribe(cluster, cli);
  addClusterDrain(cluster, cli);
}
