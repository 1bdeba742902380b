import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { describe, test } from '@jest/globals';

/** The fields of a `go test -json` line that are used here. */
interface Event {
  readonly Action: string;
  readonly Package?: string;
  readonly Test?: string;
  readonly Output?: string;
}

/** Runs the Go SDK's tests in packages/go with these flags of `go test`, and reports each as a Jest test. */
export async function describeGoTests(...more: string[]): Promise<void> {
  const passed = new Map<string, boolean>();
  let output = '';
  // Disable Go's test cache, which does not know that the results depend on the broker. `make check` runs vet.
  const flags = ['-json', '-count=1', '-vet=off', '-timeout=10m', ...more];
  const run = spawn('go', ['-C', 'packages/go', 'test', ...flags, './...']);
  const closed = once(run, 'close');
  run.stderr.on('data', (text) => (output += String(text)));
  for await (const line of createInterface(run.stdout)) {
    const { Action, Package, Test, Output = '' } = JSON.parse(line) as Event;
    output += Output;
    // A test that never ends counts as failed.
    if (Test !== undefined && !Test.includes('/') && /^(run|pass)$/.test(Action))
      passed.set(`${Package}: ${Test}`, Action === 'pass');
  }

  const [exitCode] = (await closed) as [number | null];

  describe('the Go SDK', () => {
    test('the Go tests compile and run', () => {
      // A failure outside of any test, such as a data race at the end, shows only in the exit code.
      const hasFailedTest = [...passed.values()].includes(false);
      if (passed.size === 0 || (exitCode !== 0 && !hasFailedTest)) throw new Error(output);
    });
    for (const [name, isPassed] of passed) {
      test(name, () => {
        if (!isPassed) throw new Error(output);
      });
    }
  });
}
