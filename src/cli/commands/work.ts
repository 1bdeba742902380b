import { availableParallelism } from 'node:os';
import { Option } from 'commander';
import { shortDuration } from '../../std/duration.ts';
import { HubError } from '../../std/errors.ts';
import type { ReceivedTask, TaskContext, Worker, WorkOptions } from '../../client/index.ts';
import { a2aTargetOf, createSidecar } from '../work/a2a-sidecar.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { count } from '../output/format.ts';
import { IdleTimer } from '../work/idle-timer.ts';
import { durationOption, integerParser, invalidFlag, parseDurationArg } from '../options.ts';
import { note } from '../output/output.ts';
import { InteractiveWorker } from '../work/interactive-worker.ts';
import { runCommand } from '../work/subprocess.ts';
import { aborted } from '../terminal.ts';
import { WorkReporter } from '../work/work-reporter.ts';

interface Flags {
  readonly exec?: string;
  readonly stream?: boolean;
  readonly a2a?: string;
  readonly a2aHeadersFile?: string;
  readonly a2aSeparateContexts?: boolean;
  readonly holdMailbox?: boolean;
  readonly concurrency?: number;
  readonly type?: readonly string[];
  readonly agent?: string;
  readonly description?: string;
  readonly limit?: number;
  readonly exitWhenIdle?: number;
  readonly grace: number;
}

const INTERACTIVE: Pick<Flags, 'concurrency' | 'grace'> = { concurrency: 1, grace: 0 };
/** A server mostly waits for a model, so the number of cores means nothing. */
const A2A_CONCURRENCY = 10;
/** With less, a worker could exit before a waiting task has reached it. */
const MIN_IDLE_MS = 100;

/** `agenthub work` */
export function addWork(program: Command, cli: Cli): void {
  const command = program
    .command('work')
    .summary('Process the tasks of a mailbox with a command, an A2A server, or interactively')
    .description(
      'Run a shell command for each task of a mailbox. The command reads the payload from standard input, and what it prints is the result. Output above limits.taskBytes is buffered in a temporary file, and uploaded. TASK_ID, TASK_TYPE, TASK_MAILBOX, TASK_ATTEMPT, TASK_REQUESTER and TASK_CONTENT_TYPE are in its environment. Exit code 0 completes the task, 65 fails it permanently, 75 postpones it for 10s without using up an attempt, and any other code causes a retry. If the task is cancelled, the command gets SIGTERM, and SIGKILL after 5s; on Windows it is killed at once.\n\nA command starts a sub-task with agenthub task publish --parent "$TASK_ID" --parent-mailbox "$TASK_MAILBOX". With --wait, it keeps its slot meanwhile, so the sub-task needs another worker or a free slot. With --id and --keep-result, a retry gets the earlier result.\n\nWith --stream, what the command prints is also the output stream of the task, which agenthub task follow shows as it comes: UTF-8 as text, anything else as bytes. The result is still the whole output. A task whose output exceeds limits.journalBytes or limits.streamBytes fails permanently. Many programs buffer what they print to a pipe; run them with stdbuf -oL or python -u.\n\nWith --a2a, an A2A server (1.0 or 0.3, JSON-RPC or REST) does the work. Its card is registered, and its output, questions and cancels are passed on. Each requester has its own conversations at the server. Tasks are taken only while the server is reachable.\n\nWithout --exec or --a2a, the worker is interactive: each task is shown, and the line that you type is its result.\n\nOn SIGTERM or Ctrl-C, the worker takes no more tasks, lets running ones finish, and exits with 0. Tasks that still run after --grace are stopped, and requeued without using up an attempt, so set it above your longest task. A second signal ends the worker at once.\n\nWith --exit-when-idle, the worker exits with 0 when it has had no task for that long, even if it never had one. The time starts when the broker that owns the mailbox has accepted the worker, and again after each task. The worker is not idle while it is reconnecting, or its A2A server is unreachable. It does not notice the failover of a broker that it is not connected to.',
    )
    .argument('<mailbox>', 'an agent, or type:<capability> to share its tasks with other workers')
    .option('--exec <command>', 'command to run, with /bin/sh; on Windows, with cmd.exe')
    .option('--stream', 'emit the standard output of the command as it comes')
    .option('--a2a <url>', 'base URL of an A2A server that does the work, or the URL of its card')
    .option(
      '--a2a-headers-file <path>',
      'file with headers for that server, such as credentials: one "Name: value" per line',
    )
    // Only for the refusal in `checkFlags`.
    .addOption(new Option('--a2a-separate-contexts').hideHelp())
    .option(
      '--hold-mailbox',
      'after exit code 75, or a 429 of the A2A server, no task of the mailbox starts while that task is postponed',
    )
    .option(
      '--concurrency <number>',
      `tasks that run concurrently (default: one per core; with --a2a, ${A2A_CONCURRENCY})`,
      integerParser(1, 4096),
    )
    .option('--type <type...>', 'only tasks of these types')
    .option('--agent <id>', 'name of this worker in results (default: the mailbox)')
    .option('--description <text>', "what this worker does; replaces the mailbox's card in the registry")
    .option('--limit <number>', 'exit after this many tasks', integerParser(1))
    .addOption(
      new Option('--exit-when-idle [duration]', 'exit after this long without a task')
        .preset('10s')
        .argParser(parseDurationArg),
    )
    .addOption(durationOption('--grace', 'time for running tasks to finish on exit', '30s'))
    .examples(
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
      ['agenthub work type:travel --a2a http://localhost:8000', 'put an A2A server behind a mailbox'],
      ['agenthub work nightly --exec ./job.sh --limit 1', 'process one task, then exit'],
      [
        'agenthub work type:ocr --exec ./ocr.sh --exit-when-idle --grace 10m',
        'process the backlog, then exit, as in a Kubernetes Job',
      ],
      ['agenthub work type:approve', 'answer tasks interactively, until Ctrl-C'],
    )
    .action((mailbox: string, flags: Flags) => work(cli, command, mailbox, flags));
}

