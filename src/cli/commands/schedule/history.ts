import { suggestMailbox } from '../../../client/connection/mailbox-hints.ts';
import type { Hub, TaskRef } from '../../../client/index.ts';
import { HubError } from '../../../std/errors.ts';
import { Broker } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { integerParser } from '../../options.ts';
import { erasedTask } from '../../tasks.ts';
import { showSearch } from '../task/search.ts';

/** `agenthub schedule history` */
export function addScheduleHistory(schedule: Command, cli: Cli): void {
  const command = schedule
    .command('history')
    .description('List the ended tasks of a schedule, newest first')
    .argument('<id>', 'id of the schedule')
    .requiredOption('--mailbox <mailbox>', 'its mailbox')
    .option('--limit <number>', 'maximum number of rows', integerParser(1), 100)
    .examples([
      'agenthub schedule history digest --mailbox type:digest --limit 7',
      'the last seven scheduled tasks',
    ])
    .action((id: string, { mailbox, limit }: { mailbox: string; limit: number }) =>
      showSearch(cli, command, { mailbox, idPrefix: `${id}@`, pageSize: Math.min(limit + 1, 1000) }, (hub) =>
        checkSchedule(hub, { mailbox, id }),
      ),
    );
}

/** Fails unless the id may be that of a schedule. A schedule that was cancelled long ago is unknown, but can have a history. */
async function checkSchedule(hub: Hub, { mailbox, id }: TaskRef): Promise<void> {
  const request = { mailbox, taskId: id, includeHistory: true };
  const found = await hub.call(Broker.method.getTask, request).catch((error: unknown) => {
    if (!(error instanceof HubError) || error.code !== 'not_found') throw error;
  });
  const view = found?.task;
  if (view === undefined) {
    const hint = await suggestMailbox(hub, mailbox);
    throw new HubError('not_found', `there is no schedule ${id} in ${mailbox}${hint && `; ${hint}`}`);
  }
  if (view.erased) throw erasedTask(id);
  if (view.acceptedAtMs > 0n && !view.repeat && !found?.record?.task?.repeat)
    throw new HubError('precondition', 'the task is not a schedule');
}
