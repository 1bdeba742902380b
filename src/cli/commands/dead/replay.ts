import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { HubError } from '../../../std/errors.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addBulkAction } from '../../bulk.ts';
import type { Caller } from '../../caller.ts';
import { integerParser } from '../../options.ts';
import { warn } from '../../output/output.ts';
import { REPLAY_REFUSALS, deadTask, replayRefusal } from '../../output/replay-advice.ts';
import type { ReplayFlags } from './replay-from-step.ts';
import { replayFromStep } from './replay-from-step.ts';

/** `agenthub dead replay` */
export function addDeadReplay(dead: Command, cli: Cli): void {
  const command = dead
    .command('replay')
    .summary('Put dead letters back into their mailbox, with a new set of attempts')
    .description(
      'Put dead letters back into their mailbox, with a new set of attempts. A task with steps continues at the step that has failed: it keeps its finished steps, its answers and its idempotency keys. With --from, it repeats that step and all later steps and questions; the command lists them and asks first. --all skips the tasks that were run again.',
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
      whySkipped,
    },
    async (broker, mailbox, taskIds) => {
      const { confirm = false, budget = 0 } = command.opts<ReplayFlags>();
      try {
        const { replayed, skipped, warning } = await broker.call(Admin.method.replayDeadLetters, {
          mailbox: sourceMailbox(mailbox),
          taskIds,
          confirm,
          budget: BigInt(budget),
        });
        if (warning !== '') warn(cli.terminal.stderr, warning);
        return { changed: replayed, skipped };
      } catch (error) {
        if (!(error instanceof HubError) || (error.field !== 'confirm' && error.field !== 'budget'))
          throw error;
        const refusal = error.field === 'confirm' ? `${error.message} with --confirm` : error.message;
        // With --all, only the message has the number of the replayed tasks.
        if (taskIds.length === 0) throw new HubError('precondition', refusal, { cause: error });
        return { changed: 0n, refusal };
      }
    },
    (mailbox, ids) =>
      command.opts<ReplayFlags>().from === undefined ? undefined : replayFromStep(cli, command, mailbox, ids),
  );
}

async function whySkipped(broker: Caller, mailbox: string, ids: string[]): Promise<string> {
  // A caller that may replay dead letters need not be allowed to read them.
  const tasks = await Promise.all(ids.map((id) => deadTask(broker, { mailbox, id }).catch(() => undefined)));
  const reasons = new Set(tasks.map((task) => (task && replayRefusal(task)) ?? REPLAY_REFUSALS));
  return [...reasons].join('. ') || REPLAY_REFUSALS;
}
