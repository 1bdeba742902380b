/** The tests of the SDK for Go are written in Go, in packages/go. Here each of them counts as a test. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { describe, test } from '@jest/globals';

/** A line of `go test -json`, as far as it is looked at here. */
interface Event {
  readonly Action: string;
  readonly Test?: string;
  readonly Output?: string;
}

const cgo = spawnSync('go', ['env', 'CGO_ENABLED']).stdout?.toString().trim();
const race = cgo === '1' ? ['-race'] : [];
const passed = new Map<string, boolean>();
let said = '';
// Go would remember results, and does not know that they depend on the broker.
const flags = ['-json', '-count=1', '-timeout=5m', ...race];
const run = spawn('go', ['-C', 'packages/go', 'test', ...flags, './...']);
const closed = once(run, 'close');
run.stderr.on('data', (text) => (said += String(text)));
for await (const line of createInterface(run.stdout)) {
  const { Action, Test, Output = '' } = JSON.parse(line) as Event;
  said += Output;
  // One that never ends has not passed.
  if (Test !== undefined && !Test.includes('/') && /^(run|pass)$/.test(Action))
    passed.set(Test, Action === 'pass');
}

const [exitCode] = (await closed) as [number | null];

describe('agents in Go', () => {
  test('compile, and are tested', () => {
    // A failure outside of any test, such as a data race at the end, shows only in the exit code.
    const hasFailedTest = [...passed.values()].includes(false);
    if (passed.size === 0 || (exitCode !== 0 && !hasFailedTest)) throw new Error(said);
  });
  for (const [name, isPassed] of passed) {
    test(name, () => {
      if (!isPassed) throw new Error(said);
    });
  }
});
