import type { TaskInfo, TaskState } from '../../../client/index.ts';
import { withoutResults } from '../../../client/queries/task-summary.ts';
import { UNFINISHED_NAMES } from '../../../wire/native/tasks/task-state.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { hintAtCapability } from '../../output/suggestions.ts';
import { fairnessKeyFilter, integerParser } from '../../options.ts';
import { limited } from '../../paged.ts';
import { listTasks, showTasks } from '../../tasks.ts';

interface Flags {
  readonly state?: readonly Exclude<TaskState, 'unknown'>[];
  readonly type?: string;
  readonly requester?: string;
  readonly fairnessKey?: string;
  readonly held?: boolean;
  readonly limit: number;
}

/** `agenthub task list` */
export function addTaskList(task: Command, cli: Cli): void {
  const command = task
    .command('list')
    .description(
      'List unfinished tasks and dead letters: the oldest of each shard first or, with --state running, the longest-running first. Waiting results are shown by agenthub mailboxes reply:',
    )
    .argument('[mailbox]', 'only tasks in this mailbox, and its dead letters')
    .choiceOption(
      '--state <state...>',
      'only tasks in these states; succeeded and cancelled tasks are listed only if their results are kept',
      [...UNFINISHED_NAMES, 'dead', 'succeeded', 'cancelled'],
    )
    .option('--held', 'only held tasks, whose handler has changed or decides outside a step')
    .option('--type <type>', 'only tasks of this type')
    .option('--requester <agent>', 'only tasks of this requester')
    .addOption(fairnessKeyFilter('only tasks with this fairness key'))
    .option('--limit <number>', 'maximum number of rows', integerParser(1), 100)
    .examples(
      ['agenthub task list', 'the first 100'],
      ['agenthub task list --state running', 'running tasks, with their workers and durations'],
      ['agenthub task list --state suspended', 'tasks that wait for input, with their questions'],
      ['agenthub task list planner --limit 10000 -o json', 'as JSON'],
      [
        'agenthub task list --state succeeded --requester job-9',
        'completed tasks of one requester, if their results are kept',
      ],
    )
    .action(async (mailbox: string | undefined, flags: Flags) => {
      using broker = cli.caller(command);
      const { state, type, requester, fairnessKey, held, limit } = flags;
      const isRunning = state?.every((one) => one === 'running') === true;
      const query = {
        pageSize: isRunning ? 1000 : Math.min(limit + 1, 1000),
        mailbox,
        states: state,
        type,
        requester,
        fairnessKey,
        held,
      };
      const found = listTasks(cli, broker, query);
      const tasks = mailbox === undefined ? withoutResults(found) : found;
      const listed = isRunning ? longestHeldFirst(tasks) : tasks;
      const shown = await limited(cli, command, listed);
      showTasks(cli, command, shown, 'No tasks.');
      if (shown.length === 0) await hintAtCapability(cli, command, broker, query);
    });
}

async function* longestHeldFirst(tasks: AsyncIterable<TaskInfo>): AsyncGenerator<TaskInfo, undefined> {
  const all: TaskInfo[] = [];
  for await (const task of tasks) all.push(task);
  yield* all.sort((a, b) => (a.heldSinceMs ?? Infinity) - (b.heldSinceMs ?? Infinity));
}
