/** The adapter with other versions of `ai` than the one in the lock file. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { OLDEST_AI } from '../../src/client/ai-sdk/version.ts';
import { Sandbox } from '../release/sandbox.ts';
import { CURRENT } from '../release/versions.ts';
import { ROOT } from '../suites.ts';

/** `make adapter-ai-sdk-newest` sets the variable. */
const { AI_VERSION = OLDEST_AI } = process.env;
/** By default, an early version with background tools. */
const BACKGROUND_VERSION = AI_VERSION === OLDEST_AI ? '7.1.20' : AI_VERSION;
const SUITES = ['ai-sdk', 'ai-sdk-providers', 'ai-sdk-stored-steps'].map(
  (name) => `frameworks/${name}.test.ts`,
);
/** These tests use features that the oldest version lacks, also without the adapter. */
const RECENT = [
  'a search loads a deferred tool',
  'a stop condition counts its calls',
  'a queued tool does not start',
  'onError gets a failed request',
  'onError asks for another stream',
];

const install = (sandbox: Sandbox, ...packages: string[]) =>
  sandbox.run('npm', 'install', '--prefix=.', '--no-audit', '--no-fund', ...packages);

/** Returns the report of jest. */
async function testWith(version: string, ...args: string[]): Promise<unknown> {
  await using sandbox = new Sandbox();
  await install(sandbox, `ai@${version}`);
  const mapper = JSON.stringify({ '^ai(/test|)$': join(sandbox.dir, 'node_modules/ai/dist$1/index.js') });
  const jest = ['--experimental-vm-modules', 'node_modules/jest/bin/jest.js', '--runInBand', '--json'];
  return JSON.parse(await sandbox.runIn(ROOT, 'node', ...jest, `--moduleNameMapper=${mapper}`, ...args));
}

test(`the adapter's suites pass with ai@${AI_VERSION}`, async () => {
  const filter = AI_VERSION === OLDEST_AI ? [`--testNamePattern=^(?!.*(${RECENT.join('|')}))`] : [];
  const report = await testWith(AI_VERSION, ...filter, '--', ...SUITES);
  expect(report).toMatchObject({ numPassedTestSuites: SUITES.length });
});

test(`the background tools' suites pass with ai@${BACKGROUND_VERSION}`, async () => {
  const paths = ['--testMatch=**/ai-sdk-background.ts', '--testPathIgnorePatterns=/node_modules/'];
  expect(await testWith(BACKGROUND_VERSION, ...paths)).toMatchObject({ numPassedTestSuites: 1 });
});

test.each(['5', '7.0.0', '7.0.87'])('the import says what to install instead of ai@%s', async (version) => {
  await using sandbox = new Sandbox();
  cpSync(CURRENT.path('packages/client/package.json'), join(sandbox.dir, 'package.json'));
  cpSync(CURRENT.path('src'), join(sandbox.dir, 'src'), { recursive: true });
  await install(sandbox, '--save-prod', `ai@${version}`);
  await expect(sandbox.run('node', 'src/client/ai-sdk/index.ts')).rejects.toThrow(
    `at least ${OLDEST_AI}; run: npm install ai@7`,
  );
});
