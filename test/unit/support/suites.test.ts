import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { ROOT, SUITES, targetOf, testFilesIn, TWO_FORMS } from '../../suites.ts';
import { groupOf } from '../../support/groups/members.ts';

test('every listed suite exists', () => {
  const files = testFilesIn('test');
  const listed = [...Object.values(SUITES).flat(), ...TWO_FORMS];
  expect(listed.filter((path) => !files.some((file) => file.startsWith(path)))).toEqual([]);
});

test.each(['.ci/run', '.github/workflows/ci.yml'])(
  '%s runs the checks, and every target but the long ones',
  (file) => {
    const targets = Object.keys(SUITES).filter((target) => target !== 'e2e' && target !== 'kube-test');
    const words = readFileSync(join(ROOT, file), 'utf8').match(/(?<=make |[[,]\s*)[a-z-]+/g);
    expect(words).toEqual(expect.arrayContaining([...targets, 'check']));
  },
);

test('make e2e runs every file that has a full form', () => {
  const hasFullForm = (file) =>
    /\/full-form\.ts';|testedReleases\(/.test(readFileSync(join(ROOT, file), 'utf8'));
  const files = testFilesIn('test').filter((file) => targetOf(file) !== 'e2e' && hasFullForm(file));
  expect(TWO_FORMS).toEqual(expect.arrayContaining(files));
});

test.each([
  ['test/unit/new.test.ts', 'test'],
  ['test/unit/console/new.test.ts', 'test-console'],
  ['test/new/folder.test.ts', 'test-broker'],
  ['test/integration/cluster/new.test.ts', 'test-broker'],
  ['test/integration/client/new.test.ts', 'test-sdks'],
  ['test/release/new.test.ts', 'test-releases'],
  ['test/release/held-level.test.ts', 'e2e'],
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
  ['test/unit/log/file/lock.test.ts', 'test/unit/log/all.group.ts'],
  ['test/sim/stream-races.test.ts', undefined],
])('the group of %s is %s', (file, group) => {
  expect(groupOf(file)).toBe(group);
});
