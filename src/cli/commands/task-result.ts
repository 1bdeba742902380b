import { fromBinary } from '@bufbuild/protobuf';
import type { Command } from 'commander';
import { HubError } from '../../std/errors.ts';
import type { Delivery } from '../../client/index.ts';
import { TaskResult } from '../../client/messages.ts';
import { replyMailbox } from '../../core/mailbox-name.ts';
import { shortDuration } from '../../std/duration.ts';
import { printable } from '../../std/terminal.ts';
import { ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Cli } from '../cli.ts';
import { durationOption, examples, integerParser } from '../options.ts';
import { resultView, payloadText } from '../views.ts';

interface Flags {
  readonly follow?: boolean;
  readonly limit?: number;
  readonly wait: number;
}

/** Maximum number of results that are searched for a given id. */
const WINDOW = 4096;

/** `agenthub task result` */
export function addTaskResult(task: Command, cli: Cli): void {
  const command = task
    .command('result')
    .summary('Consume the results that wait for an agent')
    .description(
      'Print the results that wait for an agent, and remove them from the broker. A result goes to the session that published the task if possible; only other results wait.',
    )
    .argument('<requester>', 'agent that the results are for')
    .argument('[id]', 'consume only the result of this task')
    .option('--follow', 'keep waiting for further results')
    .option('--limit <number>', 'maximum number of results', integerParser(1))
    .addOption(durationOption('--wait', 'stop after this long without a result', '1s'))
    .addHelpText(
      'after',
      examples(
        ['agenthub task result alice', 'all results for alice'],
        ['agenthub task result alice order-17 --wait 1m', 'one result; exit code 4 if it does not arrive'],
        ['agenthub task result alice --follow -o json', 'a line of JSON for each result, until Ctrl-C'],
      ),
    )
    .action((requester: string, id: string | undefined, flags: Flags) =>
      consumeResults(cli, command, requester, id, flags),
    );
}

async function consumeResults(
  cli: Cli,
  command: Command,
  requester: string,
  id: string | undefined,
  { follow = false, wait, limit = id === undefined ? Infinity : 1 }: Flags,
): Promise<void> {
  const output = cli.output(command);
  using interruption = cli.terminal.untilInterrupted();
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  interruption.signal.addEventListener('abort', () => end());
  const startIdleTimer = (): { cancel(): void } => (follow ? { cancel() {} } : cli.clock.after(wait, end));
  await using hub = await cli.connect(command, requester);
  let consumed = 0;
  let timer = { cancel(): void {} };
  const attached = hub.workBatch(
    replyMailbox(requester),
    (deliveries, worker) => {
      timer.cancel();
      timer = startIdleTimer();
      for (const delivery of deliveries) {
        if (consumed >= limit) return end();
        const result = resultOf(delivery);
        // Results that are not taken return to the mailbox when the session ends.
        if (id !== undefined && result.taskId !== id) continue;
        consumed++;
        output.event(resultView(result), textOf(result));
        worker.complete(delivery);
      }
      if (consumed >= limit) end();
    },
    { window: WINDOW },
  );
  // Attaching blocks while no broker owns the mailbox, so it must be interruptible.
  const worker = await Promise.race([attached, ended]);
  timer.cancel();
  timer = startIdleTimer();
  if (worker !== undefined) await Promise.race([ended, worker.closed]);
  timer.cancel();
  if (consumed > 0 || interruption.signal.aborted) return;
  if (id !== undefined) {
    throw new HubError(
      'not_found',
      `no result of task ${id} has arrived for ${requester} within ${shortDuration(wait)}`,
    );
  }
  if (!output.json) output.line(printable(`No results are waiting for ${requester}.`));
}

function resultOf({ frame, start, end }: Delivery): TaskResult {
  return new TaskResult(fromBinary(ResultSchema, frame.subarray(start, end)));
}

function textOf(result: TaskResult): string {
  const { taskId, mailbox, outcome, executor, error } = result;
  const by = executor === '' || executor === mailbox ? '' : ` by ${executor}`;
  const why = error === '' ? '' : `: ${error}`;
  return `${taskId} of ${mailbox} ${outcome}${by}${why}\n${payloadText(result)}`.trimEnd();
}
