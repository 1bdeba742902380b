import type { TaskQuery } from '../../../client/index.ts';
import { fairnessKeyOfGroup } from '../../../core/dead-letter-group.ts';
import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { HubError } from '../../../std/errors.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addBulkAction } from '../../bulk.ts';
import type { Caller } from '../../caller.ts';
import { integerParser } from '../../options.ts';
import { count } from '../../output/format.ts';
import { ancestorAdvice, deadTask } from '../../output/replay-advice.ts';
import { listTasks } from '../../tasks.ts';
import type { ReplayFlags } from './replay-from-step.ts';
import { replayFromStep } from './replay-from-step.ts';

/** How many remaining dead letters are searched for an example. */
const MAX_EXAMINED = 10;

/** `agenthub dead replay` */
export function addDeadReplay(dead: Command, cli: Cli): void {
  const command = dead
    .command('replay')
    .summary('Put dead letters back into their mailbox, with a new set of attempts')
    .description(
      'Put dead letters back into their mailbox, with a new set of attempts. A task with steps continues at the step that has failed: it keeps its finished steps, its answers and its idempotency keys. With --from, it repeats that step and all later steps and questions; the command lists them and asks first. A sub-task is replayed by itself once its root has ended. --all skips the tasks that were run again. The command fails if a selected dead letter stays.',
    )
    .option(
      '--from <step>',
      'repeat this step and what follows it: a name, name:key or id, as `dead show` lists it, or name#last',
    )
    .option(
      '--confirm',
      'also replay tasks that may repeat or omit an effect, such as those older than 24 hours, and named tasks that were run again; with --from, do not ask',
    )
    .option(
      '--budget <cost>',
      'raise the budget of each task to this total, which includes what the task has spent',
      integerParser(1, Number.MAX_SAFE_INTEGER),
    )
    .examples(
      ['agenthub dead replay planner order-17', 'one task'],
      ['agenthub dead replay planner --all', 'all tasks'],
      ['agenthub dead replay planner --fairness-key acme', 'the tasks of one customer'],
      ['agenthub dead replay planner order-17 --from model', 'call the model again, with a corrected prompt'],
      ['agenthub dead replay planner order-17 --budget 80000', 'a task that has spent its budget'],
    );
  addBulkAction(
    command,
    cli,
    {
      what: 'dead letters',
      done: 'replayed',
      states: ['dead'],
      hasKeyFilter: true,
    },
    async (broker, { mailbox, taskIds, group }) => {
      const { confirm = false, budget = 0 } = command.opts<ReplayFlags>();
      try {
        const { replayed, skipped, skippedReruns, warning } = await broker.call(
          Admin.method.replayDeadLetters,
          {
            mailbox: sourceMailbox(mailbox),
            taskIds,
            group,
            confirm,
            budget: BigInt(budget),
          },
        );
        if (skipped + skippedReruns === 0n) return { changed: replayed };
        // A broker of the previous release gives no reason.
        const reason = warning || `skipped ${count(Number(skipped))} of the dead letters`;
        const query = { mailbox, fairnessKey: fairnessKeyOfGroup(group) };
        const next = skipped > 0n ? await nextCommand(cli, broker, query, taskIds[0]) : undefined;
        return { changed: replayed, refusal: next ? `${reason}\n${next}` : reason };
      } catch (error) {
        if (!(error instanceof HubError) || (error.field !== 'confirm' && error.field !== 'budget'))
          throw error;
        const refusal =
          error.field === 'confirm' || budget === 0
            ? `${error.message}${error.field === 'budget' ? ',' : ''} with --${error.field}`
            : error.message;
        // With --all, only the message has the number of the replayed tasks.
        if (taskIds.length === 0) throw new HubError('precondition', refusal, { cause: error });
        return { changed: 0n, refusal };
      }
    },
    (selection) =>
      command.opts<ReplayFlags>().from === undefined ? undefined : replayFromStep(cli, command, selection),
  );
}

/** What to do about the sub-task with this id, or about the first remaining one, if one of its ancestors keeps it. */
async function nextCommand(
  cli: Cli,
  broker: Caller,
  query: TaskQuery & { mailbox: string },
  id: string | undefined,
): Promise<string | undefined> {
  const mailbox = sourceMailbox(query.mailbox);
  try {
    const listed =
      id === undefined
        ? listTasks(cli, broker, { ...query, mailbox, states: ['dead'], pageSize: MAX_EXAMINED })
        : [{ id }];
    let examined = 0;
    for await (const one of listed) {
      const advice = await ancestorAdvice(broker, await deadTask(broker, { mailbox, id: one.id }));
      // The broker's refusal has the reason.
      if (advice) return id === undefined ? `task ${one.id}: ${advice.next}` : advice.next;
      if (++examined === MAX_EXAMINED) break;
    }
  } catch (error) {
    // A caller that may replay dead letters need not be allowed to read them.
    if (!(error instanceof HubError)) throw error;
  }
  return undefined;
}
