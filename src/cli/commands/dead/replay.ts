import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { HubError } from '../../../std/errors.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { addBulkAction } from '../../bulk.ts';
import type { Caller } from '../../caller.ts';
import { REPLAY_REFUSALS, deadTask, replayRefusal } from '../../output/replay-advice.ts';

/** `agenthub dead replay` */
export function addDeadReplay(dead: Command, cli: Cli): void {
  const command = dead
    .command('replay')
    .summary('Put dead letters back into their mailbox, with a new set of attempts')
    .description(
      'Put dead letters back into their mailbox, with a new set of attempts. A task with steps continues at the step that has failed: it keeps its finished steps, its answers and its idempotency keys.',
    )
    .option('--confirm', 'also replay tasks whose work a cleanup or a compensation may have undone')
    .examples(
      ['agenthub dead replay planner order-17', 'one task'],
      ['agenthub dead replay planner --all', 'all tasks'],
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
      const { confirm = false } = command.opts<{ confirm?: boolean }>();
      try {
        const { replayed, skipped } = await broker.call(Admin.method.replayDeadLetters, {
          mailbox: sourceMailbox(mailbox),
          taskIds,
          confirm,
        });
        return { changed: replayed, skipped };
      } catch (error) {
        if (!(error instanceof HubError) || error.field !== 'confirm') throw error;
        const refusal = `${error.message} with --confirm`;
        // With --all, only the message has the number of the replayed tasks.
        if (taskIds.length === 0) throw new HubError('precondition', refusal, { cause: error });
        return { changed: 0n, refusal };
      }
    },
  );
}

async function whySkipped(broker: Caller, mailbox: string, ids: string[]): Promise<string> {
  // A caller that may replay dead letters need not be allowed to read them.
  const tasks = await Promise.all(ids.map((id) => deadTask(broker, { mailbox, id }).catch(() => undefined)));
  const reasons = new Set(tasks.map((task) => (task && replayRefusal(task)) ?? REPLAY_REFUSALS));
  return [...reasons].join('. ') || REPLAY_REFUSALS;
}
