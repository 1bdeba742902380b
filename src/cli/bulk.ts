import type { Command } from 'commander';
import type { TaskQuery } from '../client/index.ts';
import { HubError } from '../std/errors.ts';
import { Admin } from '../wire/gen/agenthub/v1/admin_pb.ts';
import type { Caller } from './caller.ts';
import type { Cli } from './cli.ts';
import { count } from './output/format.ts';
import { hintAtCapability } from './output/suggestions.ts';
import { checkChoice } from './options.ts';
import { warn } from './output/output.ts';

/**
 * Applies an operation to tasks of a mailbox: those with the given ids, or all if there are none. Resolves with the
 * number of those that it has changed, and of those that it had to skip. A `refusal` fails the command after all calls.
 */
type BulkOperation = (
  broker: Caller,
  mailbox: string,
  taskIds: string[],
) => Promise<{ readonly changed: bigint; readonly skipped?: bigint; readonly refusal?: string }>;

/** How a command speaks of its tasks. */
interface BulkTerms extends Pick<TaskQuery, 'states'> {
  readonly what: string;
  readonly done: string;
  /** Why the operation has skipped the tasks with these ids, or some tasks if there are no ids. */
  readonly whySkipped?: (broker: Caller, mailbox: string, taskIds: string[]) => Promise<string>;
}

/**
 * Sets up a command that acts on tasks of a mailbox, given by id or with `--all`. If `alternative` returns a promise, it
 * takes the place of the operation.
 */
export function addBulkAction(
  command: Command,
  cli: Cli,
  { what, done, states, whySkipped }: BulkTerms,
  operation: BulkOperation,
  alternative?: (mailbox: string, ids: string[]) => Promise<void> | undefined,
): void {
  command
    .argument('<mailbox>', 'mailbox that the tasks were sent to')
    .argument('[ids...]', 'ids of the tasks')
    .option('--all', `all ${what} of that mailbox`)
    .action(async (mailbox: string, ids: string[], { all = false }: { all?: boolean }) => {
      checkChoice(ids, all);
      const handled = alternative?.(mailbox, ids);
      if (handled) return handled;
      using broker = cli.caller(command);
      // One call each, to know which ids were not found.
      const calls = all ? [[]] : [...new Set(ids)].map((id) => [id]);
      const counts = await Promise.all(calls.map((taskIds) => operation(broker, mailbox, taskIds)));
      const total = Number(counts.reduce((sum, one) => sum + one.changed, 0n));
      const skipped = Number(counts.reduce((sum, one) => sum + (one.skipped ?? 0n), 0n));
      cli.output(command).item({ mailbox, [done]: total }, { mailbox, [done]: count(total) });
      const refusals = counts.flatMap(({ refusal }) => refusal ?? []);
      if (total + skipped + refusals.length === 0)
        await hintAtCapability(cli, command, broker, { mailbox, states });
      const missing = calls
        .filter(
          (_ids, index) => !counts[index]!.changed && !counts[index]!.skipped && !counts[index]!.refusal,
        )
        .flat();
      if (skipped > 0) {
        const skippedIds = calls.filter((_ids, index) => counts[index]!.skipped).flat();
        const message = `skipped ${count(skipped)} of the ${what}: ${await whySkipped?.(broker, mailbox, skippedIds)}`;
        if (!all && missing.length + refusals.length === 0) throw new HubError('precondition', message);
        warn(cli.terminal.stderr, message);
      }
      if (refusals.length > 0) {
        const message = refusals.join('\n');
        if (missing.length === 0) throw new HubError('precondition', message);
        warn(cli.terminal.stderr, message);
      }
      if (missing.length > 0)
        throw new HubError('not_found', `not among the ${what} of ${mailbox}: ${missing.join(', ')}`);
    });
}

/** Deletes tasks permanently. */
export const purge: BulkOperation = async (broker, mailbox, taskIds) => ({
  changed: (await broker.call(Admin.method.purgeMailbox, { mailbox, taskIds })).purged,
});
