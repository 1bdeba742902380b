import { ReadStream } from 'node:fs';
import { Option } from 'commander';
import { TaskFailedError } from '../../../client/tasks/failures.ts';
import type {
  Durability,
  Hub,
  Payload,
  TaskInfo,
  TaskInput,
  TaskProgress,
  TaskResult,
} from '../../../client/index.ts';
import { DURABILITIES } from '../../../client/tasks/messages.ts';
import { withTimeout } from '../../../std/timeout.ts';
import { HubError } from '../../../std/errors.ts';
import { systemRandom } from '../../../std/system.ts';
import { suggestMailbox } from '../../../client/connection/mailbox-hints.ts';
import { printable } from '../../../std/terminal.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { count } from '../../output/format.ts';
import { collectValues, durationOption, headerOf, invalidFlag } from '../../options.ts';
import { Progress } from '../../output/progress.ts';
import type { Output } from '../../output/output.ts';
import { note, warn } from '../../output/output.ts';
import { checkJson } from '../../input/json-payload.ts';
import { readPayload, sendOrUpload } from '../../input/payload-input.ts';
import { PayloadPrinter } from '../../output/payload-printer.ts';
import { publishLines } from '../../input/publish-lines.ts';
import { addOptionFlags, optionsOf } from '../../input/task-options.ts';
import type { ParentFlags } from '../../input/task-parent.ts';
import { parentFlags, parentOf, withRetryNote } from '../../input/task-parent.ts';
import { payloadText, readable, resultView } from '../../output/views.ts';
import { WaitReporter } from '../../output/wait-reporter.ts';
import { requestAgain } from '../../repeated-request.ts';

/** The flags that this command reads itself. {@link optionsOf} reads the other task options. */
interface Flags extends ParentFlags {
  readonly file?: string;
  readonly lines?: boolean;
  readonly type?: string;
  readonly id?: string;
  readonly requester?: string;
  readonly keepResult?: boolean;
  readonly repeat?: string;
  readonly timeZone?: string;
  readonly contentType?: string;
  readonly header?: readonly string[];
  readonly durability?: Durability;
  readonly wait?: boolean;
  readonly timeout?: number;
}

/** How long `--wait` tries to find out whether its id is in use, in milliseconds. */
const LOOKUP_MS = 3_000;

/** `agenthub task publish` */
export function addTaskPublish(task: Command, cli: Cli): void {
  const command = task
    .command('publish')
    .description('Publish a task. Exit code 0 means that the broker has stored it')
    .argument(
      '<mailbox>',
      'an agent, type:<capability> for any agent that has it, or * to broadcast to every agent that is working on its own mailbox',
    )
    .argument(
      '[payload]',
      'payload of the task; - reads standard input (default: standard input, if it is redirected from a file)',
    )
    .option(
      '--file <path>',
      'read the payload from a file; above limits.taskBytes it is uploaded, as is standard input',
    )
    .option('--lines', 'publish each line of standard input (UTF-8) as a task; blank lines are skipped')
    .option('--type <type>', 'type of the task (default: its capability)')
    .option(
      '--id <id>',
      'id of the task, and its idempotency key: a repeat is reported as a duplicate, and another payload is refused (default: generated)',
    )
    .option('--requester <agent>', 'agent that receives the result');
  addOptionFlags(command, {
    repeat: [
      new Option(
        '--repeat <cron>',
        'run the task on the schedule of this cron expression, until agenthub task cancel <id>',
      ),
      new Option(
        '--time-zone <zone>',
        'with --repeat: time zone of the schedule, such as Europe/Berlin (default: UTC)',
      ),
    ],
    headers: [
      new Option('--header <name=value>', 'header of the task; can be repeated').argParser(collectValues),
    ],
    parent: parentFlags(),
  });
  command
    .choiceOption('--durability <level>', 'fail if the broker is less durable than this', DURABILITIES)
    .option(
      '--wait',
      'wait for the result and print it; progress goes to standard error. Ctrl-C cancels the task',
    )
    .addOption(durationOption('--timeout', 'with --wait: cancel the task if there is no result in this time'))
    .examples(
      ["agenthub task publish planner 'plan my week'", 'one task for one agent'],
      [
        'agenthub task publish type:summarize --file report.txt --wait',
        'a task for any agent that can summarize; print the summary',
      ],
      ['seq 1000 | agenthub task publish counter --lines', 'a thousand tasks'],
      [
        "agenthub task publish type:chat 'Make it Paris' --serial-key thread-42 --if-busy interrupt",
        'a message that cancels the unfinished ones of its conversation',
      ],
      [
        "agenthub task publish ops '{}' --content-type application/json --delay 1h",
        'a task that starts in an hour',
      ],
      [
        "agenthub task publish type:report --id daily --repeat '0 7 * * *' --time-zone Europe/Berlin ''",
        'a report every morning at seven',
      ],
      [
        'agenthub task publish type:ocr --file 7.png --id page-7 --keep-result --wait',
        'an idempotent step of a script: running it again does not repeat the work',
      ],
      [
        `agenthub task publish type:search 'hotels' --parent "$TASK_ID" --parent-mailbox "$TASK_MAILBOX" --wait`,
        'a sub-task, in a command of agenthub work; the command keeps its slot while it waits',
      ],
    )
    .action((mailbox: string, payload: string | undefined, flags: Flags) =>
      publish(cli, command, mailbox, payload, flags).catch((error: unknown) => {
        throw withRetryNote(error, flags);
      }),
    );
}

