import { createRequire } from 'node:module';
import { dirname, join, relative } from 'node:path';
import { afterAll, describe, jest } from '@jest/globals';
import { ROOT, targetOf, testFilesIn } from '../../suites.ts';
import { groupOf } from './members.ts';

const load = createRequire(import.meta.url);

/**
 * Defines the tests of those members of an `all.group.ts` that belong to the running target, which tools/test.ts names. The hooks
 * and spies of a member apply only to that member.
 */
export function describeGroup(path: string): void {
  const group = relative(ROOT, path);
  for (const file of testFilesIn(dirname(group))) {
    if (targetOf(file) !== process.env['TEST_TARGET'] || groupOf(file) !== group) continue;
    describe(file, () => {
      load(join(ROOT, file));
      afterAll(() => void jest.restoreAllMocks());
    });
  }
}
