import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';

/** Removes the files of a folder from the page cache, which needs no root. */
export function evict(dir: string): void {
  execFileSync('sync');
  // A server may delete a file meanwhile.
  for (const file of filesOf(dir)) spawnSync('dd', [`if=${file}`, 'iflag=nocache', 'count=0']);
}

function filesOf(dir: string): string[] {
  return readdirSync(dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name));
}
