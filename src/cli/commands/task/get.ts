import { Option } from 'commander';
import type { TaskRef } from '../../../client/index.ts';
import { hasEnded } from '../../../client/queries/task-query.ts';
import { TaskFailedError } from '../../../client/tasks/failures.ts';
import { Content } from '../../../client/values/content.ts';
import { HubError } from '../../../std/errors.ts';
import { printable } from '../../../std/terminal.ts';
import type { ListedStep } from '../../../wire/native/streams/step-list.ts';
import { readStep } from '../../../wire/native/streams/step-reader.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { integerParser, MAX_EVENT_NUMBER } from '../../options.ts';
import { count } from '../../output/format.ts';
import type { Output } from '../../output/output.ts';
import { PayloadPrinter } from '../../output/payload-printer.ts';
import { questionLines } from '../../output/question-lines.ts';
import { recordFields, recordView } from '../../output/record-views.ts';
import { answerLines, stepColumns, stepRows, stepView } from '../../output/step-views.ts';
import { journalOf, stepsOf } from '../../steps.ts';
import { erasedTask, getTask, noTask } from '../../tasks.ts';
import { payloadText, taskFields, taskView } from '../../output/views.ts';

const PARTS = ['payload', 'result'] as const;
type Part = (typeof PARTS)[number];

/** A table shows only the last steps of a task that has more. */
const MAX_STEPS = 50;

interface Flags {
  readonly mailbox?: string;
  readonly raw?: Part;
  readonly step?: number;
  readonly all?: boolean;
}

/** `agenthub task get` */
export function addTaskGet(task: Command, cli: Cli): void {
  const command = task
    .command('get')
    .summary('Show a task with its payload and its steps, and its result if it has ended')
    .description(
      'Show a task with its payload, and its steps with their times and cost. With --mailbox, an ended task is shown from the history, with its times, executor, error and result. Unless the task had events or was retained, the history has only the first 16 KiB of payload and result.',
    )
    .argument('<id>', 'id of the task')
    .option('--mailbox <mailbox>', 'its mailbox (default: search all unfinished tasks)')
    .choiceOption(
      '--raw <part>',
      'print only the bytes of this part, even if it is uploaded; exit code 3 for the result of a task that has not succeeded',
      PARTS,
    )
    .addOption(
      new Option('--step <number>', 'print only the result of the step with this number')
        .argParser(integerParser(1, MAX_EVENT_NUMBER))
        .conflicts('raw'),
    )
    .option('--all', `show every step, instead of the last ${MAX_STEPS}`)
    .examples(
      ['agenthub task get 7f3a-0', 'find a task in any mailbox'],
      ['agenthub task get order-17 --mailbox planner -o json', 'as JSON'],
      ['agenthub task get order-17 --mailbox planner --step 4', 'what one of its steps has returned'],
      ['agenthub task get scan-3 --mailbox type:ocr --raw payload > scan.pdf', 'save its payload'],
    )
    .action((id: string, { mailbox = '', raw, step, all = false }: Flags) => {
      if (raw !== undefined) return printPart(cli, command, mailbox, id, raw);
      if (step !== undefined) return printStep(cli, command, { mailbox, id }, step);
      return show(cli, command, { mailbox, id }, all);
    });
}

async function show(cli: Cli, command: Command, { mailbox, id }: TaskRef, all: boolean): Promise<void> {
  using broker = cli.caller(command);
  const parts = { includeTask: true, includeResult: true, includeHistory: mailbox !== '' };
  const found = await getTask(broker, { taskId: id, mailbox, ...parts });
  if (found === undefined) throw noTask('get', id, mailbox);
  const { info } = found;
  const { record, result } = info;
  const steps = await stepsOf(cli, broker, info);
  const output = cli.output(command);
  const now = cli.clock.now();
  // Only --step prints results, and an answer is the result of its question.
  const views = steps.map((step) => stepView({ ...step, result: undefined }));
  const listed = steps.length > 0 && { steps: views };
  // A dead letter is stored whole, and has more details than its record.
  if (record === undefined || info.state === 'dead')
    output.item({ ...taskView(info), ...listed }, taskFields(info, now));
  else
    output.item(
      { ...taskView(info), ...recordView(record, result), ...listed },
      recordFields(record, now, result),
    );
  if (output.json) return;
  for (const { kind, message } of info.replayWarnings)
    output.line('', `Replay warning (${kind}): ${message}`);
  if (steps.length > 0) showSteps(output, steps, all, now);
  for (const question of info.subtaskQuestions) output.line('', ...questionLines(info, question));
}

function showSteps(output: Output, steps: readonly ListedStep[], all: boolean, now: number): void {
  const rows = stepRows(steps).slice(all ? 0 : -MAX_STEPS);
  output.formatted(`\n${output.table(rows, stepColumns(now))}`);
  for (const line of answerLines(rows)) output.line(line);
  if (rows.length < steps.length) output.line(`To see all ${count(steps.length)} steps, add --all.`);
}

async function printStep(cli: Cli, command: Command, task: TaskRef, number: number): Promise<void> {
  using broker = cli.caller(command);
  const located = task.mailbox === '' ? (await getTask(broker, { taskId: task.id }))?.info : task;
  if (located === undefined) throw noTask('get', task.id, task.mailbox);
  const step = await readStep(journalOf(broker, located, { omitResults: false }), number, cli.clock.now());
  if (!step && (await getTask(broker, { taskId: task.id, mailbox: located.mailbox }))?.info.erased)
    throw erasedTask(task.id);
  if (!step) throw new HubError('not_found', `task ${task.id} has no step with the number ${number}`);
  const output = cli.output(command);
  if (output.json) return output.document(stepView(step));
  if (!step.result) throw new HubError('not_found', `step ${number} has no result: ${whyNoResult(step)}`);
  const result = new Content(step.result);
  if (cli.terminal.stdout.isTTY) output.formatted(printable(payloadText(result)).replace(/\n$/, ''));
  else output.raw(result.payload);
}

function whyNoResult({ state, error, resultBytes }: ListedStep): string {
  if (error) return `it has failed with ${error.type || 'an error'}: ${error.message}`;
  if (state !== 'succeeded') return 'it has got no answer, or has not ended';
  return resultBytes ? 'the broker no longer stores it' : 'it has returned no value';
}

async function printPart(cli: Cli, command: Command, mailbox: string, id: string, part: Part): Promise<void> {
  await using hub = await cli.connect(command);
  const isPayload = part === 'payload';
  const parts = { includeTask: isPayload, includeResult: !isPayload, includeHistory: mailbox !== '' };
  const info = await hub.getTask({ mailbox, id, ...parts });
  if (info === undefined) throw noTask('get', id, mailbox);
  if (info.erased) throw erasedTask(id);
  const { task, result, record, state } = info;
  if (!isPayload && !hasEnded(state))
    throw new HubError('not_found', `task ${id} has no result, because it has not ended (${state})`);
  // The stored result of a dead letter has no payload, but its record has.
  const keptResult = state === 'dead' ? undefined : result;
  const body = isPayload ? (task ?? record?.task) : (keptResult ?? record?.result ?? result);
  const fullBytes = (isPayload ? record?.payloadBytes : record?.resultBytes) ?? 0;
  if (body === undefined || body.size < fullBytes)
    throw new HubError('not_found', `the broker does not have the whole ${part} of task ${id} (${state})`);
  await new PayloadPrinter(cli.terminal.stdout).raw(body);
  if ('outcome' in body && body.outcome !== 'succeeded' && body.outcome !== 'delivered')
    throw new TaskFailedError(body);
}
