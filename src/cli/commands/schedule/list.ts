import { withoutPartition } from '../../../core/placement/rules.ts';
import type { TaskView } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { Broker } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { integerParser } from '../../options.ts';
import { time } from '../../output/format.ts';
import type { Column } from '../../output/output.ts';
import { runsView } from '../../output/schedule-views.ts';
import { limited, paged } from '../../paged.ts';

type Row = ReturnType<typeof rowOf>;

const COLUMNS: readonly Column<Row>[] = [
  { head: 'ID', value: ({ id }) => id },
  { head: 'MAILBOX', value: ({ mailbox }) => mailbox },
  { head: 'CRON', value: ({ cron }) => cron },
  { head: 'TIME ZONE', value: ({ timeZone }) => timeZone },
  { head: 'NEXT', value: ({ next }) => next },
  { head: 'UNFINISHED TASK', value: ({ unfinishedRun = '' }) => unfinishedRun },
  { head: 'SKIPPED SINCE', value: ({ skippedSince = '' }) => skippedSince },
];

/** `agenthub schedule list` */
export function addScheduleList(schedule: Command, cli: Cli): void {
  const command = schedule
    .command('list')
    .description('List the schedules, with their next occurrences')
    .argument('[mailbox]', 'only schedules in this mailbox')
    .option('--requester <agent>', 'only schedules of this requester')
    .option('--limit <number>', 'maximum number of rows', integerParser(1), 100)
    .examples(
      ['agenthub schedule list', 'the first 100'],
      ['agenthub schedule list type:digest -o json', 'as JSON'],
    )
    .action(async (mailbox: string | undefined, { requester = '' }: { requester?: string }) => {
      using broker = cli.caller(command);
      const all = paged(async (pageToken) => {
        const request = { mailbox: mailbox ?? '', requester, schedules: true, pageSize: 1000, pageToken };
        const { tasks, nextPageToken, missingPools } = await broker.call(Broker.method.listTasks, request);
        if (pageToken === '') cli.warnMissingPools(missingPools);
        return { items: tasks.map(rowOf), nextPageToken };
      });
      const rows = await limited(cli, command, all);
      const output = cli.output(command);
      if (output.json) output.document(rows);
      else output.list(rows, COLUMNS, 'No schedules.');
    });
}

function rowOf(
  view: TaskView,
): ReturnType<typeof runsView> & Record<'id' | 'mailbox' | 'cron' | 'timeZone' | 'next', string> {
  return {
    id: view.id,
    mailbox: withoutPartition(view.mailbox),
    cron: view.repeat!.cron,
    timeZone: view.repeat!.timeZone || 'UTC',
    next: time(Number(view.notBeforeMs)),
    ...runsView(view),
  };
}
