import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { settingProblems } from '../../tools/publish/settings.ts';
import { mismatches, tagProblems, VERSION_PATTERNS, withVersion } from '../../tools/publish/version.ts';

const ROOT = join(import.meta.dirname, '../..');
const read = (path: string) => readFileSync(join(ROOT, path), 'utf8');
const VERSION = JSON.parse(read('package.json')).version;
const NEXT = '99.0.0';
const SETTINGS = {
  IMAGE_REPOSITORY: 'registry.example/team/agenthub',
  CHART_REPOSITORY: 'registry.example/team/charts',
  OCI_USERNAME: 'robot',
  OCI_PASSWORD: 'set',
  NPM_REGISTRY_URL: 'https://npm.example',
  PYPI_UPLOAD_URL: 'https://python.example/legacy/',
  PYPI_TOKEN: 'set',
};

describe('the version', () => {
  test('every file has the version of package.json', () => {
    expect(mismatches(VERSION, read)).toEqual([]);
  });

  test('a new version changes no dependency in the lock file', () => {
    const lock = JSON.parse(read('package-lock.json'));
    for (const entry of [lock, lock.packages[''], lock.packages.operator]) entry.version = NEXT;
    expect(JSON.parse(withVersion(NEXT, read).get('package-lock.json')!)).toEqual(lock);
  });

  test("the SDK's extra installs the broker of the same version", () => {
    const project = withVersion(NEXT, read).get('packages/python/pyproject.toml');
    expect(project).toContain(`"agenthub-broker-server==${NEXT}"`);
  });

  test.each([
    [`version: ${VERSION}\nappVersion: 0.0.1\n`, `Chart.yaml has version 0.0.1, not ${VERSION}`],
    ['name: agenthub\n', 'Chart.yaml has no version'],
  ])('the chart %j is reported', (chart, message) => {
    const readChanged = (path: string) => (path.endsWith('Chart.yaml') ? chart : read(path));
    expect(mismatches(VERSION, readChanged)).toEqual([expect.stringContaining(message)]);
  });

  test.each([
    ['1.2.3', 'must start with "v"'],
    ['v1.2', 'must have the form 1.2.3'],
    ['v1.02.3', 'must have the form 1.2.3'],
    ['v1.2.3+build', 'must have the form 1.2.3'],
    ['v1.2.3-rc.1', 'pre-releases are not supported'],
    ['v0.1.0', 'already released'],
    ['v0.2.0', 'already released'],
  ])('the tag %s is refused: %s', (tag, message) => {
    expect(tagProblems(tag, read)).toEqual([expect.stringContaining(message)]);
  });
});

describe('the release settings', () => {
  test.each([
    ...Object.keys(SETTINGS).map((name) => [name, '', `${name} is not set`]),
    ['IMAGE_REPOSITORY', 'team/agenthub', 'must be <host>/<path>'],
    ['IMAGE_REPOSITORY', 'registry.example/Team/agenthub', 'in lower case'],
    ['IMAGE_REPOSITORY', 'registry.example/agenthub:1', 'without a scheme or a tag'],
    ['CHART_REPOSITORY', 'oci://registry.example/charts', 'without a scheme or a tag'],
    ['CHART_REPOSITORY', 'other.example:5000/charts', 'must have the same host'],
    ['CHART_REPOSITORY', 'registry.example/team', 'would overwrite the image'],
    ['NPM_REGISTRY_URL', 'http://npm.example', 'must be an https:// URL'],
  ])('%s=%j is refused: %s', (name, value, message) => {
    expect(settingProblems({ ...SETTINGS, [name]: value })).toEqual([expect.stringContaining(message)]);
  });
});

describe('the release command', () => {
  let copy: string;
  const run = (args: string[], env: NodeJS.ProcessEnv = SETTINGS) =>
    spawnSync(process.execPath, [join(ROOT, 'tools/publish/main.ts'), ...args], {
      cwd: copy,
      env,
      encoding: 'utf8',
    });
  const refusal = (message: string) => ({ status: 1, stderr: expect.stringContaining(message) });

  beforeEach(() => {
    copy = mkdtempSync(join(tmpdir(), 'agenthub-publish-'));
    for (const path of [...Object.keys(VERSION_PATTERNS), 'tools/releases'])
      cpSync(join(ROOT, path), join(copy, path), { recursive: true });
  });
  afterEach(() => rmSync(copy, { recursive: true }));

  test('check accepts a tag only after set-version, and only with the settings', () => {
    const check = ['check', `v${NEXT}`];
    expect(run(check)).toMatchObject(refusal(`package.json has version ${VERSION}, not ${NEXT}`));
    expect(run(['set-version', NEXT])).toMatchObject({ status: 0 });
    expect(run(check, {})).toMatchObject(refusal('IMAGE_REPOSITORY is not set'));
    expect(run(check)).toMatchObject({ status: 0, stderr: '' });
  });

  test('set-version writes no invalid version', () => {
    expect(run(['set-version', `v${NEXT}`])).toMatchObject(refusal('must have the form 1.2.3'));
    expect(readFileSync(join(copy, 'package.json'), 'utf8')).toBe(read('package.json'));
  });
});

test('the release workflow publishes nothing before the check, the tests and all builds have passed', () => {
  const { jobs } = parse(read('.github/workflows/release.yml'));
  const prerequisites = (job: string): string[] =>
    [jobs[job].needs ?? []].flat().flatMap((needed) => [needed, ...prerequisites(needed)]);
  const publishing = Object.keys(jobs).filter((job) => JSON.stringify(jobs[job]).includes('upload.sh'));
  const others = Object.keys(jobs).filter((job) => !publishing.includes(job));
  expect(publishing).not.toEqual([]);
  for (const job of publishing) expect(prerequisites(job)).toEqual(expect.arrayContaining(others));
});
