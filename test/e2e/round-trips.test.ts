import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { Run } from '../bench/round-trips/run.ts';
import type { Runs } from '../bench/rounds.ts';

const MAIN = join(import.meta.dirname, '../bench/main.ts');
let out: string;

beforeEach(() => {
  out = mkdtempSync(join(tmpdir(), 'round-trips-'));
});
afterEach(() => rmSync(out, { recursive: true, force: true }));

describe('a quick run of the round-trip benchmark', () => {
  test('measures AgentHub in every language', () => {
    expect(run('AgentHub')).toMatchObject({ status: 0 });
    const { raw } = JSON.parse(readFileSync(join(out, 'round-trips.json'), 'utf8')) as { raw: Runs<Run> };
    expect(Object.keys(raw)).toEqual(['Python: AgentHub', 'TypeScript: AgentHub', 'Go: AgentHub']);
    for (const { medium, single, large } of Object.values(raw).flat()) {
      expect(Math.min(medium.perSecond, medium.cpuUs, large.perSecond, single.p50Ms)).toBeGreaterThan(0);
      expect(single.p99Ms).toBeGreaterThanOrEqual(single.p50Ms);
    }
    expect(readFileSync(join(out, 'round-trips.md'), 'utf8')).toMatch(/^\| Go: AgentHub \| \d/m);
  });

  test('exits with 1 and writes no page if a contender fails', () => {
    // Python does not start without its standard library.
    const { status, stderr } = run('Python: AgentHub', { PYTHONHOME: out });
    expect(status).toBe(1);
    expect(stderr).toContain('the worker ended (exit code 1)');
    expect(existsSync(join(out, 'round-trips.md'))).toBe(false);
  });
});

function run(match: string, env: NodeJS.ProcessEnv = {}) {
  const args = [MAIN, '--only', 'round-trips', '--quick', '--match', match, '--out', out, '--folder', out];
  const { status, stderr } = spawnSync(process.execPath, args, {
    encoding: 'utf8',
    env: { ...process.env, ...env },
  });
  return { status, stderr };
}
