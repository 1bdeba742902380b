import { HubError } from '../../../std/errors.ts';
import { cancellationOf } from '../../../client/tasks/messages.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { explainKeyRefusal } from '../../bulk.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { fairnessKeyFilter, invalidFlag } from '../../options.ts';
import { count } from '../../output/format.ts';
import { warnOfUnknownMailbox } from '../../output/suggestions.ts';
import { noTask } from '../../tasks.ts';

interface Flags {
  readonly mailbox?: string;
  readonly fairnessKey?: string;
  readonly reason: string;
}

/** `agenthub task cancel` */
export function addTaskCancel(task: Command, cli: Cli): void {
  const command = task
    .command('cancel')
    .description(
      'Cancel a task, or those of a fairness key. If a task is running, its worker is told to stop',
    )
    .argument('[id]', 'id of the task')
    .option('--mailbox <mailbox>', 'its mailbox (default: search all unfinished tasks)')
    .addOption(
      fairnessKeyFilter('instead of an id: all unfinished tasks of --mailbox with this fairness key'),
    )
    .option('--reason <text>', 'reason given to the requester', 'cancelled from the command line')
    .examples(
      [
        'agenthub task cancel order-17 --mailbox planner',
        'exit code 4 if it is unknown, 5 if it has already ended',
      ],
      ['agenthub task cancel --mailbox planner --fairness-key acme', 'all tasks of one customer'],
    )
    .action(async (id: string | undefined, { mailbox = '', fairnessKey, reason }: Flags) => {
      if (id === undefined && fairnessKey !== undefined)
        return cancelByKey(cli, command, { mailbox, fairnessKey, reason });
      if (id === undefined || fairnessKey !== undefined)
        throw new HubError('invalid', 'specify either the id of a task or --fairness-key', {
          field: '--fairness-key',
        });
      using broker = cli.caller(command);
      const call = { taskId: id, mailbox, reason };
      const outcome = cancellationOf((await broker.call(Broker.method.cancelTask, call)).outcome);
      if (outcome === 'not_found') throw noTask('cancel', id, mailbox);
      if (outcome === 'too_late') throw new HubError('conflict', `task ${id} has already ended`);
      cli.output(command).item({ id, outcome }, { id, outcome });
    });
}

async function cancelByKey(cli: Cli, command: Command, request: Required<Flags>): Promise<void> {
  const { mailbox } = request;
  if (mailbox === '') throw invalidFlag('--fairness-key', 'needs --mailbox');
  using broker = cli.caller(command);
  const cancelled = Number(
    (await broker.call(Admin.method.cancelTasks, request).catch(explainKeyRefusal)).cancelled,
  );
  cli.output(command).item({ mailbox, cancelled }, { mailbox, cancelled: count(cancelled) });
  if (cancelled === 0) await warnOfUnknownMailbox(cli, broker, mailbox);
}
