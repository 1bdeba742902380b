import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { remaining, resume } from '../../../tools/resume.ts';
import { ROOT, targetOf, testFilesIn, TWO_FORMS } from '../../suites.ts';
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
async function run(units, ignoresStamps = false) {
  writeFileSync(join(root, 'runs'), '');
  await resume(units, { root, ignoresStamps, jobs: 1, print: () => {} });
  return readFileSync(join(root, 'runs'), 'utf8');
}

test('a run continues after a failure, and the next run repeats only the failed unit', async () => {
  const units = [unit('a', 'false'), unit('b')];
  expect(await resume(units, { root, ignoresStamps: false, jobs: 1, print: () => {} })).toEqual([units[0]]);
  expect(remaining(units, root)).toEqual([units[0]]);
  expect(await run(units)).toBe('a');
});

test.each(['echo >>b/code', 'touch b/new', 'rm b/code', 'mv b/code b/renamed'])(
  'after `%s`, only the unit that depends on that folder runs again',
  async (change) => {
    const units = [unit('a'), unit('b')];
    expect(await run(units)).toBe('ab');
    execFileSync('sh', ['-c', change], { cwd: root });
    expect(await run(units)).toBe('b');
    expect(await run(units)).toBe('');
  },
);

test('a unit whose input changes while it runs gets no stamp', async () => {
  const units = [unit('a', 'echo changed >a/code')];
  await run(units);
  writeFileSync(join(root, 'a/code'), '');
  expect(remaining(units, root)).toEqual(units);
});

test('CI runs stamped units too, and a failure there removes the stamp', async () => {
  const units = [unit('a', '[ ! -e broken ]')];
  await run(units);
  writeFileSync(join(root, 'broken'), '');
  expect(await run(units, true)).toBe('a');
  expect(remaining(units, root)).toEqual(units);
});

test('units run at the same time, and only the output of a failed one is printed', async () => {
  const meet = (own, other) =>
    `touch ${own}.started; until [ -e ${other}.started ]; do sleep 0.01; done; echo output of ${own}`;
  const units = [unit('a', `${meet('a', 'b')} >&2; false`), unit('b', meet('b', 'a'))];
  const lines = [];
  expect(
    await resume(units, { root, ignoresStamps: false, jobs: 2, print: (line) => lines.push(line) }),
  ).toEqual([units[0]]);
  expect(lines.filter((line) => line.includes('output of'))).toEqual(['output of a\n']);
});

test('the jobs of the nightly workflow run each unit of make e2e and make nightly once', () => {
  const workflow = parse(readFileSync(join(ROOT, '.github/workflows/nightly.yml'), 'utf8'));
  const commands = workflow.jobs.suites.strategy.matrix.command.map((command) => command.split(' PART='));
  for (const target of ['e2e', 'nightly']) {
    const parts = commands.filter(([name]) => name === target).map(([, part]) => part);
    expect(parts).toEqual(parts.map((_, index) => `${index + 1}/${parts.length}`));
    expect(parts).not.toEqual([]);
  }
});

test('every long file is in a unit of make e2e, and the units have distinct names', () => {
  const names = unitsOf('e2e').map(({ name }) => name);
  const files = [...testFilesIn('test').filter((file) => targetOf(file) === 'e2e'), ...TWO_FORMS];
  expect(names.map((name) => name.split(':')[0])).toEqual(expect.arrayContaining(files));
  expect(new Set(names).size).toBe(names.length);
});

test('make kube-test has a unit for every file', () => {
  const units = unitsOf('kube-test');
  const files = testFilesIn('test').filter((file) => targetOf(file) === 'kube-test');
  expect([...new Set(units.map(({ name }) => name.split(':')[0]))]).toEqual(files);
});
