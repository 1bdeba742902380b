/**
 * Prepares a release of the repository in the working directory. Needs no installed packages.
 *
 * - `set-version VERSION` writes the version into every file that holds it.
 * - `check TAG` fails unless the tag, the files and the settings in the environment allow a release.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { settingProblems } from './settings.ts';
import { newVersionProblems, tagProblems, withVersion } from './version.ts';

const [command, argument] = process.argv.slice(2);

if (command === 'set-version' && argument !== undefined) {
  exitOnProblems(newVersionProblems(argument, read));
  for (const [path, text] of withVersion(argument, read)) writeFileSync(path, text);
} else if (command === 'check' && argument !== undefined) {
  exitOnProblems([...tagProblems(argument, read), ...settingProblems(process.env)]);
} else {
  exitOnProblems(['expected "set-version VERSION" or "check TAG"']);
}

function read(path: string): string {
  return readFileSync(path, 'utf8');
}

function exitOnProblems(problems: readonly string[]): void {
  if (problems.length === 0) return;
  for (const problem of problems) process.stderr.write(`error: ${problem}\n`);
  process.stderr.write('See docs/internals/releasing.md.\n');
  process.exit(1);
}
