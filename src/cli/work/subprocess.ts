import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import type { Readable, Writable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Hub, ReceivedTask, TaskContext, Upload } from '../../client/index.ts';
import { PermanentError, RetryLater } from '../../client/tasks/failures.ts';
import { withoutControls } from '../../std/terminal.ts';
import { OutputSplitter } from './output-splitter.ts';
import { OutputSpool } from './output-spool.ts';
import { shellOf } from './shell.ts';
import { endedWithFinalError } from '../input/task-parent.ts';
import type { Terminal } from '../terminal.ts';

/** EX_DATAERR of sysexits.h: the input is wrong, so a retry would not help. */
const EX_DATAERR = 65;
/** EX_TEMPFAIL of sysexits.h: something that the command needs is busy. */
const EX_TEMPFAIL = 75;
const RETRY_LATER_MS = 10_000;
const KILL_AFTER_MS = 5_000;
/** Interval of checks whether the processes of a stopped command have exited. */
const EXIT_POLL_MS = 20;
/** How much of a failed command's standard error the requester gets, from its end. */
const ERROR_BYTES = 2_000;

type Emit = (chunk: string | Uint8Array) => Promise<void>;

/** Options of {@link runCommand}. */
export interface CommandOptions {
  /** The broker's limits, which decide whether the output is uploaded. */
  readonly limits: Hub['limits'];
  /**
   * Gets the standard output as it comes. The command is blocked while a call is pending, and stopped if one rejects;
   * that error is then thrown.
   */
  readonly emit?: Emit | undefined;
  /** Whether exit code 75 holds the task's mailbox. */
  readonly holdMailbox?: boolean | undefined;
}

const shell = shellOf(process.platform);

/** Running commands. None may outlive this process, because their tasks are then redelivered. */
const running = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of running) shell.kill(child);
});

/**
 * Runs a shell command with a task's payload as its standard input. Resolves with its standard output. After an abort, the
 * promise settles only when all processes of the command have exited or were killed, so the task keeps its slot.
 *
 * @throws PermanentError if it exits with 65, or with a sub-task's error that no retry can change; RetryLater if it exits
 * with 75; Error for anything else but 0; HubError if the payload can't be downloaded.
 */
export async function runCommand(
  command: string,
  task: ReceivedTask,
  { signal, attempt }: Pick<TaskContext, 'signal' | 'attempt'>,
  { env, stderr }: Pick<Terminal, 'env' | 'stderr'>,
  { limits, emit, holdMailbox }: CommandOptions,
): Promise<Buffer | Upload> {
  const taskEnv = {
    TASK_ID: task.id,
    TASK_TYPE: task.type,
    TASK_MAILBOX: task.mailbox,
    TASK_ATTEMPT: String(attempt),
    TASK_REQUESTER: task.requester,
    TASK_CONTENT_TYPE: task.contentType,
  };
  const child = shell.start(command, { ...env, ...taskEnv });
  if (child.pid === undefined) {
    // For example, the machine is out of processes or file descriptors. That is not the task's fault.
    const [error] = (await once(child, 'error')) as [Error];
    throw new RetryLater(RETRY_LATER_MS, `the command can't be started: ${error.message}`);
  }
  running.add(child);
  let killTimer: NodeJS.Timeout | undefined;
  let isKilled = false;
  const kill = (): void => {
    isKilled = true;
    shell.kill(child);
    // A process that has left the group may still hold the pipes open.
    child.stdout.destroy();
    child.stderr.destroy();
  };
  const stop = (): void => {
    shell.stop(child);
    killTimer ??= setTimeout(kill, KILL_AFTER_MS);
  };
  signal.addEventListener('abort', stop);
  if (signal.aborted) stop();
  await using spool = new OutputSpool(limits);
  const output = readOutput(child.stdout, spool, emit);
  const outputEnded = output.catch(() => {
    if (killTimer === undefined) stop();
    // The command must not block on a full pipe, or get SIGPIPE, while it cleans up.
    child.stdout.resume();
  });
  let errorTail = '';
  const decoder = new TextDecoder();
  child.stderr.on('data', (chunk: Buffer) => {
    const text = decoder.decode(chunk, { stream: true });
    // Error messages of the command may quote the payload.
    stderr.write(stderr.isTTY ? withoutControls(text) : chunk);
    errorTail = (errorTail + text).slice(-ERROR_BYTES);
  });
  // The command may ignore its input.
  child.stdin.on('error', () => {});
  // After a failed download, SIGTERM would let the command read EOF, and take a part for the whole payload.
  const download = writeInput(task, child.stdin)?.on('error', kill);
  try {
    const [code, killedBy] = await new Promise<[number | null, string | null]>((resolve, reject) => {
      child.on('error', reject);
      child.on('close', (...end) => resolve(end));
    });
    await outputEnded;
    // The shell exits on SIGTERM at once, while the programs that it has started may still be cleaning up.
    while (killTimer !== undefined && !isKilled && shell.hasProcesses(child)) await sleep(EXIT_POLL_MS);
    if (download?.errored) throw download.errored;
    await output;
    if (code === 0) return spool.take();
    const what = killedBy === null ? `exited with code ${code}` : `was killed by ${killedBy}`;
    const cause = errorTail.trim().toWellFormed();
    const message = `the command ${what}${errorTail === '' ? '' : `: ${cause}`}`;
    if (code === EX_TEMPFAIL) throw new RetryLater(RETRY_LATER_MS, message, { holdMailbox });
    const isPermanent = code === EX_DATAERR || endedWithFinalError(code, errorTail);
    // End users get the message of a permanent error, and stderr may have a stack trace.
    const failure = isPermanent ? new PermanentError(`the command ${what}`, { cause }) : new Error(message);
    // The dead letter would show the stack trace of this function, which says nothing about the command.
    failure.stack = '';
    throw failure;
  } finally {
    download?.destroy();
    running.delete(child);
    clearTimeout(killTimer);
    signal.removeEventListener('abort', stop);
  }
}

/** Writes the payload to the standard input of a command. Returns the download, if the payload is uploaded. */
function writeInput(task: ReceivedTask, stdin: Writable): Readable | undefined {
  if (!task.uploaded) return void stdin.end(task.payload);
  const download = task.open();
  download.pipe(stdin);
  return download;
}

/** Reads the standard output of a command to its end, and emits it on the way. */
async function readOutput(stdout: Readable, spool: OutputSpool, emit: Emit | undefined): Promise<void> {
  const splitter = new OutputSplitter();
  for await (const read of stdout.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    await spool.write(read);
    if (emit) for (const chunk of splitter.push(read)) await emit(chunk);
  }
  if (emit) for (const chunk of splitter.end()) await emit(chunk);
}
