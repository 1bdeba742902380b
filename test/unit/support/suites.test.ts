import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { EXTENDED_SUITES, LONG_SUITES, ROOT, targetOf, TWO_FORMS } from '../../suites.ts';
import { groupOf } from '../../support/groups/members.ts';

test('every listed suite exists', () => {
  const listed = [...EXTENDED_SUITES, ...LONG_SUITES, ...TWO_FORMS];
  expect(listed.filter((path) => !existsSync(join(ROOT, path)))).toEqual([]);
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
  ['test/integration/http/nginx.test.ts', undefined],
  ['test/conformance/log.test.ts', undefined],
])('the group of %s is %s', (file, group) => {
  expect(groupOf(file)).toBe(group);
});
