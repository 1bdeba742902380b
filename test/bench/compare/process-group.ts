import type { ChildProcess, ChildProcessByStdio } from 'node:child_process';
import { spawn } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { cpuOf, rssMibOf } from '../processes.ts';

/** Ctrl-C does not reach other process groups, so this process kills them when it exits. */
const running = new Set<number>();
process.once('exit', () => running.forEach(sendKill));

/** Starts a program in a process group of its own, because some programs start others. `env` is added to this process's. */
export function spawnGroup(
  command: string,
  args: readonly string[],
  { env, cwd }: { readonly env?: Readonly<Record<string, string>> | undefined; readonly cwd: string },
): ChildProcessByStdio<null, Readable, Readable> {
  const child = spawn(command, args, {
    env: { ...process.env, ...env },
    cwd,
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
  });
  if (child.pid !== undefined) running.add(child.pid);
  return child;
}

/** Kills the process group of a child of {@link spawnGroup}, and waits until its processes have ended. */
export async function killGroup({ pid: group }: ChildProcess): Promise<void> {
  if (group === undefined || !running.delete(group)) return;
  sendKill(group);
  while (membersOf(group).length > 0) await sleep(5);
}

function sendKill(group: number): void {
  try {
    process.kill(-group, 'SIGKILL');
  } catch {
    // All its processes have ended.
  }
}

/** The CPU time of the running processes of a group, in microseconds. */
export function cpuOfGroup(group: number): number {
  return membersOf(group).reduce((sum, pid) => sum + ifRunning(cpuOf, pid), 0);
}

/** The resident memory of the processes of a group, in MiB. */
export function rssMibOfGroup(group: number): number {
  return membersOf(group).reduce((sum, pid) => sum + ifRunning(rssMibOf, pid), 0);
}

/** The processes of a process group. */
function membersOf(group: number): number[] {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return pids.map(Number).filter((pid) => {
    try {
      const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
      const [state, , processGroup] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
      return Number(processGroup) === group && state !== 'Z';
    } catch {
      return false;
    }
  });
}

function ifRunning(read: (pid: number) => number, pid: number): number {
  try {
    return read(pid);
  } catch {
    // The process has just ended.
    return 0;
  }
}
