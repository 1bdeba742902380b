import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import type { Transfer } from '../bench/console/browser.ts';
import type { Poll } from '../bench/console/replay.ts';

const MAIN = join(import.meta.dirname, '../bench/main.ts');
const out = mkdtempSync(join(tmpdir(), 'console-bench-'));

afterAll(() => rmSync(out, { recursive: true, force: true }));

test('a quick run of the console benchmark loads every screen, records its polls, and finds a first load of at most 250 KB', () => {
  const flags = ['--only', 'console', '--quick', '--out', out];
  const { status, stderr } = spawnSync(process.execPath, [MAIN, ...flags], { encoding: 'utf8' });
  expect({ status, stderr }).toMatchObject({ status: 0 });

  const { raw } = JSON.parse(readFileSync(join(out, 'console.json'), 'utf8')) as {
    raw: { transfers: Transfer[]; polls: Poll[] };
  };
  expect(raw.transfers.map(({ path }) => path)).toContainEqual(expect.stringMatching(/\.js$/));
  expect(raw.transfers.reduce((sum, { bytes }) => sum + bytes, 0)).toBeLessThanOrEqual(250_000);
  expect(raw.polls.map(({ path }) => path)).toContain('/v1/overview');
  expect(readFileSync(join(out, 'console.md'), 'utf8')).not.toMatch(/NaN|undefined/);
}, 300_000);
