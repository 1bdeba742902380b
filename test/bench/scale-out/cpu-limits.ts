import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { getPriority } from 'node:os';
import { join } from 'node:path';
import { UnsupportedError } from '../unsupported.ts';

/**
 * The period of a limit. A process that has used its quota is paused until the next period. With the 100 ms of
 * Kubernetes and a small quota, these pauses would dominate; with 20 ms, the process resembles one on a slower core.
 */
export const PERIOD_US = 20_000;

/** A process that is exiting can't be moved, and keeps its cgroup busy for a moment. */
const REMOVAL = { attempts: 500, pauseMs: 10 };

/** The folder of a cgroup in the hierarchy that has the CPU controller. */
export interface Cgroup {
  readonly version: 1 | 2;
  readonly path: string;
}

/** Finds the cgroup of a process, from the texts of its `/proc/PID/cgroup` and `/proc/PID/mountinfo`. */
export function findCpuCgroup(cgroups: string, mountinfo: string): Cgroup | undefined {
  const v1 = /^\d+:(?:[^:]*,)?cpu(?:,[^:]*)?:(.*)$/m.exec(cgroups)?.[1];
  const own = v1 ?? /^0::(.*)$/m.exec(cgroups)?.[1];
  if (own === undefined) return undefined;
  const filesystem = v1 === undefined ? / - cgroup2 / : / - cgroup \S+ (?:\S*,)?cpu(?:,|$)/;
  const mount = mountinfo.split('\n').find((line) => filesystem.test(line));
  const [, , , root, folder] = mount?.split(' ') ?? [];
  // A container may see only its own part of the hierarchy.
  if (root === undefined || folder === undefined || !own.startsWith(root)) return undefined;
  return { version: v1 === undefined ? 2 : 1, path: join(folder, own.slice(root.length)) };
}

/** Limits the CPU time of processes, each in its own cgroup below that of this process. */
export class CpuLimits implements Disposable {
  private readonly parent: Cgroup;
  /** The folders of the cgroups, by process id. */
  private readonly groups = new Map<number, string>();
  private hasEnabledController = false;
  private readonly onExit = (): void => this[Symbol.dispose]();

  /** @throws UnsupportedError if the system has no CPU controller. */
  constructor() {
    const read = (name: string): string => (existsSync(name) ? readFileSync(name, 'utf8') : '');
    const parent = findCpuCgroup(read('/proc/self/cgroup'), read('/proc/self/mountinfo'));
    if (parent === undefined)
      throw new UnsupportedError('CPU limits need Linux with the CPU controller of cgroups');
    this.parent = parent;
    process.once('exit', this.onExit);
  }

  /** Moves the process into a new cgroup without a limit. @throws UnsupportedError if that is not permitted. */
  add(pid: number): void {
    const { version, path } = this.parent;
    const group = join(path, `agenthub-bench-${pid}`);
    try {
      mkdirSync(group);
      this.groups.set(pid, group);
      if (version === 2) this.enableController(group);
      for (const [file, value] of Object.entries(settingsOf(version)))
        writeFileSync(join(group, file), `${value}`);
      writeFileSync(join(group, 'cgroup.procs'), `${pid}`);
    } catch (error) {
      const delegate = 'systemd-run --user --scope -p Delegate=cpu make bench ONLY=scale-out';
      throw new UnsupportedError(
        `no permission to limit CPU time in a cgroup below ${path} (${(error as Error).message}). ` +
          `Run as root, outside a container or in a privileged one${version === 2 ? `, or run: ${delegate}` : ''}`,
        { cause: error },
      );
    }
  }

  /** Limits each process to so many cores. `Infinity` lifts the limit. */
  set(cores: number): void {
    const quotaUs = Number.isFinite(cores) ? Math.round(cores * PERIOD_US) : undefined;
    for (const group of this.groups.values()) {
      if (this.parent.version === 1) writeFileSync(join(group, 'cpu.cfs_quota_us'), `${quotaUs ?? -1}`);
      else writeFileSync(join(group, 'cpu.max'), `${quotaUs ?? 'max'} ${PERIOD_US}`);
    }
  }

  /** Removes the cgroups. Processes that still run return to the cgroup of this process. */
  [Symbol.dispose](): void {
    process.off('exit', this.onExit);
    const { path } = this.parent;
    for (const [pid, group] of this.groups) remove(group, pid, path);
    this.groups.clear();
    if (this.hasEnabledController) writeFileSync(join(path, 'cgroup.subtree_control'), '-cpu');
    this.hasEnabledController = false;
  }

  /** In version 2, a cgroup with processes of its own can give the CPU controller only to threaded children. */
  private enableController(group: string): void {
    writeFileSync(join(group, 'cgroup.type'), 'threaded');
    if (existsSync(join(group, 'cpu.max'))) return;
    writeFileSync(join(this.parent.path, 'cgroup.subtree_control'), '+cpu');
    this.hasEnabledController = true;
  }
}

/**
 * The settings of a new cgroup. Its weight replaces the niceness of its process, so it must match the niceness of this
 * process. Otherwise NATS and the clients would starve the brokers under `nice -n -10 make bench`.
 */
function settingsOf(version: Cgroup['version']): Record<string, number> {
  const niceness = getPriority();
  if (version === 2) return { 'cpu.weight.nice': niceness };
  return { 'cpu.cfs_period_us': PERIOD_US, 'cpu.shares': Math.round(1024 * 1.25 ** -niceness) };
}

/** Moves the process to the cgroup `parent`, and removes `group`. It is synchronous, because it may run at exit. */
function remove(group: string, pid: number, parent: string): void {
  for (let attempt = 1; ; attempt++) {
    try {
      return rmdirSync(group);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EBUSY' || attempt === REMOVAL.attempts) throw error;
    }
    try {
      writeFileSync(join(parent, 'cgroup.procs'), `${pid}`);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, REMOVAL.pauseMs);
  }
}
