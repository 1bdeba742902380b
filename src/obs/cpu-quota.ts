import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import type { Clock } from '../std/clock.ts';

/** How long a quota is cached, in milliseconds. */
const CACHE_MS = 2000;

/** Returns the text of a file; '' if it can't be read. Throws if no file descriptor is free. */
type ReadFile = (path: string) => string;

/** A mounted cgroup hierarchy that may have the CPU controller. */
interface Mount {
  readonly version: 1 | 2;
  /** The cgroup that is mounted: in a container, often that of the container. */
  readonly root: string;
  readonly folder: string;
}

/**
 * The CPU quota of this process, from cgroup v1 or v2. The quota and the cgroup may change while the process runs.
 * `os.availableParallelism` is no substitute, because it rounds to whole cores.
 */
export class CpuQuota {
  readonly #clock: Clock;
  readonly #read: ReadFile;
  /** Undefined until the mounts have been read. */
  #mounts: { readonly cpu: Mount | undefined } | undefined;
  #cores = Infinity;
  #readAt = -Infinity;

  constructor(clock: Clock, read: ReadFile = readIfPresent) {
    this.#clock = clock;
    this.#read = read;
  }

  /** The lowest quota of the process's cgroup and its ancestors, in cores; `Infinity` if there is none. */
  cores(): number {
    const now = this.#clock.elapsed();
    if (now - this.#readAt >= CACHE_MS) {
      this.#readAt = now;
      try {
        const { cpu } = (this.#mounts ??= { cpu: cpuMount(this.#read('/proc/self/mountinfo')) });
        if (cpu) this.#cores = lowestQuota(cpu, this.#read);
      } catch {
        // The last quota stands until a file descriptor is free.
      }
    }
    return this.#cores;
  }
}

/** A system with both versions has the CPU controller in version 1 if that is mounted. */
function cpuMount(mountinfo: string): Mount | undefined {
  const mounts = mountinfo.split('\n').flatMap((line): Mount[] => {
    const [where = '', what = ''] = line.split(' - ');
    const [root = '', folder = ''] = where.split(' ').slice(3);
    const [type, , options = ''] = what.split(' ');
    if (type === 'cgroup2') return [{ version: 2, root, folder }];
    return type === 'cgroup' && options.split(',').includes('cpu') ? [{ version: 1, root, folder }] : [];
  });
  return mounts.find(({ version }) => version === 1) ?? mounts[0];
}

function lowestQuota({ version, root, folder }: Mount, read: ReadFile): number {
  const line = version === 2 ? /^0::(.*)$/m : /^\d+:(?:[^:]*,)?cpu(?:,[^:]*)?:(.*)$/m;
  const path = posix.relative(root, line.exec(read('/proc/self/cgroup'))?.[1] ?? root);
  const names = path === '' || path.startsWith('..') ? [] : path.split('/');
  const quotas = Array.from({ length: names.length + 1 }, (_, depth) => {
    const file = (name: string): string => read(posix.join(folder, ...names.slice(0, depth), name));
    const [quota, period] =
      version === 2 ? file('cpu.max').split(' ') : [file('cpu.cfs_quota_us'), file('cpu.cfs_period_us')];
    // No quota is written as `max` or `-1`.
    const cores = Number(quota) / Number(period);
    return cores > 0 ? cores : Infinity;
  });
  return Math.min(...quotas);
}

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'EMFILE' || code === 'ENFILE') throw error;
    return '';
  }
}
