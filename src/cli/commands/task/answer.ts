import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { integerParser, MAX_EVENT_NUMBER } from '../../options.ts';

interface Flags {
  readonly mailbox: string;
  readonly question?: number;
  readonly id?: string;
}

/** `agenthub task answer` */
export function addTaskAnswer(task: Command, cli: Cli): void {
  const command = task
    .command('answer')
    .description('Answer the question of a suspended task, so that a worker continues it')
    .argument('<id>', 'id of the task')
    .argument('<text>', 'the answer')
    .requiredOption('--mailbox <mailbox>', 'its mailbox')
    .option(
      '--question <number>',
      'event number of the question; the answer is refused while another question is open',
      integerParser(1, MAX_EVENT_NUMBER),
    )
    .option('--id <id>', 'idempotency key of the answer: repeating the command with it has no effect')
    .examples([
      "agenthub task answer order-17 'yes, ship it' --mailbox planner",
      'exit code 4 if the task is unknown, 5 if it does not wait for input',
    ])
    .action(async (id: string, text: string, { mailbox, question, id: inputId }: Flags) => {
      await using hub = await cli.connect(command);
      const { number, duplicate } = await hub.answer({ mailbox, id }, text, { id: inputId, question });
      cli.output(command).item(
        { id, mailbox, number, duplicate },
        {
          id,
          mailbox,
          event: number,
          duplicate: duplicate ? 'yes: the task already has an answer with this --id' : undefined,
        },
      );
    });
}
