import { HubError } from '../../../std/errors.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { PayloadPrinter } from '../../output/payload-printer.ts';
import { recordFields, recordView } from '../../output/record-views.ts';
import { getTask, noTask } from '../../tasks.ts';
import { taskFields, taskView } from '../../output/views.ts';

const PARTS = ['payload', 'result'] as const;
type Part = (typeof PARTS)[number];

/** `agenthub task get` */
export function addTaskGet(task: Command, cli: Cli): void {
  const command = task
    .command('get')
    .summary('Show a task with its payload, and its result if it has ended')
    .description(
      'Show a task with its payload. With --mailbox, an ended task is shown from the history, with its times, executor, error and result. Unless the task had events or was retained, the history has only the first 16 KiB of payload and result.',
    )
    .argument('<id>', 'id of the task')
    .option('--mailbox <mailbox>', 'its mailbox (default: search all unfinished tasks)')
    .choiceOption('--raw <part>', 'print only the bytes of this part, even if it is uploaded', PARTS)
    .examples(
      ['agenthub task get 7f3a-0', 'find a task in any mailbox'],
      ['agenthub task get order-17 --mailbox planner -o json', 'as JSON'],
      ['agenthub task get scan-3 --mailbox type:ocr --raw payload > scan.pdf', 'save its payload'],
    )
    .action(async (id: string, { mailbox = '', raw }: { mailbox?: string; raw?: Part }) => {
      if (raw !== undefined) return printPart(cli, command, mailbox, id, raw);
      using broker = cli.caller(command);
      const found = await getTask(broker, {
        taskId: id,
        mailbox,
        includeTask: true,
        includeResult: true,
        includeHistory: mailbox !== '',
      });
      if (found === undefined) throw noTask('get', id, mailbox);
      const { info } = found;
      const { record, result } = info;
      const output = cli.output(command);
      const now = cli.clock.now();
      // A dead letter is stored whole, and has more details than its record.
      if (record === undefined || info.state === 'dead') output.item(taskView(info), taskFields(info, now));
      else
        output.item({ ...taskView(info), ...recordView(record, result) }, recordFields(record, now, result));
    });
}

async function printPart(cli: Cli, command: Command, mailbox: string, id: string, part: Part): Promise<void> {
  await using hub = await cli.connect(command);
  const isPayload = part === 'payload';
  const parts = { includeTask: isPayload, includeResult: !isPayload, includeHistory: mailbox !== '' };
  const info = await hub.getTask({ mailbox, id, ...parts });
  if (info === undefined) throw noTask('get', id, mailbox);
  const { task, result, record, state } = info;
  // The stored result of a dead letter has no payload, but its record has.
  const keptResult = state === 'dead' ? undefined : result;
  const body = isPayload ? (task ?? record?.task) : (keptResult ?? record?.result);
  const fullBytes = (isPayload ? record?.payloadBytes : record?.resultBytes) ?? 0;
  if (body === undefined || body.size < fullBytes)
    throw new HubError('not_found', `the broker does not have the whole ${part} of task ${id} (${state})`);
  await new PayloadPrinter(cli.terminal.stdout).raw(body);
}
