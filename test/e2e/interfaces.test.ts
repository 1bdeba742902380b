import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { INTERFACES } from '../bench/interfaces/load.ts';
import type { InterfacesData } from '../bench/measure/interfaces.ts';

const MAIN = join(import.meta.dirname, '../bench/main.ts');
let out: string;

beforeEach(() => {
  out = mkdtempSync(join(tmpdir(), 'interfaces-'));
});
afterEach(() => rmSync(out, { recursive: true, force: true }));

test('a quick run of the benchmark of interfaces gets the right answer in every cell', () => {
  const args = [MAIN, '--only', 'interfaces', '--quick', '--out', out, '--folder', out];
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  expect({ status, stderr }).toMatchObject({ status: 0 });
  const { raw } = JSON.parse(readFileSync(join(out, 'interfaces.json'), 'utf8')) as { raw: InterfacesData };
  expect(Object.values(raw).map((rows) => Object.keys(rows))).toEqual([INTERFACES, INTERFACES]);
  expect(
    readFileSync(join(out, 'interfaces.md'), 'utf8').match(/^\| \w+, 1 [KM]B( \| \d[^|]*\)){6} \|$/gm),
  ).toHaveLength(16);
}, 240_000);
