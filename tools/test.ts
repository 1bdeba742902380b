/**
 * test.ts TARGET [PATTERN...]: runs the tests of `make test` or of an area, and prints the line `N passed, N failed`.
 *
 * Patterns select files, and flags are passed to jest.
 * The warning that a file has left something running does not fail the run, because it may also appear on a busy machine.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { buildArgv, runCLI } from 'jest';
import { ROOT, targetOf, testFilesIn } from '../test/suites.ts';
import { groupOf } from '../test/support/groups/members.ts';

type Results = Awaited<ReturnType<typeof runCLI>>['results'];

const SLOWEST_FILES = 10;

const [target, ...args] = process.argv.slice(2);
const argv = await buildArgv(args);
const patterns = argv._.map(String);
const isWhole = args.length === 0;

const selected = patterns.length === 0 ? testFilesIn('test').filter(isOwn) : patterns.flatMap(filesMatching);
const files = new Set(selected.filter(isOwn).map((file) => (isWhole && groupOf(file)) || file));

process.env['TEST_TARGET'] = target;
if (isWhole) await fillCompileCache();
const testMatch = [...files].map((file) => `<rootDir>/${file}`);
const quiet = isWhole && { reporters: ['<rootDir>/test/support/quiet-reporter.js', 'default'] };
// Because of `workerIdleMemoryLimit`, jest would start a worker even for one file. Flags such as --watch need workers.
const alone = files.size === 1 && args.length === patterns.length && { runInBand: true };
const { results } = await runCLI({ ...argv, ...quiet, ...alone, _: [], testMatch }, [ROOT]);

if (isWhole) printSlowest(results);
process.stdout.write(notRun(selected));
// A forgotten `test.only` skips the rest of its group.
const skipped = isWhole ? results.numPendingTests : 0;
if (skipped > 0) process.stderr.write('Skipped tests count as failed: remove each `.only` and `.skip`.\n');
const passed = results.numPassedTests;
const failed = results.numFailedTests + results.numRuntimeErrorTestSuites + skipped;
process.stdout.write(`${passed} passed, ${failed} failed\n`, () => {
  process.exit(failed > 0 || passed === 0 ? 1 : 0);
});

function isOwn(file: string): boolean {
  return targetOf(file) === target;
}

/** Exits if the pattern matches no file of this target. */
function filesMatching(pattern: string): string[] {
  const expression = new RegExp(pattern.replace(`${ROOT}/`, '').replace(/^\.\//, ''), 'i');
  const matches = testFilesIn('test').filter((file) => expression.test(file));
  if (matches.some(isOwn)) return matches;
  process.stderr.write(`No test file of make ${target} matches "${pattern}".\n${notRun(matches)}`);
  process.exit(1);
}

/** A line with the command for each file that belongs to another target. */
function notRun(matches: readonly string[]): string {
  return matches
    .filter((file) => !isOwn(file))
    .map((file) => `Not run: make ${targetOf(file)} TESTS=${file}\n`)
    .join('');
}

/** A process stores its compiled code only if it exits normally, and many tests kill their brokers. */
async function fillCompileCache(): Promise<void> {
  const { ServeProcess } = await import('../test/support/brokers/serve.ts');
  const folder = mkdtempSync(join(tmpdir(), 'agenthub-warm-up-'));
  await ServeProcess.start(folder).then(
    (broker) => broker.end('SIGTERM'),
    () => {}, // The tests report why a broker does not start.
  );
  rmSync(folder, { recursive: true });
}

function printSlowest({ testResults }: Results): void {
  const slowest = testResults.toSorted((a, b) => b.perfStats.runtime - a.perfStats.runtime);
  process.stdout.write('\nThe slowest files:\n');
  for (const { perfStats, testFilePath } of slowest.slice(0, SLOWEST_FILES)) {
    const seconds = (perfStats.runtime / 1000).toFixed(0).padStart(5);
    process.stdout.write(`${seconds} s  ${relative(ROOT, testFilePath)}\n`);
  }
}
