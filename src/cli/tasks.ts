import type { MessageInitShape } from '@bufbuild/protobuf';
import type { Command } from 'commander';
import type { TaskQuery } from '../client/index.ts';
import { reasonOf } from '../client/queries/task-summary.ts';
import { withoutPartition } from '../core/placement/rules.ts';
import { HubError } from '../std/errors.ts';
import { listAllTasks, TaskInfo } from '../client/queries/task-query.ts';
import { shortDuration } from '../std/duration.ts';
import type { GetTaskRequestSchema, TaskView, TaskWait } from '../wire/gen/agenthub/v1/broker_pb.ts';
import { Broker } from '../wire/gen/agenthub/v1/broker_pb.ts';
import type { Caller } from './caller.ts';
import type { Cli } from './cli.ts';
import { bytes } from './output/format.ts';
import type { Column } from './output/output.ts';
import { numberColumn } from './output/output.ts';
import { attemptsOf, taskView } from './output/views.ts';

/** Looks a task up; undefined if it is unknown. Without its mailbox, all unfinished tasks are searched. */
export async function getTask(
  broker: Caller,
  request: MessageInitShape<typeof GetTaskRequestSchema>,
): Promise<
  { readonly info: TaskInfo; readonly wait: TaskWait | undefined; readonly view: TaskView } | undefined
> {
  try {
    const { task, wait, result, record } = await broker.call(Broker.method.getTask, request);
    return task && { info: new TaskInfo(task, result, record), wait, view: task };
  } catch (error) {
    if (error instanceof HubError && error.code === 'not_found') return undefined;
    throw error;
  }
}

/** The error of `agenthub task <verb>` for an unknown task. Tasks that have ended are only found by their mailbox. */
export function noTask(verb: 'get' | 'why' | 'tree' | 'cancel', id: string, mailbox: string): HubError {
  const message =
    mailbox === ''
      ? `no unfinished task ${id}; if it has ended, name its mailbox: agenthub task ${verb} ${id} --mailbox <mailbox>`
      : `no task ${id} in ${mailbox}`;
  return new HubError('not_found', message);
}

/** The error of a command that needs the data of an erased task. */
export function erasedTask(id: string): HubError {
  return new HubError('not_found', `task ${id} was erased`);
}

/** Lists unfinished tasks and dead letters, loaded page by page. */
export function listTasks(cli: Cli, broker: Caller, query: TaskQuery): AsyncIterable<TaskInfo> {
  return listAllTasks(
    (request) => broker.call(Broker.method.listTasks, request),
    query,
    (pools) => cli.warnMissingPools(pools),
  );
}

/** Prints a list of tasks. An empty table is replaced by `emptyText`. */
export function showTasks(cli: Cli, command: Command, tasks: readonly TaskInfo[], emptyText: string): void {
  const output = cli.output(command);
  if (output.json) return output.document(tasks.map(taskView));
  const now = cli.clock.now();
  const columns = [
    { head: 'ID', value: ({ id }: TaskInfo) => id },
    { head: 'MAILBOX', value: ({ mailbox }: TaskInfo) => withoutPartition(mailbox) },
    { head: 'STATE', value: ({ state }: TaskInfo) => state },
    { head: 'TYPE', value: ({ type }: TaskInfo) => type },
    { head: 'PRIORITY', value: ({ priority }: TaskInfo) => priority },
    numberColumn('ATTEMPTS', (info: TaskInfo) => {
      const attempts = attemptsOf(info);
      if (attempts === undefined) return '?';
      return info.hasSteps ? attempts : `${attempts}/${info.maxAttempts}`;
    }),
    numberColumn('STORED', ({ payloadBytes }: TaskInfo) => bytes(payloadBytes)),
    numberColumn('AGE', ({ acceptedAtMs }: TaskInfo) => shortDuration(now - acceptedAtMs)),
    ...unlessEmpty(
      tasks,
      numberColumn('HELD', ({ heldSinceMs }: TaskInfo) =>
        heldSinceMs === undefined ? '' : shortDuration(now - heldSinceMs),
      ),
    ),
    ...unlessEmpty(tasks, { head: 'SESSION', value: ({ sessionId }: TaskInfo) => sessionId }),
    ...unlessEmpty(tasks, { head: 'WORKER', value: ({ executor }: TaskInfo) => executor }),
    ...unlessEmpty(
      tasks,
      numberColumn('QUESTION', ({ question }: TaskInfo) => question?.number ?? ''),
    ),
    ...unlessEmpty(tasks, { head: 'WHY', value: reasonOf }),
  ];
  output.list(tasks, columns, emptyText);
}

/** The column, unless it is empty for all tasks. */
function unlessEmpty(tasks: readonly TaskInfo[], column: Column<TaskInfo>): Column<TaskInfo>[] {
  return tasks.some((task) => column.value(task) !== '') ? [column] : [];
}
