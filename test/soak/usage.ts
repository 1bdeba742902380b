import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import type { Site } from './site.ts';

/** Memory and disk space in MiB, by what uses them. */
export type Usage = Readonly<Record<string, number>>;

/** Measures the first process of each role, which runs from the beginning. */
export function usageOf({ members, dir }: Site): Usage {
  const memory = Object.entries(members).map(([role, [{ pid }]]) => [`${role}, memory`, residentMib(pid)]);
  return {
    ...Object.fromEntries(memory),
    'NATS server, disk': diskMib(members['NATS server'][0].dir),
    'indexer, disk': diskMib(dir),
  };
}

/** A minimal Linux has no `ps`, and other systems have no /proc. */
function residentMib(pid: number): number {
  const kib =
    process.platform === 'linux'
      ? /^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]
      : execFileSync('ps', ['-o', 'rss=', '-p', `${pid}`], { encoding: 'utf8' });
  return Number(kib) / 1024;
}

/** Ignores the exit code, because files may be deleted while `du` runs. */
function diskMib(folder: string): number {
  return parseInt(spawnSync('du', ['-sk', folder], { encoding: 'utf8' }).stdout) / 1024;
}
