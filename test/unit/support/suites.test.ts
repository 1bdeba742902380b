import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { EXTENDED_SUITES, LONG_SUITES, ROOT, targetOf, testFilesIn, TWO_FORMS } from '../../suites.ts';
import { groupOf } from '../../support/groups/members.ts';

test('every listed suite exists', () => {
  const listed = [...EXTENDED_SUITES, ...LONG_SUITES, ...TWO_FORMS];
  expect(listed.filter((path) => !existsSync(join(ROOT, path)))).toEqual([]);
});

test('make e2e runs every file that has a full form', () => {
  const hasFullForm = (file) => /\/full-form\.ts';/.test(readFileSync(join(ROOT, file), 'utf8'));
  const files = testFilesIn('test').filter((file) => targetOf(file) !== 'e2e' && hasFullForm(file));
  expect(TWO_FORMS).toEqual(expect.arrayContaining(files));
});

test.each([
  ['test/new/folder.test.ts', 'test'],
  ['test/release/new.test.ts', 'test-extended'],
  ['test/release/history-rollback.test.ts', 'e2e'],
  ['test/kube/new.test.ts', 'kube-test'],
])('%s runs in make %s', (file, target) => {
  expect(targetOf(file)).toBe(target);
});

test.each([
  ['test/unit/support/suites.test.ts', 'test/unit/all.group.ts'],
  ['test/unit/broker/subtasks.test.ts', 'test/unit/broker/all.group.ts'],
  ['test/integration/cli/idle.test.ts', 'test/integration/cli/all.group.ts'],
  ['test/integration/tasks/indexer.test.ts', 'test/integration/tasks/all.group.ts'],
  ['test/integration/server/settings.test.ts', undefined],
  ['test/integration/http/nginx.test.ts', undefined],
  ['test/sim/stream-races.test.ts', undefined],
])('the group of %s is %s', (file, group) => {
  expect(groupOf(file)).toBe(group);
});
