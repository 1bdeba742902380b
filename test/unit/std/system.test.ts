import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { renameFile, renameFileSync } from '../../../src/std/files.ts';
import { systemClock, systemRandom } from '../../../src/std/system.ts';

const WEEKS_MS = 5 * 7 * 24 * 60 * 60 * 1000;

describe('systemClock', () => {
  test('now() is the wall-clock time', () => {
    const before = Date.now();
    const now = systemClock.now();
    expect(now).toBeGreaterThan(before - 10);
    expect(now).toBeLessThan(Date.now() + 10);
  });

  test('now() has sub-millisecond resolution', () => {
    const fractions = Array.from({ length: 1000 }, () => systemClock.now() % 1);
    expect(new Set(fractions).size).toBeGreaterThan(10);
  });

  test.each([0, 1, 3.5, 20])('a timer never fires before %d ms have passed', async (ms) => {
    const started = performance.now();
    const called = await new Promise<number>((resolve) => {
      systemClock.after(ms, () => resolve(performance.now()));
    });
    expect(called - started).toBeGreaterThanOrEqual(ms);
  });

  test('a cancelled timer does not fire, and can be cancelled again', async () => {
    const calls: string[] = [];
    const timer = systemClock.after(1, () => calls.push('cancelled'));
    timer.cancel();
    timer.cancel();
    await new Promise<void>((resolve) => systemClock.after(5, resolve));
    expect(calls).toEqual([]);
  });

  test('a timer of several weeks does not fire immediately', async () => {
    const calls: string[] = [];
    const timer = systemClock.after(WEEKS_MS, () => calls.push('too early'));
    await new Promise<void>((resolve) => systemClock.after(5, resolve));
    timer.cancel();
    expect(calls).toEqual([]);
  });

  test('soon() calls once, asynchronously', async () => {
    let calls = 0;
    const called = new Promise<void>((resolve) => {
      systemClock.soon(() => {
        calls++;
        resolve();
      });
    });
    expect(calls).toBe(0);
    await called;
    await new Promise<void>((resolve) => systemClock.soon(resolve));
    expect(calls).toBe(1);
  });
});

describe('systemRandom', () => {
  test('float() covers the whole range [0, 1)', () => {
    const numbers = Array.from({ length: 5000 }, () => systemRandom.float());
    expect(numbers.every((number) => number >= 0 && number < 1)).toBe(true);
    expect(new Set(numbers.map((number) => Math.floor(number * 16))).size).toBe(16);
  });

  test('uint32() returns unsigned 32-bit integers that are almost all distinct', () => {
    const numbers = Array.from({ length: 5000 }, () => systemRandom.uint32());
    expect(numbers.every((number) => number === number >>> 0)).toBe(true);
    expect(new Set(numbers).size).toBeGreaterThan(4990);
  });

  test('token() returns distinct tokens of the requested length', () => {
    const tokens = Array.from({ length: 100 }, () => systemRandom.token(16));
    expect(tokens.every((token) => /^[0-9a-f]{32}$/.test(token))).toBe(true);
    expect(new Set(tokens).size).toBe(100);
  });
});

test.each([
  { platform: 'win32', code: 'EPERM', failures: 3, calls: 4, outcome: 'renamed' },
  { platform: 'win32', code: 'EBUSY', failures: Infinity, calls: 40, outcome: 'EBUSY' },
  { platform: 'win32', code: 'ENOENT', failures: 1, calls: 1, outcome: 'ENOENT' },
  { platform: 'linux', code: 'EPERM', failures: 1, calls: 1, outcome: 'EPERM' },
])('renameFile on $platform, after $failures times $code: $outcome', async (row) => {
  const { platform, code, failures } = row;
  let calls = 0;
  const rename = () => {
    if (++calls <= failures) throw Object.assign(new Error(code), { code });
  };
  const clock = { ...systemClock, after: (_ms, run) => systemClock.after(0, run) };
  const outcome = await renameFile('a', 'b', { platform, clock, rename: async () => rename() }).then(
    () => 'renamed',
    (error) => error.code,
  );
  expect({ outcome, calls }).toEqual({ outcome: row.outcome, calls: row.calls });
  calls = 0;
  const blocking = () => renameFileSync('a', 'b', { platform, pause() {}, rename });
  if (row.outcome === 'renamed') blocking();
  else expect(blocking).toThrow(row.outcome);
  expect(calls).toBe(row.calls);
});

test('only the module with the retries imports a rename from Node.js', () => {
  const cwd = join(import.meta.dirname, '../../../src');
  const imported = /import {[^}]*\brename(Sync)?\b[^}]*} from 'node:fs/;
  const files = globSync('**/*.ts', { cwd }).filter((file) =>
    imported.test(readFileSync(join(cwd, file), 'utf8')),
  );
  expect(files).toEqual([join('std', 'files.ts')]);
});
