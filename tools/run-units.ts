/**
 * run-units.ts TARGET [--list] [TEXT...]: runs the units of `make e2e` or `make kube-test` that have not passed on this code.
 * A text selects the units whose names contain it. `--list` only prints the remaining units. With `CI` set, all units run.
 */
import { parseArgs } from 'node:util';
import { ROOT } from '../test/suites.ts';
import { unitsOf } from '../test/units.ts';
import { remaining, resume } from './resume.ts';

const { values, positionals } = parseArgs({ options: { list: { type: 'boolean' } }, allowPositionals: true });
const [target, ...texts] = positionals;
const print = (line: string): void => void process.stdout.write(`${line}\n`);

const all = unitsOf(target === 'kube-test' ? target : 'e2e');
const unknown = texts.find((text) => !all.some(({ name }) => name.includes(text)));
if (unknown !== undefined) {
  process.stderr.write(`No unit of make ${target} has "${unknown}" in its name.\n`);
  process.exit(1);
}
const selected = all.filter(({ name }) => texts.length === 0 || texts.some((text) => name.includes(text)));

if (values.list) {
  for (const { name } of remaining(selected, ROOT)) print(name);
} else {
  const failed = resume(selected, { root: ROOT, ignoresStamps: Boolean(process.env['CI']), print });
  print(failed.length === 0 ? '\nAll selected units have passed.' : '\nThese units have failed:');
  for (const { name } of failed) print(`  make ${target} TESTS=${name}`);
  print(`${remaining(all, ROOT).length} of all ${all.length} units remain. To list them: make remaining`);
  process.exitCode = failed.length === 0 ? 0 : 1;
}