async function publish(
  cli: Cli,
  command: Command,
  mailbox: string,
  payload: string | undefined,
  flags: Flags,
): Promise<void> {
  if (flags.keepResult && !flags.wait && !flags.requester)
    throw invalidFlag('--keep-result', 'requires --requester or --wait');
  if (flags.lines) {
    if (payload !== undefined || flags.file !== undefined || flags.wait || flags.id !== undefined) {
      throw invalidFlag(
        '--lines',
        "reads its payloads from standard input, and can't be combined with a payload, --file, --id or --wait",
      );
    }
    await using hub = await cli.connect(command, flags.requester);
    // Awaited, because the connection closes when this function returns.
    return await publishInput(cli, command, hub, mailbox, flags);
  }
  const content = await payloadOf(cli, payload, flags);
  const task = taskOf(mailbox, content, flags);
  if (flags.timeout !== undefined && !flags.wait) throw invalidFlag('--timeout', 'requires --wait');
  if (flags.timeZone !== undefined && flags.repeat === undefined)
    throw invalidFlag('--time-zone', 'requires --repeat');
  const output = cli.output(command);
  await using hub = await cli.connect(command, flags.requester);
  // Awaited, because the connection closes when this function returns.
  if (flags.wait) return await publishAndWait(cli, output, hub, task, flags);
  const handle = await sendOrUpload(hub, task, (one) => hub.publish(one, { durability: flags.durability }));
  // Left out for a generated id, which is never a duplicate.
  const duplicate = task.id ? (handle.duplicate ?? 'unknown') : undefined;
  output.item({ ...handle, duplicate }, { ...handle, duplicate: duplicateText(duplicate) });
  // Only on a terminal: a user may have mistyped the mailbox, and can wait for the extra calls.
  const { stderr } = cli.terminal;
  const hint = stderr.isTTY ? await suggestMailbox(hub, mailbox) : '';
  if (hint !== '') note(stderr, `${mailbox} has no workers. ${hint}`);
}

