import { HubError } from '../../../std/errors.ts';
import { cancellationOf } from '../../../client/tasks/messages.ts';
import { Broker } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { noTask } from '../../tasks.ts';

/** `agenthub task cancel` */
export function addTaskCancel(task: Command, cli: Cli): void {
  const command = task
    .command('cancel')
    .description('Cancel a task. If it is running, its worker is told to stop')
    .argument('<id>', 'id of the task')
    .option('--mailbox <mailbox>', 'its mailbox (default: search all unfinished tasks)')
    .option('--reason <text>', 'reason given to the requester', 'cancelled from the command line')
    .examples([
      'agenthub task cancel order-17 --mailbox planner',
      'exit code 4 if it is unknown, 5 if it has already ended',
    ])
    .action(async (id: string, { mailbox = '', reason }: { mailbox?: string; reason: string }) => {
      using broker = cli.caller(command);
      const call = { taskId: id, mailbox, reason };
      const outcome = cancellationOf((await broker.call(Broker.method.cancelTask, call)).outcome);
      if (outcome === 'not_found') throw noTask('cancel', id, mailbox);
      if (outcome === 'too_late') throw new HubError('conflict', `task ${id} has already ended`);
      cli.output(command).item({ id, outcome }, { id, outcome });
    });
}
