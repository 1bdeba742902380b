import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { packageVersion } from '../../src/std/files.ts';

const ROOT = join(import.meta.dirname, '../..');
const IMAGE_REPOSITORY = 'registry.example:5000/team/agenthub';
const env = { ...process.env, IMAGE_REPOSITORY, PATH: `${ROOT}/.tools/bin:${process.env['PATH']}` };
const folder = mkdtempSync(join(tmpdir(), 'agenthub-chart-'));

afterAll(() => rmSync(folder, { recursive: true }));

test('the packaged chart uses only the published image by default', () => {
  const version = packageVersion();
  execFileSync(join(ROOT, 'tools/publish/build-chart.sh'), [folder], { env });
  const chart = join(folder, `agenthub-${version}.tgz`);
  const manifests = execFileSync('helm', ['template', 'hub', chart], { env, encoding: 'utf8' });
  expect(new Set(manifests.match(/\S*agenthub:\d\S*/g))).toEqual(new Set([`${IMAGE_REPOSITORY}:${version}`]));
});
