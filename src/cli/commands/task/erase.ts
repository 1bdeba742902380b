import type { ErasureClient, ErasureSelector, ErasureWaitOptions } from '../../../client/queries/erasures.ts';
import { ERASURE_STAGES } from '../../../client/queries/erasures.ts';
import { HubError } from '../../../std/errors.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { erasureClient, showErasure, STAGES_HELP } from '../../erasures.ts';
import { BadOutcome } from '../../failure.ts';
import { agrees } from '../../input/confirmation.ts';
import { collectValues, headerOf, invalidFlag } from '../../options.ts';
import { count } from '../../output/format.ts';
import { warn } from '../../output/output.ts';

/** The selectors are lists, so that a repeated flag is refused. In `task search`, a second header narrows the first. */
interface Flags extends Pick<ErasureWaitOptions, 'until'> {
  readonly mailbox?: string;
  readonly context?: readonly string[];
  readonly header?: readonly string[];
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

/** `agenthub task erase` */
export function addTaskErase(task: Command, cli: Cli): void {
  const command = task
    .command('erase')
    .summary('Erase a task, a conversation or all tasks with a header, with their descendants')
    .description(
      "Erase a task, a conversation or all tasks with a header, with their descendants, from the mailboxes and the history. Unfinished tasks are cancelled. This can't be undone, so the command counts the tasks and asks first. The erasure continues if the command is interrupted. If it finds no task, the exit code is 3.",
    )
    .argument('[id]', 'id of the task')
    .option('--mailbox <mailbox>', 'the mailbox that the task was sent to')
    .option('--context <id>', 'all tasks of this conversation', collectValues)
    .option('--header <name=value>', 'all tasks that have this header with exactly this value', collectValues)
    .option('--dry-run', 'only count the tasks')
    .option('--yes', 'erase without asking; required unless standard input is a terminal')
    .choiceOption('--until <stage>', `how long to wait. ${STAGES_HELP}`, ERASURE_STAGES, 'deleted')
    .examples(
      ['agenthub task erase order-17 --mailbox planner', 'one task with its sub-tasks'],
      ['agenthub task erase --context chat-9 --dry-run', 'count the tasks of a conversation'],
      [
        'agenthub task erase --header user=u-17 --yes --until done',
        "a user's tasks; wait until the erasure is done",
      ],
    )
    .action(async (id: string | undefined, flags: Flags) => {
      const selector = selectorOf(id, flags);
      const { dryRun = false, yes = false, until } = flags;
      using broker = cli.caller(command);
      const erasures = erasureClient(cli, broker);
      if (!dryRun && !yes) await confirm(cli, erasures, selector);
      const erasure = await erasures.erase(selector, { dryRun, until });
      showErasure(cli, command, erasure);
      if (!dryRun && erasure.state !== 'deleting' && erasure.tasks === 0)
        throw new BadOutcome('the erasure has found no task');
    });
}

function selectorOf(id: string | undefined, { mailbox, context = [], header = [] }: Flags): ErasureSelector {
  if (id === undefined && mailbox !== undefined)
    throw invalidFlag(
      '--mailbox',
      'needs the id of a task; a conversation or a header is erased in all mailboxes',
    );
  if (context.length + header.length + (id === undefined ? 0 : 1) !== 1)
    throw new HubError('invalid', 'specify exactly one task id, --context or --header');
  if (id !== undefined) {
    if (mailbox === undefined) throw invalidFlag('--mailbox', 'is required with the id of a task');
    return { task: { mailbox, id } };
  }
  if (context[0] !== undefined) return { contextId: context[0] };
  // The error of `headerOf` would quote the value.
  if (header[0]!.indexOf('=') < 1) throw invalidFlag('--header', 'must be name=value');
  const [name, value] = headerOf(header[0]!);
  return { header: { name, value } };
}

/** Counts the tasks, and asks. @throws HubError `cancelled` unless the user agrees. */
async function confirm(cli: Cli, erasures: ErasureClient, selector: ErasureSelector): Promise<void> {
  const { stdin, stderr } = cli.terminal;
  if (stdin.isTTY !== true)
    throw invalidFlag(
      '--yes',
      'is required, because standard input is not a terminal; --dry-run only counts',
    );
  const { tasks, unfinished, warnings } = await erasures.erase(selector, { dryRun: true });
  for (const warning of warnings) warn(stderr, warning);
  stderr.write(`Tasks found, with descendants: ${count(tasks)} (unfinished: ${count(unfinished)}).\n`);
  if (!(await agrees(cli.terminal, "Erase them? This can't be undone.")))
    throw new HubError('cancelled', 'nothing was erased');
}
