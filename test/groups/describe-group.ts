import { globSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename } from 'node:path';
import { afterAll, describe, jest } from '@jest/globals';
import { MEMBERS } from './members.ts';

const load = createRequire(import.meta.url);

/** Defines the tests of the share of one `*.group.ts` file. The hooks and spies of a member apply only to that member. */
export function describeGroup(file: string): void {
  const groups = globSync('*.group.ts', { cwd: import.meta.dirname }).sort();
  for (const [index, path] of MEMBERS.entries()) {
    if (groups[index % groups.length] !== basename(file)) continue;
    describe(path, () => {
      load(`../../${path}`);
      afterAll(() => void jest.restoreAllMocks());
    });
  }
}
