import type { Erasure, ErasureWaitOptions } from '../../../client/queries/erasures.ts';
import { ERASURE_STAGES } from '../../../client/queries/erasures.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { dueText, erasureClient, erasureView, showErasure, STAGES_HELP } from '../../erasures.ts';
import { invalidFlag } from '../../options.ts';
import { count, time } from '../../output/format.ts';
import type { Column } from '../../output/output.ts';
import { numberColumn } from '../../output/output.ts';

/** `agenthub task erasures` */
export function addTaskErasures(task: Command, cli: Cli): void {
  const command = task
    .command('erasures')
    .description('List the erasures, newest first, or show the status of one')
    .argument('[id]', 'id of the erasure')
    .choiceOption('--until <stage>', `wait for that erasure. ${STAGES_HELP}`, ERASURE_STAGES)
    .examples(
      ['agenthub task erasures', 'those of the last 30 days'],
      ['agenthub task erasures 5c1e0b7a92d4f368 --until done', 'wait until the erasure is done'],
    )
    .action(async (id: string | undefined, { until }: Pick<ErasureWaitOptions, 'until'>) => {
      if (id === undefined && until !== undefined) throw invalidFlag('--until', 'needs the id of an erasure');
      using broker = cli.caller(command);
      const erasures = erasureClient(cli, broker);
      if (id !== undefined)
        return showErasure(cli, command, await erasures.wait(id, { until: until ?? 'started' }));
      const all = await erasures.list();
      const output = cli.output(command);
      if (output.json) output.document(all.map(erasureView));
      else output.list(all, columnsAt(cli.clock.now()), 'No erasures.');
    });
}

function columnsAt(now: number): Column<Erasure>[] {
  return [
    { head: 'ID', value: ({ id }) => id },
    { head: 'STATE', value: ({ state }) => state },
    { head: 'SELECTS', value: ({ selects }) => selects },
    numberColumn('TASKS', ({ tasks }) => count(tasks)),
    numberColumn('WARNINGS', ({ warnings }) => warnings.length),
    { head: 'STARTED', value: ({ createdAtMs }) => time(createdAtMs) },
    { head: 'REQUESTED BY', value: ({ requestedBy }) => requestedBy },
    { head: 'DUE', value: (erasure) => dueText(erasure, now) },
    { head: 'WAITING FOR', value: ({ waitingFor }) => waitingFor },
  ];
}