/** Publishes a task and prints its result, or that of the earlier task with the same id. */
async function publishAndWait(
  cli: Cli,
  output: Output,
  hub: Hub,
  task: TaskInput & { readonly to: string },
  { durability, timeout: timeoutMs }: Flags,
): Promise<void> {
  const { stdout, stderr } = cli.terminal;
  const earlier = await taskWithId(cli, hub, task);
  const isDuplicate = earlier !== undefined;
  if (isDuplicate && !output.json)
    note(stderr, `The id ${task.id} is already in use, so no new task is created.`);
  using interruption = cli.terminal.untilInterrupted();
  const named = { ...task, id: task.id || systemRandom.token(8) };
  using watch = output.json ? undefined : new WaitReporter(hub, named, cli);
  const { signal } = interruption;
  const printer = new PayloadPrinter(stdout, signal);
  const viewOf = (result: TaskResult): object => ({
    ...resultView(result),
    ...(isDuplicate ? { duplicate: true } : {}),
  });
  const print = async (result: TaskResult): Promise<void> => {
    watch?.[Symbol.dispose]();
    if (result.uploaded) await (output.json ? printer.json(result, viewOf(result)) : printer.raw(result));
    else if (output.json) output.document(viewOf(result));
    else if (!stdout.isTTY) output.raw(readable(result).payload);
    else output.formatted(printable(payloadText(readable(result))).replace(/\n$/, ''));
  };
  const onProgress = (progress: TaskProgress): void => watch?.progressed(progress);
  try {
    const options = { durability, timeoutMs, signal, onProgress };
    await print(await requestAgain(hub, named, earlier, options));
  } catch (error) {
    // Print the payload that the worker has attached to its error.
    if (error instanceof TaskFailedError && error.result.size > 0) await print(error.result);
    throw error;
  }
}

/** The task that the broker is known to have under this id. `Hub.request` does not expose its acknowledgement. */
async function taskWithId(
  { clock }: Cli,
  hub: Hub,
  { id, to: mailbox }: TaskInput,
): Promise<TaskInfo | undefined> {
  let found: TaskInfo | undefined;
  if (!id) return found;
  const lookup = hub.getTask({ mailbox, id }).then((info) => (found = info));
  await withTimeout(
    clock,
    LOOKUP_MS,
    lookup.catch(() => {}),
  );
  return found;
}

function duplicateText(duplicate: boolean | 'unknown' | undefined): string | undefined {
  if (duplicate === true) return 'yes: the id is already in use, so this task was dropped';
  return duplicate === 'unknown' ? 'unknown: if the id was already in use, this task was dropped' : undefined;
}

/** Publishes the lines of standard input. Waits while the broker is full. */
async function publishInput(
  cli: Cli,
  command: Command,
  hub: Hub,
  mailbox: string,
  flags: Flags,
): Promise<void> {
  const task = taskOf(mailbox, '', flags);
  using progress = new Progress(cli.terminal.stderr, 'publishing', 0);
  const accepted = await publishLines(
    cli.terminal.stdin,
    (payload) => hub.publish({ ...task, payload }, { durability: flags.durability }),
    (total) => progress.update(total, `${count(total)} accepted`),
    flags.contentType,
  );
  cli.output(command).item({ accepted }, { accepted: count(accepted) });
}

function taskOf(mailbox: string, payload: Payload, flags: Flags): TaskInput & { readonly to: string } {
  const { type, id, repeat, timeZone, header } = flags;
  return {
    ...optionsOf(flags),
    to: mailbox,
    payload,
    type,
    id,
    repeat: repeat === undefined ? undefined : { cron: repeat, timeZone },
    parent: parentOf(flags, mailbox),
    headers: header && Object.fromEntries(header.map(headerOf)),
  };
}

async function payloadOf(
  { terminal }: Cli,
  argument: string | undefined,
  { file, contentType }: Flags,
): Promise<Payload> {
  if (file !== undefined && argument !== undefined)
    throw invalidFlag('--file', "can't be combined with another payload");
  const { stdin, stderr } = terminal;
  if (argument !== undefined && argument !== '-') {
    // Node has already replaced the invalid bytes of an argument.
    if (argument.includes('\uFFFD'))
      warn(
        stderr,
        'the payload has U+FFFD, which replaces bytes that are not UTF-8; --file keeps such bytes',
      );
    if (argument !== '') checkJson(argument, contentType, 'the payload');
    return argument;
  }
  if (file === undefined && argument === undefined) {
    if (stdin.isTTY) return '';
    // Files and /dev/null reach EOF. A pipe may not: programs leave it open, and some shells read their script from it.
    if (!(stdin instanceof ReadStream)) {
      throw new HubError(
        'invalid',
        "there is no payload: pass - to read it from the pipe on standard input, or '' for none",
        { field: 'payload' },
      );
    }
  }
  return readPayload(terminal, file, contentType);
}
