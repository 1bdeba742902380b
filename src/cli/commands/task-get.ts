import type { Command } from 'commander';
import type { Cli } from '../cli.ts';
import { examples } from '../options.ts';
import { recordFields, recordView } from '../record-views.ts';
import { getTask, noTask } from '../tasks.ts';
import { taskFields, taskView } from '../views.ts';

/** `agenthub task get` */
export function addTaskGet(task: Command, cli: Cli): void {
  const command = task
    .command('get')
    .summary('Show a task with its payload, and its result if it has ended')
    .description(
      'Show a task with its payload. With --mailbox, an ended task is shown from the history, with its times, executor, error and result. Unless the task had events or was retained, the history has only the first 16 KiB of payload and result.',
    )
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
      const found = await getTask(broker, {
        taskId: id,
        mailbox,
        includeTask: true,
        includeResult: true,
        includeHistory: mailbox !== '',
      });
      if (found === undefined) throw noTask('get', id, mailbox);
      const { info } = found;
      const { record, result } = info;
      const output = cli.output(command);
      const now = cli.clock.now();
      // A dead letter is stored whole, and has more details than its record.
      if (record === undefined || info.state === 'dead') output.item(taskView(info), taskFields(info, now));
      else
        output.item({ ...taskView(info), ...recordView(record, result) }, recordFields(record, now, result));
    });
}
