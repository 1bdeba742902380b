import type { ChildProcess, ChildProcessWithoutNullStreams } from 'node:child_process';
import { spawn, spawnSync } from 'node:child_process';
import { win32 } from 'node:path';

/** Starts shell commands, and stops them together with the processes that they have started. */
export interface Shell {
  /** Starts a command that does not get the Ctrl-C of this process. */
  start(command: string, env: NodeJS.ProcessEnv): ChildProcessWithoutNullStreams;
  /** Asks the processes of a command to end, or kills them if the system has no way to ask. */
  stop(child: ChildProcess): void;
  kill(child: ChildProcess): void;
  /** Whether a command whose shell has exited has left processes that {@link kill} would reach. */
  hasProcesses(child: ChildProcess): boolean;
}

/** `/bin/sh`, or `cmd.exe` on Windows. */
export function shellOf(platform: NodeJS.Platform): Shell {
  return platform === 'win32' ? WINDOWS : POSIX;
}

/** Each command has its own process group. */
const POSIX: Shell = {
  start: (command, env) => spawn('/bin/sh', ['-c', command], { env, detached: true }),
  stop: (child) => void signalGroup(child, 'SIGTERM'),
  kill: (child) => void signalGroup(child, 'SIGKILL'),
  hasProcesses: (child) => signalGroup(child, 0),
};

/** Each command has its own hidden console. With `detached` it would have none, and its programs would open windows. */
const WINDOWS: Shell = {
  start: (command, env) => spawn(command, { env, shell: true, windowsHide: true }),
  stop: killTree,
  kill: killTree,
  hasProcesses: () => false,
};

/** Sends a signal to a process group, and returns whether the group exists. Signal 0 only checks that. */
function signalGroup({ pid }: ChildProcess, signal: NodeJS.Signals | 0): boolean {
  if (pid === undefined) return false;
  try {
    return process.kill(-pid, signal);
  } catch {
    return false;
  }
}

/** Synchronous, because it also runs while this process exits. */
function killTree(child: ChildProcess): void {
  // The id of a process that has exited may belong to another program by now.
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
  // By its path, because Windows would look in the working directory first.
  const taskkill = win32.join(process.env['SystemRoot'] ?? 'C:\\Windows', 'System32', 'taskkill.exe');
  const args = ['/pid', String(child.pid), '/t', '/f'];
  if (spawnSync(taskkill, args, { stdio: 'ignore', windowsHide: true }).status !== 0) child.kill('SIGKILL');
}
