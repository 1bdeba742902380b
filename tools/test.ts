/**
 * `make test`: runs the checks, then all tests, and prints the slowest files and the line `N passed, N failed`.
 *
 * The checks count as one test. Arguments are passed to jest. The warning that a file has left something running does
 * not fail the run, because it depends on timing, and so may also appear on busy machines.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { buildArgv, runCLI } from 'jest';
import { ServeProcess } from '../test/support/brokers/serve.ts';

// Jest ignores `--config` unless this is exactly the working directory.
const ROOT = join(import.meta.dirname, '..');
const SLOWEST_FILES = 10;

const selection = process.argv.slice(2);
const { SHARD } = process.env;

// Continuous integration runs the checks once, beside the shards.
const checks = SHARD
  ? { status: 0 }
  : spawnSync('make', ['--no-print-directory', 'check'], { cwd: ROOT, stdio: 'inherit' });
const checksFailed = checks.status === 0 ? 0 : 1;

// A process stores its compiled code only if it exits normally, and many tests kill their brokers.
const folder = mkdtempSync(join(tmpdir(), 'agenthub-warm-up-'));
await ServeProcess.start(folder).then(
  (broker) => broker.end('SIGTERM'),
  () => {}, // The tests report why a broker does not start.
);
rmSync(folder, { recursive: true });

const flags = [
  ...(selection.length > 0 ? selection : [`--config=${ROOT}/test/groups/jest.config.js`]),
  ...(SHARD ? [`--shard=${SHARD}`] : []),
];
const { results } = await runCLI(await buildArgv(flags), [ROOT]);

const slowest = results.testResults
  .toSorted((a, b) => b.perfStats.runtime - a.perfStats.runtime)
  .slice(0, SLOWEST_FILES);
process.stdout.write('\nThe slowest files:\n');
for (const { perfStats, testFilePath } of slowest) {
  const seconds = (perfStats.runtime / 1000).toFixed(0).padStart(5);
  process.stdout.write(`${seconds} s  ${relative(ROOT, testFilePath)}\n`);
}

const passed = results.numPassedTests + (SHARD ? 0 : 1 - checksFailed);
const failed = results.numFailedTests + results.numRuntimeErrorTestSuites + checksFailed;
if (checksFailed > 0) process.stderr.write('The checks failed: see above, or run `make check`.\n');
process.stdout.write(`${passed} passed, ${failed} failed\n`, () => {
  process.exit(failed > 0 || passed === 0 ? 1 : 0);
});
