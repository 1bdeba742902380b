import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addThrottleList } from './list.ts';
import { addThrottleRemove } from './remove.ts';
import { addThrottleSet } from './set.ts';

/** `agenthub throttle` */
export function addThrottle(program: Command, cli: Cli): void {
  const throttle = program
    .command('throttle')
    .description('Set, list or remove concurrency limits and rate limits at run time');
  addThrottleSet(throttle, cli);
  addThrottleList(throttle, cli);
  addThrottleRemove(throttle, cli);
}
