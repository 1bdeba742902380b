import type { Command } from 'commander';
import type { Cli } from '../cli.ts';
import { examples } from '../options.ts';
import { getTask, noTask } from '../tasks.ts';
import { taskFields, taskView } from '../views.ts';

/** `agenthub task get` */
export function addTaskGet(task: Command, cli: Cli): void {
  const command = task
    .command('get')
    .description('Show a task with its payload, or with its result if that is kept')
    .argument('<id>', 'id of the task')
    .option('--mailbox <mailbox>', 'its mailbox (default: search all unfinished tasks)')
    .addHelpText(
      'after',
      examples(
        ['agenthub task get 7f3a-0', 'find a task in any mailbox'],
        ['agenthub task get order-17 --mailbox planner -o json', 'as JSON'],
      ),
    )
    .action(async (id: string, { mailbox = '' }: { mailbox?: string }) => {
      using broker = cli.caller(command);
      const found = await getTask(broker, { taskId: id, mailbox, includeTask: true, includeResult: true });
      if (found === undefined) throw noTask('get', id, mailbox);
      const { info } = found;
      cli.output(command).item(taskView(info), taskFields(info, cli.clock.now()));
    });
}
