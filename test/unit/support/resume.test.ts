import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { remaining, resume } from '../../../tools/resume.ts';
import { targetOf, testFilesIn, TWO_FORMS } from '../../suites.ts';
import { unitsOf } from '../../units.ts';

let root;

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'agenthub-units-'));
  execFileSync('git', ['init', '--quiet', root]);
  for (const folder of ['a', 'b']) {
    mkdirSync(join(root, folder));
    writeFileSync(join(root, folder, 'code'), '');
  }
});

afterEach(() => rmSync(root, { recursive: true }));

/** A unit that depends on the folder of its name. */
const unit = (name, script = 'true') => ({
  name,
  command: ['sh', '-c', `printf ${name} >>runs; ${script}`],
  inputs: [name],
});

/** The names of the units that have run. */
function run(units, ignoresStamps = false) {
  writeFileSync(join(root, 'runs'), '');
  resume(units, { root, ignoresStamps, print: () => {} });
  return readFileSync(join(root, 'runs'), 'utf8');
}

test('a run continues after a failure, and the next run repeats only the failed unit', () => {
  const units = [unit('a', 'false'), unit('b')];
  expect(resume(units, { root, ignoresStamps: false, print: () => {} })).toEqual([units[0]]);
  expect(remaining(units, root)).toEqual([units[0]]);
  expect(run(units)).toBe('a');
});

test.each(['echo >>b/code', 'touch b/new', 'rm b/code', 'mv b/code b/renamed'])(
  'after `%s`, only the unit that depends on that folder runs again',
  (change) => {
    const units = [unit('a'), unit('b')];
    expect(run(units)).toBe('ab');
    execFileSync('sh', ['-c', change], { cwd: root });
    expect(run(units)).toBe('b');
    expect(run(units)).toBe('');
  },
);

test('a unit whose input changes while it runs gets no stamp', () => {
  const units = [unit('a', 'echo changed >a/code')];
  run(units);
  writeFileSync(join(root, 'a/code'), '');
  expect(remaining(units, root)).toEqual(units);
});

test('CI runs stamped units too, and a failure there removes the stamp', () => {
  const units = [unit('a', '[ ! -e broken ]')];
  run(units);
  writeFileSync(join(root, 'broken'), '');
  expect(run(units, true)).toBe('a');
  expect(remaining(units, root)).toEqual(units);
});

test('every long file is in a unit of make e2e, and the units have distinct names', () => {
  const names = unitsOf('e2e').map(({ name }) => name);
  const files = [...testFilesIn('test').filter((file) => targetOf(file) === 'e2e'), ...TWO_FORMS];
  expect(names.map((name) => name.split(':')[0])).toEqual(expect.arrayContaining(files));
  expect(new Set(names).size).toBe(names.length);
});
