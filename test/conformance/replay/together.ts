import { test } from '@jest/globals';

/** The first run compiles the Go SDK, or installs the Python SDK. */
export const TIMEOUT_MS = 600_000;

/** Defines tests that all start with the first one. They mostly wait: an SDK holds a task only after seconds. */
export function testTogether(tests: Record<string, () => Promise<void>>): void {
  let running: Map<string, Promise<void>> | undefined;
  test.each(Object.keys(tests))(
    '%s',
    (title) => {
      running ??= new Map(Object.entries(tests).map(([name, run]) => [name, run()]));
      void Promise.allSettled(running.values());
      return running.get(title)!;
    },
    TIMEOUT_MS,
  );
}
