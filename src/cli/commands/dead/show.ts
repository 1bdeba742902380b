import { deadMailbox, sourceMailbox } from '../../../core/mailbox-name.ts';
import { HubError } from '../../../std/errors.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { getTask } from '../../tasks.ts';
import { taskFields, taskView } from '../../output/views.ts';

/** `agenthub dead show` */
export function addDeadShow(dead: Command, cli: Cli): void {
  const command = dead
    .command('show')
    .description(
      'Show a dead letter, with its payload, and the error, stack trace and executor of its last attempt',
    )
    .argument('<mailbox>', 'mailbox that the task was sent to')
    .argument('<id>', 'id of the task')
    .examples(['agenthub dead show planner order-17', 'one dead letter of the planner'])
    .action(async (mailbox: string, id: string) => {
      using broker = cli.caller(command);
      const request = { taskId: id, mailbox: deadMailbox(sourceMailbox(mailbox)), includeTask: true };
      const { info } = (await getTask(broker, request)) ?? {};
      if (info?.state !== 'dead') throw new HubError('not_found', `no dead letter ${id} of ${mailbox}`);
      cli.output(command).item(taskView(info), taskFields(info, cli.clock.now()));
    });
}
