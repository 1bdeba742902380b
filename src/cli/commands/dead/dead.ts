import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addDeadLs } from './ls.ts';
import { addDeadPurge } from './purge.ts';
import { addDeadReplay } from './replay.ts';
import { addDeadShow } from './show.ts';

/** `agenthub dead` */
export function addDead(program: Command, cli: Cli): void {
  const dead = program
    .command('dead')
    .description('Show, replay or delete dead letters: failed tasks that are not retried');
  addDeadLs(dead, cli);
  addDeadShow(dead, cli);
  addDeadReplay(dead, cli);
  addDeadPurge(dead, cli);
}
