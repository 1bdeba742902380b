import { Broker } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';

/** `agenthub task wake` */
export function addTaskWake(task: Command, cli: Cli): void {
  const command = task
    .command('wake')
    .description('End the sleep of a task, or try a held task now')
    .argument('<id>', 'id of the task')
    .requiredOption('--mailbox <mailbox>', 'its mailbox')
    .examples([
      'agenthub task wake order-17 --mailbox planner',
      'exit code 4 if the task is unknown, 5 if it neither sleeps nor is held',
    ])
    .action(async (id: string, { mailbox }: { mailbox: string }) => {
      using broker = cli.caller(command);
      await broker.call(Broker.method.wakeTask, { taskId: id, mailbox });
      cli.output(command).item({ id, mailbox, outcome: 'woken' }, { id, mailbox, outcome: 'woken' });
    });
}
