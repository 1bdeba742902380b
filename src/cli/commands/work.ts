import { availableParallelism } from 'node:os';
import type { Command } from 'commander';
import { HubError, toHubError } from '../../std/errors.ts';
import { RetryLater } from '../../client/failures.ts';
import { checkStreamsLevel } from '../../client/feature-level.ts';
import { shortDuration } from '../../std/duration.ts';
import type { Cli } from '../cli.ts';
import { count } from '../format.ts';
import { durationOption, examples, integerParser } from '../options.ts';
import { note } from '../output.ts';
import { InteractiveWorker } from '../interactive-worker.ts';
import { runCommand } from '../subprocess.ts';

interface Flags {
  readonly exec?: string;
  readonly stream?: boolean;
  readonly concurrency?: number;
  readonly type?: readonly string[];
  readonly agent?: string;
  readonly description?: string;
  readonly limit?: number;
  readonly grace: number;
}

const INTERACTIVE: Pick<Flags, 'concurrency' | 'grace'> = { concurrency: 1, grace: 0 };

/** `agenthub work` */
export function addWork(program: Command, cli: Cli): void {
  const command = program
    .command('work')
    .summary('Process the tasks of a mailbox with a command, or interactively')
    .description(
      'Run a shell command for each task of a mailbox. The command reads the payload from standard input, and what it prints is the result. TASK_ID, TASK_TYPE, TASK_MAILBOX, TASK_ATTEMPT, TASK_REQUESTER and TASK_CONTENT_TYPE are in its environment. Exit code 0 completes the task, 65 fails it permanently, 75 postpones it for 10s without using up an attempt, and any other code causes a retry. If the task is cancelled, the command gets SIGTERM, and SIGKILL after 5s.\n\nWith --stream, what the command prints is also the output stream of the task, which agenthub task follow shows as it comes: UTF-8 as text, anything else as bytes. The result is still the whole output. A task whose output exceeds limits.streamBytes fails permanently. Many programs buffer what they print to a pipe; run them with stdbuf -oL or python -u.\n\nWithout --exec, the worker is interactive: each task is shown, and the line that you type is its result.',
    )
    .argument('<mailbox>', 'an agent, or type:<capability> to share its tasks with other workers')
    .option('--exec <command>', 'command to run, with /bin/sh')
    .option('--stream', 'emit the standard output of the command as it comes')
    .option(
      '--concurrency <number>',
      'commands that run concurrently (default: one per core)',
      integerParser(1, 4096),
    )
    .option('--type <type...>', 'only tasks of these types')
    .option('--agent <id>', 'name of this worker in results (default: the mailbox)')
    .option('--description <text>', "what this worker does; replaces the mailbox's card in the registry")
    .option('--limit <number>', 'exit after this many tasks', integerParser(1))
    .addOption(durationOption('--grace', 'time for running commands to finish on exit', '30s'))
    .addHelpText(
      'after',
      examples(
        ['agenthub work echo --exec cat', 'answer each task with its own payload'],
        [
          "agenthub work type:count --exec 'wc -w' --concurrency 8",
          'share the tasks of a capability with other workers',
        ],
        ["agenthub work type:build --exec 'make 2>&1' --stream", 'let others follow the output'],
        [
          "agenthub work type:sort --exec sort --description 'Sorts lines'",
          'describe the worker in agenthub agents',
        ],
        ['agenthub work nightly --exec ./job.sh --limit 1', 'process one task, then exit'],
        ['agenthub work type:approve', 'answer tasks interactively, until Ctrl-C'],
      ),
    )
    .action((mailbox: string, flags: Flags) => work(cli, command, mailbox, flags));
}

async function work(cli: Cli, command: Command, mailbox: string, flags: Flags): Promise<void> {
  const { exec, stream = false, type, agent, description, limit = Infinity } = flags;
  const { terminal, clock } = cli;
  if (stream && exec === undefined)
    throw new HubError('invalid', '--stream needs --exec <command>', { field: '--stream' });
  if (exec === undefined && terminal.stdin.isTTY !== true)
    throw new HubError('invalid', 'standard input is not a terminal, so --exec <command> is required', {
      field: '--exec',
    });
  // An interactive user answers one task at a time, and none after Ctrl-C.
  const { concurrency = availableParallelism(), grace } = exec === undefined ? INTERACTIVE : flags;
  const output = cli.output(command);
  using interruption = terminal.untilInterrupted();
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  interruption.signal.addEventListener('abort', () => end());
  using interactive = exec === undefined ? new InteractiveWorker(terminal, end) : undefined;
  await using hub = await cli.connect(command, agent);
  // Otherwise every task of the mailbox would fail permanently.
  if (stream) checkStreamsLevel(hub.featureLevel, '--stream', '--stream');
  const running = new Set<Promise<unknown>>();
  let started = 0;
  let done = 0;
  const surplus = Promise.withResolvers<never>();
  surplus.promise.catch(() => {});
  const attached = hub.work(
    mailbox,
    async (task, context) => {
      // The window may hold more tasks than --limit. Those are requeued when the worker closes.
      if (++started > limit) return surplus.promise;
      const start = clock.now();
      const state = { id: task.id, type: task.type, attempt: context.attempt };
      const reportOutcome = (outcome: string, error = ''): void => {
        const ms = clock.now() - start;
        const text = `${task.id} ${task.type} ${outcome} in ${shortDuration(ms)}${error === '' ? '' : `: ${error}`}`;
        output.event({ ...state, outcome, ms: Math.round(ms), ...(error === '' ? {} : { error }) }, text);
        if (++done === limit) end();
      };
      const emit = stream ? context.emit : undefined;
      const work =
        exec === undefined
          ? interactive!.answer(task, context)
          : runCommand(exec, task, context, terminal, emit);
      running.add(work);
      try {
        const result = await work;
        reportOutcome('done');
        return result;
      } catch (error) {
        // If the command was aborted, the abort reason is more useful than the exit code.
        reportOutcome(
          error instanceof RetryLater ? 'given back' : 'failed',
          toHubError(context.signal.aborted ? context.signal.reason : error).message,
        );
        throw error;
      } finally {
        running.delete(work);
      }
    },
    {
      concurrency: Math.min(concurrency, limit),
      types: type,
      agent,
      description,
    },
  );
  // Attaching blocks while no broker owns the mailbox, so it must be interruptible.
  const worker = await Promise.race([attached, ended]);
  if (worker === undefined) return;
  if (!output.json && exec !== undefined)
    note(terminal.stderr, `Working on ${mailbox} with: ${exec}  (Ctrl-C to stop)`);
  try {
    await Promise.race([ended, worker.closed]);
    const closed = worker.close({ graceMs: grace });
    surplus.reject(new RetryLater(1));
    await closed;
  } finally {
    // Aborted commands may still be cleaning up.
    await Promise.allSettled(running);
  }
  if (!output.json)
    terminal.stderr.write(`${count(done)} ${done === 1 ? 'task' : 'tasks'} done or failed.\n`);
}
