import type { TaskTree, TreeTask } from '../../../client/index.ts';
import { taskTreeOf } from '../../../client/queries/task-tree.ts';
import { shortDuration } from '../../../std/duration.ts';
import { HubError } from '../../../std/errors.ts';
import { Broker } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Caller } from '../../caller.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { count, time } from '../../output/format.ts';
import type { Column } from '../../output/output.ts';
import { numberColumn } from '../../output/output.ts';
import { erasedTask, getTask, noTask } from '../../tasks.ts';
import type { TreeRow } from '../../output/tree-rows.ts';
import { treeRows } from '../../output/tree-rows.ts';

/** `agenthub task tree` */
export function addTaskTree(task: Command, cli: Cli): void {
  const command = task
    .command('tree')
    .summary('Show a task and its sub-tasks, with their states, times and cost')
    .description(
      'Show a task and its sub-tasks, with the keys that their parents have given them. WAITED is the time until its last delivery, in a queue or suspended, and RAN the time since then. COST is that of the task itself, with ~ for an estimate, and TOTAL includes its descendants. A detached task has a tree of its own. A tree of more than 50 tasks is shortened, except in JSON.',
    )
    .argument('<id>', 'id of the task')
    .option('--mailbox <mailbox>', 'its mailbox (default: search all unfinished tasks)')
    .option('--all', 'show every task of a large tree')
    .examples(
      ['agenthub task tree 7f3a-0', 'an unfinished task in any mailbox'],
      ['agenthub task tree order-17 --mailbox planner -o json', 'a task that may have ended, as JSON'],
    )
    .action(async (id: string, { mailbox = '', all = false }: { mailbox?: string; all?: boolean }) => {
      using broker = cli.caller(command);
      const tree = await getTree(broker, id, mailbox);
      const root = tree.tasks[0]!;
      const isBare =
        tree.tasks.length === 1 && root.finishedAtMs === undefined && root.waitsFor === undefined;
      if (
        (isBare || root.state === 'finished') &&
        (await getTask(broker, { taskId: id, mailbox: root.mailbox }))?.info.erased
      )
        throw erasedTask(id);
      const output = cli.output(command);
      if (output.json) return output.document({ tasks: tree.tasks.map(treeTaskView), budget: tree.budget });
      const rows = treeRows(tree.tasks, all);
      output.formatted(
        output.table(
          rows,
          columnsAt(
            cli.clock.now(),
            tree.tasks.some(({ key }) => key !== undefined),
          ),
        ),
      );
      output.line('', summaryOf(tree));
      if (rows.some((row) => 'omitted' in row)) output.line('To see all tasks, add --all.');
    });
}

async function getTree(broker: Caller, taskId: string, mailbox: string): Promise<TaskTree> {
  try {
    return taskTreeOf(await broker.call(Broker.method.getTaskTree, { taskId, mailbox }));
  } catch (error) {
    throw error instanceof HubError && error.code === 'not_found' ? noTask('tree', taskId, mailbox) : error;
  }
}

function treeTaskView({ acceptedAtMs, startedAtMs, finishedAtMs, ...task }: TreeTask): object {
  const [acceptedAt, startedAt, finishedAt] = [acceptedAtMs, startedAtMs, finishedAtMs].map(
    (ms) => ms && time(ms),
  );
  return { ...task, acceptedAt, startedAt, finishedAt };
}

function columnsAt(now: number, hasKeys: boolean): Column<TreeRow>[] {
  const cell =
    (ofTask: (task: TreeTask) => string, ofOmitted = (_tasks: readonly TreeTask[]): string => '') =>
    (row: TreeRow): string =>
      'task' in row ? ofTask(row.task) : ofOmitted(row.omitted);
  const name = cell(
    ({ id, detached }) => (detached ? `${id} (detached)` : id),
    (tasks) => `… ${count(tasks.length)} more`,
  );
  // An ended task whose end is not known has no duration.
  const endOf = (task: TreeTask): number | undefined => task.finishedAtMs ?? (task.waitsFor && now);
  return [
    { head: 'ID', value: (row) => row.prefix + name(row) },
    ...(hasKeys ? [{ head: 'KEY', value: cell(({ key = '' }) => key) }] : []),
    { head: 'MAILBOX', value: cell(({ mailbox }) => mailbox) },
    { head: 'STATE', value: cell(stateText, stateCounts) },
    numberColumn(
      'WAITED',
      cell((task) => between(task.acceptedAtMs, task.startedAtMs ?? endOf(task))),
    ),
    numberColumn(
      'RAN',
      cell((task) => between(task.startedAtMs, endOf(task))),
    ),
    numberColumn(
      'COST',
      cell(({ cost, costReported }) => (costReported || cost === 0 ? '' : '~') + count(cost)),
    ),
    numberColumn(
      'TOTAL',
      cell(
        ({ totalCost }) => count(totalCost),
        (tasks) => count(tasks.reduce((sum, { cost }) => sum + cost, 0)),
      ),
    ),
  ];
}

function stateText({ state, waitsFor }: TreeTask): string {
  return waitsFor === undefined || waitsFor === 'work' ? state : `${state} (${waitsFor})`;
}

/** `980 succeeded, 10 queued`. */
function stateCounts(tasks: readonly TreeTask[]): string {
  return [...Map.groupBy(tasks, ({ state }) => state)]
    .toSorted(([, a], [, b]) => b.length - a.length)
    .map(([state, { length }]) => `${count(length)} ${state}`)
    .join(', ');
}

function between(fromMs: number | undefined, toMs: number | undefined): string {
  return fromMs === undefined || toMs === undefined ? '' : shortDuration(toMs - fromMs);
}

function summaryOf({ tasks, budget }: TaskTree): string {
  const number = tasks.length === 1 ? '1 task' : `${count(tasks.length)} tasks`;
  const limit = budget === undefined ? '' : ` of a budget of ${count(budget)}`;
  return `${number}: ${stateCounts(tasks)}. Cost: ${count(tasks[0]!.totalCost)}${limit}.`;
}
