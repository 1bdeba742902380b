import { existsSync, mkdtempSync, readFileSync, rmSync, statfsSync } from 'node:fs';

const RAM_DISK = '/dev/shm';
/** What the log of a saturated broker may take. Containers have much less. */
const RAM_BYTES = 2 ** 31;

/** Runs `use` with a new folder on a RAM disk. Does nothing if the machine has none with enough room. */
export async function onRamDisk(use: (folder: string) => Promise<unknown>): Promise<void> {
  const disk = existsSync(RAM_DISK) ? statfsSync(RAM_DISK) : undefined;
  if (!disk || disk.bavail * disk.bsize < RAM_BYTES) return;
  const folder = mkdtempSync(`${RAM_DISK}/agenthub-`);
  try {
    await use(folder);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/**
 * Begins to watch the host of a virtual machine. The function that it returns gives the part of the processors' time
 * since then that the host gave to others although this machine wanted to run. Such pauses are in every measured delay.
 * Zero where the system doesn't say.
 */
export function watchHost(): () => number {
  const before = processorTime();
  return () => {
    const after = processorTime();
    return (after.withheld - before.withheld) / Math.max(1, after.all - before.all);
  };
}

/** In ticks since the start of the machine: https://man7.org/linux/man-pages/man5/proc_stat.5.html */
function processorTime(): { readonly all: number; readonly withheld: number } {
  if (!existsSync('/proc/stat')) return { all: 0, withheld: 0 };
  const [line = ''] = readFileSync('/proc/stat', 'utf8').split('\n');
  // user, nice, system, idle, iowait, irq, softirq, steal; the guests after them are in user and nice already.
  const times = line.trim().split(/\s+/).slice(1, 9).map(Number);
  return { all: times.reduce((sum, time) => sum + time, 0), withheld: times[7] ?? 0 };
}
