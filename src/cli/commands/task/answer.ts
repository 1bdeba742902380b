import { Option } from 'commander';
import { asksForNumber, withNumberAdvice } from '../../../core/question-number.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { integerParser, invalidFlag, MAX_EVENT_NUMBER } from '../../options.ts';

interface Flags {
  readonly mailbox: string;
  readonly question?: number;
  readonly name?: string;
  readonly id?: string;
  readonly onBehalfOf?: string;
}

/** `agenthub task answer` */
export function addTaskAnswer(task: Command, cli: Cli): void {
  const command = task
    .command('answer')
    .summary('Answer the question of a task, so that a worker continues it')
    .description(
      'Answer the question of a task or of one of its sub-tasks, so that a worker continues it. If the question has a schema that needs a value other than a string, write the answer as JSON.\n\nWithout --question, the answer is refused if the task has had another question. `agenthub task get` shows the number.',
    )
    .argument('<id>', 'id of the task')
    .argument('<text>', 'the answer')
    .requiredOption('--mailbox <mailbox>', 'its mailbox')
    .option(
      '--question <number>',
      'event number of the question; the answer counts only for that question',
      integerParser(1, MAX_EVENT_NUMBER),
    )
    .addOption(
      new Option(
        '--name <name>',
        'send an input with this name; the task keeps the input until its handler receives it',
      ).conflicts('question'),
    )
    .option('--on-behalf-of <user>', 'the user for whom you answer; recorded beside your own identity')
    .option('--id <id>', 'idempotency key of the answer: repeating the command with it has no effect')
    .examples(
      [
        "agenthub task answer order-17 'yes, ship it' --mailbox planner",
        'exit code 4 if the task is unknown, 5 if it does not wait for input',
      ],
      ['agenthub task answer order-17 true --mailbox planner --name paid', 'an input that may arrive early'],
    )
    .action(async (id: string, text: string, { mailbox, question, name, id: inputId, onBehalfOf }: Flags) => {
      // An unset variable must not answer whatever question is open.
      if (name === '') throw invalidFlag('--name', 'must not be empty');
      if (onBehalfOf === '') throw invalidFlag('--on-behalf-of', 'must not be empty');
      await using hub = await cli.connect(command);
      const { number, duplicate } = await hub
        .answer({ mailbox, id }, text, {
          id: inputId,
          question,
          name,
          onBehalfOf,
        })
        .catch((error: unknown) => {
          // The cause is the broker's refusal, without the advice of the SDK.
          const refusal = asksForNumber(error) && question === undefined && error.cause;
          throw asksForNumber(refusal) ? withNumberAdvice(refusal, 'with --question') : error;
        });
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
