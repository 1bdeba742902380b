import { createRequire } from 'node:module';
import { dirname, join, relative } from 'node:path';
import { afterAll, describe, jest } from '@jest/globals';
import { ROOT, testFilesIn } from '../../suites.ts';
import { groupOf } from './members.ts';

const load = createRequire(import.meta.url);

/** Defines the tests of the members of an `all.group.ts`. The hooks and spies of a member apply only to that member. */
export function describeGroup(path: string): void {
  const group = relative(ROOT, path);
  for (const file of testFilesIn(dirname(group))) {
    if (groupOf(file) !== group) continue;
    describe(file, () => {
      load(join(ROOT, file));
      afterAll(() => void jest.restoreAllMocks());
    });
  }
}
