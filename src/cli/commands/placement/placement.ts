import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addPlacementCheck } from './check.ts';
import { addPlacementGet } from './get.ts';
import { addPlacementSet } from './set.ts';

/** `agenthub placement` */
export function addPlacement(program: Command, cli: Cli): void {
  const placement = program
    .command('placement')
    .description('Show or change the rules that assign mailboxes to pools of brokers');
  addPlacementGet(placement, cli);
  addPlacementSet(placement, cli);
  addPlacementCheck(placement, cli);
}