async function work(cli: Cli, command: Command, mailbox: string, flags: Flags): Promise<void> {
  const { exec, stream = false, a2a, type: types, agent, description, limit = Infinity } = flags;
  const { holdMailbox = false, exitWhenIdle: idleMs = Infinity } = flags;
  const { terminal, clock } = cli;
  checkFlags(flags, terminal.stdin.isTTY === true);
  const target = a2a === undefined ? undefined : a2aTargetOf(a2a, flags.a2aHeadersFile);
  const isInteractive = exec === undefined && target === undefined;
  // An interactive user answers one task at a time, and none after Ctrl-C.
  const { concurrency = target ? A2A_CONCURRENCY : availableParallelism(), grace } = isInteractive
    ? INTERACTIVE
    : flags;
  const output = cli.output(command);
  using interruption = terminal.untilInterrupted();
  const ending = new AbortController();
  const ended = aborted(ending.signal);
  const end = (): void => ending.abort();
  interruption.signal.addEventListener('abort', end);
  using interactive = isInteractive ? new InteractiveWorker(terminal, end) : undefined;
  using idleTimer = new IdleTimer(clock, idleMs, () => {
    if (!output.json) note(terminal.stderr, `No task for ${shortDuration(idleMs)}; exiting.`);
    end();
  });
  await using hub = await cli.connect(command, agent, {
    onStateChange: (state) => idleTimer.update({ isConnected: state === 'connected' }),
  });
  await using sidecar =
    target && (await createSidecar(cli, hub, target, { description, holdMailbox, mailbox }));
  const reporter = new WorkReporter({
    output,
    clock,
    limit,
    onLimit: end,
    onRunning: (running) => idleTimer.update({ isBusy: running > 0 }),
  });

  const handle = (task: ReceivedTask, context: TaskContext): Promise<unknown> => {
    if (sidecar) return sidecar.handle(task, context);
    if (interactive) return interactive.answer(task, context);
    return runCommand(exec!, task, context, terminal, {
      limits: hub.limits,
      emit: stream ? context.emit : undefined,
      holdMailbox,
    });
  };
  const attach = async (card: WorkOptions<never, never>): Promise<Worker | undefined> => {
    if (ending.signal.aborted) return undefined;
    const options = { ...card, concurrency: Math.min(concurrency, limit), types, agent: agent ?? '' };
    // Attaching blocks while no broker owns the mailbox, so it must be interruptible.
    const worker = await Promise.race([hub.work(mailbox, reporter.wrap(handle), options), ended]);
    idleTimer.update({ isAttached: worker !== undefined });
    // Tasks can arrive before the attachment is confirmed, and need the grace period too.
    if (!worker) await detach(hub);
    if (worker && !output.json && !isInteractive)
      note(terminal.stderr, `Working on ${mailbox} with: ${exec ?? a2a}  (Ctrl-C to stop)`);
    return worker;
  };
  const detach = (worker: Pick<Worker, 'close'>): Promise<void> => {
    idleTimer.update({ isAttached: false });
    const closed = worker.close({ graceMs: grace });
    reporter.requeueSurplus();
    return closed;
  };

  try {
    if (sidecar) await sidecar.run(attach, detach, ending.signal);
    else {
      const worker = await attach({ description });
      if (worker === undefined) return;
      await Promise.race([ended, worker.closed]);
      await detach(worker);
    }
  } finally {
    // Aborted commands may still be cleaning up.
    await reporter.whenIdle();
  }
  const { done } = reporter;
  if (!output.json)
    terminal.stderr.write(`${count(done)} ${done === 1 ? 'task' : 'tasks'} done or failed.\n`);
}

function checkFlags(flags: Flags, isTerminal: boolean): void {
  const { exec, stream, a2a, a2aHeadersFile, holdMailbox, exitWhenIdle = Infinity } = flags;
  if (flags.a2aSeparateContexts)
    throw invalidFlag(
      '--a2a-separate-contexts',
      'was removed, because contexts are always separate; remove the flag',
    );
  if (exitWhenIdle < MIN_IDLE_MS)
    throw invalidFlag(
      '--exit-when-idle',
      `must be at least ${MIN_IDLE_MS}ms, so that a waiting task can arrive`,
    );
  if (a2a !== undefined) {
    if (exec !== undefined) throw invalidFlag('--a2a', "can't be combined with --exec");
    if (stream) throw invalidFlag('--stream', "can't be combined with --a2a, which always passes output on");
    return;
  }
  if (a2aHeadersFile !== undefined) throw invalidFlag('--a2a-headers-file', 'needs --a2a <url>');
  if (stream && exec === undefined) throw invalidFlag('--stream', 'needs --exec <command>');
  if (holdMailbox && exec === undefined)
    throw invalidFlag('--hold-mailbox', 'needs --exec <command> or --a2a <url>');
  if (exec === undefined && !isTerminal)
    throw new HubError('invalid', 'standard input is not a terminal, so --exec <command> is required', {
      field: '--exec',
    });
}
