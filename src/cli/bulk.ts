import type { Command } from 'commander';
import type { TaskQuery } from '../client/index.ts';
import { groupOfFairnessKey } from '../core/dead-letter-group.ts';
import { HubError } from '../std/errors.ts';
import { KEY_FILTER_LEVEL } from '../wire/feature-level.ts';
import { Admin } from '../wire/gen/agenthub/v1/admin_pb.ts';
import type { Caller } from './caller.ts';
import type { Cli } from './cli.ts';
import { count } from './output/format.ts';
import { hintAtCapability } from './output/suggestions.ts';
import { checkChoice, fairnessKeyFilter } from './options.ts';
import { warn } from './output/output.ts';

/** Tasks of a mailbox: those with these ids, or all if there are none. `group` narrows that, unless it is ''. */
export interface BulkSelection {
  readonly mailbox: string;
  readonly taskIds: string[];
  readonly group: string;
}

/** Resolves with the number of the tasks that it has changed. A `refusal` fails the command after all calls. */
type BulkOperation = (
  broker: Caller,
  selection: BulkSelection,
) => Promise<{ readonly changed: bigint; readonly refusal?: string }>;

/** How a command speaks of its tasks. */
interface BulkTerms extends Pick<TaskQuery, 'states'> {
  readonly what: string;
  readonly done: string;
  readonly hasKeyFilter?: boolean;
}

/**
 * Sets up a command that acts on tasks of a mailbox, given by id or with `--all`. If `alternative` returns a promise, it
 * takes the place of the operation.
 */
export function addBulkAction(
  command: Command,
  cli: Cli,
  { what, done, states, hasKeyFilter = false }: BulkTerms,
  operation: BulkOperation,
  alternative?: (selection: BulkSelection) => Promise<void> | undefined,
): void {
  command
    .argument('<mailbox>', 'mailbox that the tasks were sent to')
    .argument('[ids...]', 'ids of the tasks')
    .option('--all', `all ${what} of that mailbox`)
    .action(
      async (
        mailbox: string,
        ids: string[],
        { all = false, fairnessKey }: { all?: boolean; fairnessKey?: string },
      ) => {
        checkChoice(ids, all || (fairnessKey !== undefined && ids.length === 0));
        const group = fairnessKey === undefined ? '' : groupOfFairnessKey(fairnessKey);
        const explain = (error: unknown): never => {
          if (group !== '') explainKeyRefusal(error);
          throw error;
        };
        const handled = alternative?.({ mailbox, taskIds: [...new Set(ids)], group });
        if (handled) return handled.catch(explain);
        using broker = cli.caller(command);
        // One call each, to know which ids were not found.
        const calls = ids.length === 0 ? [[]] : [...new Set(ids)].map((id) => [id]);
        const counts = await Promise.all(
          calls.map((taskIds) => operation(broker, { mailbox, taskIds, group })),
        ).catch(explain);
        const total = Number(counts.reduce((sum, one) => sum + one.changed, 0n));
        cli.output(command).item({ mailbox, [done]: total }, { mailbox, [done]: count(total) });
        const refusals = counts.flatMap(({ refusal }) => refusal ?? []);
        if (total + refusals.length === 0) await hintAtCapability(cli, command, broker, { mailbox, states });
        const missing = calls
          .filter((_ids, index) => !counts[index]!.changed && !counts[index]!.refusal)
          .flat();
        if (refusals.length > 0) {
          const message = refusals.join('\n');
          if (missing.length === 0) throw new HubError('precondition', message);
          warn(cli.terminal.stderr, message);
        }
        if (missing.length > 0)
          throw new HubError('not_found', `not among the ${what} of ${mailbox}: ${missing.join(', ')}`);
      },
    );
  if (hasKeyFilter)
    command.addOption(fairnessKeyFilter(`instead of --all: the ${what} with this fairness key`));
}

/** Throws the error of a change by fairness key. A broker of the previous release knows neither its group nor its call. */
export function explainKeyRefusal(error: unknown): never {
  if (!(error instanceof HubError) || (error.field !== 'group' && error.code !== 'unimplemented'))
    throw error;
  const message = `--fairness-key needs feature level ${KEY_FILTER_LEVEL}, which this broker lacks; upgrade all brokers`;
  throw new HubError('precondition', message, { cause: error });
}

/** Deletes tasks permanently. */
export const purge: BulkOperation = async (broker, selection) => ({
  changed: (await broker.call(Admin.method.purgeMailbox, selection)).purged,
});
