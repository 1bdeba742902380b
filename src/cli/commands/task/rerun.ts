import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { HubError } from '../../../std/errors.ts';
import { Broker } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { invalidFlag } from '../../options.ts';
import { getTask } from '../../tasks.ts';

/** `agenthub task rerun` */
export function addTaskRerun(task: Command, cli: Cli): void {
  const command = task
    .command('rerun')
    .summary('Run an ended task again, as a new task that repeats all steps')
    .description(
      'Run an ended task again: publish a new task with the same input and an empty journal. It repeats all steps, with new idempotency keys. To continue a failed task after its finished steps, use `agenthub dead replay`.',
    )
    .argument('<id>', 'id of the task')
    .requiredOption('--mailbox <mailbox>', 'its mailbox')
    .option('--new-id <id>', 'id of the new task, so that repeating the command publishes no second one')
    .option('--confirm', 'also if the task is a dead letter that was already run again')
    .examples(['agenthub task rerun order-17 --mailbox planner', 'prints the id of the new task'])
    .action(async (taskId: string, flags: { mailbox: string; newId?: string; confirm?: boolean }) => {
      if (flags.newId === '') throw invalidFlag('--new-id', 'must not be empty');
      if (flags.newId === taskId) throw invalidFlag('--new-id', 'must differ from the id of the task');
      using broker = cli.caller(command);
      const request = { mailbox: sourceMailbox(flags.mailbox), taskId, newId: flags.newId ?? '' };
      const { rerunId: earlier, erased } = (await getTask(broker, request))?.view ?? {};
      if (erased) throw new HubError('precondition', "the task can't be rerun: it was erased");
      if (earlier && earlier !== flags.newId && !flags.confirm)
        throw new HubError(
          'precondition',
          `task ${taskId} was already run again as task ${earlier}; to repeat its effects once more, add --confirm`,
        );
      const { id, mailbox } = await broker.call(Broker.method.rerunTask, request);
      cli.output(command).item({ id, mailbox }, { id, mailbox });
    });
}
