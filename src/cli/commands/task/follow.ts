import type { EndEvent } from '../../../client/index.ts';
import { HubError } from '../../../std/errors.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { BadOutcome } from '../../failure.ts';
import { integerParser, MAX_EVENT_NUMBER } from '../../options.ts';
import { note } from '../../output/output.ts';
import { StreamPrinter } from '../../output/stream-printer.ts';
import { streamEventView } from '../../output/views.ts';
import { erasedTask } from '../../tasks.ts';

interface Flags {
  readonly mailbox: string;
  readonly after: number;
}

/** `agenthub task follow` */
export function addTaskFollow(task: Command, cli: Cli): void {
  const command = task
    .command('follow')
    .summary('Print the output of a task as it comes')
    .description(
      'Print the output of a task as it comes, or after the task has ended. Standard output gets the exact bytes of the chunks, or of the result if the task has no output; only in a terminal, control characters are replaced. Standard error reports each question, also those of sub-tasks, each sleep, the end, and each new attempt. A new attempt supersedes what was printed since the last question, except for the output of finished steps, which is printed only once.\n\nThe exit code is 3 if the task has not succeeded, and 4 if it is unknown or its output or result is not stored. Ctrl-C exits with 0, and the task continues.',
    )
    .argument('<id>', 'id of the task')
    .requiredOption('--mailbox <mailbox>', 'its mailbox')
    .option(
      '--after <number>',
      'only events after the one with this number; the result is then not printed as output',
      integerParser(0, MAX_EVENT_NUMBER),
      0,
    )
    .examples(
      ['agenthub task follow order-17 --mailbox planner', 'all output, until the task ends'],
      [
        'agenthub task follow order-17 --mailbox planner --after 120 -o json',
        'a line of JSON for each event from number 121',
      ],
    )
    .action((id: string, flags: Flags) => follow(cli, command, id, flags));
}

async function follow(cli: Cli, command: Command, id: string, { mailbox, after }: Flags): Promise<void> {
  const output = cli.output(command);
  await using hub = await cli.connect(command);
  using interruption = cli.terminal.untilInterrupted();
  const { signal } = interruption;
  const stream = hub.events({ mailbox, id }, { after, signal });
  const printer = new StreamPrinter(cli.terminal, stream, after === 0);
  let end: EndEvent | undefined;
  try {
    for await (const event of stream) {
      if (event.kind === 'end') end = event;
      if (output.json) output.event(streamEventView(event));
      else await printer.print(event, signal);
    }
  } catch (error) {
    // An interrupted download of the result is a failure.
    if (signal.aborted && end === undefined) return;
    throw error;
  } finally {
    printer.endLine();
  }
  const lacksResult = end && (end.incomplete || end.result.outcome !== 'succeeded');
  // A caller that may read the events need not be allowed to look the task up.
  if (lacksResult && (await hub.getTask({ mailbox, id }).catch(() => {}))?.erased) throw erasedTask(id);
  if (end !== undefined) checkEnd(end);
  if (output.json) return;
  note(
    cli.terminal.stderr,
    end ? 'The task has succeeded.' : `The task has ended, with no event after ${after}.`,
  );
}

/** Fails unless the task has succeeded and nothing is missing, so that a script can trust what was printed. */
function checkEnd({ result, incomplete }: EndEvent): void {
  const { taskId, outcome, error } = result;
  if (outcome !== 'succeeded' && outcome !== 'delivered')
    throw new BadOutcome(`task ${taskId} has ended as ${outcome}${error === '' ? '' : `: ${error}`}`);
  if (incomplete)
    throw new HubError(
      'not_found',
      `task ${taskId} has succeeded, but the broker does not store all of its output and result; see history.omitPayloads and cluster.poolPayloads`,
    );
}
