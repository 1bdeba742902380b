import { Broker } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';

/** `agenthub schedule run` */
export function addScheduleRun(schedule: Command, cli: Cli): void {
  const command = schedule
    .command('run')
    .description('Run a schedule now, and leave its next occurrence unchanged')
    .argument('<id>', 'id of the schedule')
    .requiredOption('--mailbox <mailbox>', 'its mailbox')
    .examples([
      'agenthub schedule run digest --mailbox type:digest',
      'prints the id of the scheduled task; exit code 5 if the previous one has not ended',
    ])
    .action(async (taskId: string, { mailbox }: { mailbox: string }) => {
      using broker = cli.caller(command);
      const { id } = await broker.call(Broker.method.runSchedule, { mailbox, taskId });
      cli.output(command).item({ id, mailbox }, { id, mailbox });
    });
}
