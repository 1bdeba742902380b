import { checkUnambiguous } from '../../../core/task-name.ts';
import { HubError } from '../../../std/errors.ts';
import { TaskFailedError } from '../../../client/tasks/failures.ts';
import type { BatchWorker, Delivery, TaskResult } from '../../../client/index.ts';
import { replyMailbox } from '../../../core/mailbox-name.ts';
import { shortDuration } from '../../../std/duration.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { durationOption, integerParser, invalidFlag } from '../../options.ts';
import type { Output } from '../../output/output.ts';
import { PayloadPrinter } from '../../output/payload-printer.ts';
import { payloadText, readable, resultView } from '../../output/views.ts';
import { storedResult } from '../../stored-result.ts';

interface Flags {
  readonly mailbox?: string;
  readonly follow?: boolean;
  readonly raw?: boolean;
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
    .option(
      '--mailbox <mailbox>',
      'mailbox of that task: take only its result, and print it from the history if it does not arrive',
    )
    .option(
      '--raw',
      'with an id: print only the bytes of the result; exit code 3 if the task has not succeeded',
    )
    .option('--follow', 'keep waiting for further results')
    .option('--limit <number>', 'maximum number of results', integerParser(1))
    .addOption(durationOption('--wait', 'stop after this long without a result', '1s'))
    .examples(
      ['agenthub task result alice', 'all results for alice'],
      ['agenthub task result alice order-17 --wait 1m', 'one result; exit code 4 if it does not arrive'],
      ['agenthub task result alice order-17 --mailbox planner', 'even if the result was consumed before'],
      ['agenthub task result alice --follow -o json', 'a line of JSON for each result, until Ctrl-C'],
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
  { mailbox, follow = false, raw = false, wait, limit = id === undefined ? Infinity : 1 }: Flags,
): Promise<void> {
  if (mailbox !== undefined && id === undefined) throw invalidFlag('--mailbox', 'needs the id of a task');
  if (raw && id === undefined) throw invalidFlag('--raw', 'needs the id of a task');
  const output = cli.output(command);
  using interruption = cli.terminal.untilInterrupted();
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  interruption.signal.addEventListener('abort', () => end());
  const startIdleTimer = (): { cancel(): void } => (follow ? { cancel() {} } : cli.clock.after(wait, end));
  await using hub = await cli.connect(command, requester);
  let consumed = 0;
  let hasEnded = false;
  let pendingBatches = 0;
  // Batches are printed one after the other, because a download takes time.
  let printing = Promise.resolve();
  let timer = { cancel(): void {} };
  const printer = new PayloadPrinter(cli.terminal.stdout, interruption.signal);
  const print = async (result: TaskResult, onPrinted?: () => void): Promise<void> => {
    await (raw ? printer.raw(result) : printResult(result, output, printer));
    onPrinted?.();
    if (raw && result.outcome !== 'succeeded' && result.outcome !== 'delivered')
      throw new TaskFailedError(result);
  };
  const consume = async (deliveries: readonly Delivery[], worker: BatchWorker): Promise<void> => {
    // Results that are not taken return to the mailbox when the session ends.
    const selected = deliveries
      .map((delivery) => ({ delivery, result: worker.resultOf(delivery) }))
      .filter(
        ({ result }) =>
          result.taskId === (id ?? result.taskId) && result.mailbox === (mailbox ?? result.mailbox),
      );
    if (id !== undefined && limit === 1 && consumed === 0)
      checkUnambiguous(
        id,
        selected.map(({ result }) => result.mailbox),
      );
    for (const { delivery, result } of selected) {
      if (consumed >= limit || hasEnded) break;
      consumed++;
      await print(result, () => worker.complete(delivery));
    }
    if (consumed >= limit) end();
    if (--pendingBatches === 0 && !hasEnded) timer = startIdleTimer();
  };
  const attached = hub.workBatch(
    replyMailbox(requester),
    (deliveries, worker) => {
      timer.cancel();
      pendingBatches++;
      printing = printing.then(() => consume(deliveries, worker));
      printing.catch(() => end());
    },
    { window: WINDOW, largePayloads: true },
  );
  // Attaching blocks while no broker owns the mailbox, so it must be interruptible.
  const worker = await Promise.race([attached, ended]);
  timer.cancel();
  if (pendingBatches === 0) timer = startIdleTimer();
  if (worker !== undefined) await Promise.race([ended, worker.closed]);
  timer.cancel();
  hasEnded = true;
  await printing;
  if (consumed > 0 || interruption.signal.aborted) return;
  if (id !== undefined) {
    const stored = mailbox === undefined ? undefined : await storedResult(hub, { mailbox, id }, requester);
    // Awaited, because the connection closes when this function returns.
    if (stored !== undefined) return await print(stored);
    throw new HubError(
      'not_found',
      `no result of task ${id} has arrived for ${requester} within ${shortDuration(wait)}`,
    );
  }
  if (!output.json) output.line(`No results are waiting for ${requester}.`);
}

async function printResult(result: TaskResult, output: Output, printer: PayloadPrinter): Promise<void> {
  if (!result.uploaded)
    return output.event(
      resultView(result),
      `${headingOf(result)}\n${payloadText(readable(result))}`.trimEnd(),
    );
  if (output.json) return printer.json(result, resultView(result));
  output.line(headingOf(result));
  await printer.continuation(result);
}

function headingOf(result: TaskResult): string {
  const { taskId, mailbox, outcome, executor, error } = result;
  const by = executor === '' || executor === mailbox ? '' : ` by ${executor}`;
  const why = error === '' ? '' : `: ${error}`;
  return `${taskId} of ${mailbox} ${outcome}${by}${why}`;
}
