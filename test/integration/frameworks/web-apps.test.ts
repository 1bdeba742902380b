/** The TypeScript SDK as web apps run it: on the oldest Node 22, in minified bundles, and twice in one process. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { LocalBroker } from '../../../src/client/testing/index.ts';
import { startBroker } from '../../../src/client/testing/index.ts';
import { NODE_22 } from '../../release/installed-package.ts';
import { Sandbox } from '../../release/sandbox.ts';
import { CURRENT } from '../../release/versions.ts';
import { MIXED_VERSIONS, SCENARIOS } from '../../support/web-app/scenarios.ts';

const ESBUILD = CURRENT.path('.tools/web/node_modules/.bin/esbuild');
/** As in the manual. */
const BANNER = "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);";
const ESM = ['--format=esm', `--banner:js=${BANNER}`];

const sandbox = new Sandbox();
const fileOf = (name: string): string => join(sandbox.dir, name);
let broker: LocalBroker;

/** Without a target, so that Node 22 gets the syntax of the source. */
function bundle(entry: string, name: string, ...flags: string[]): Promise<string> {
  const source = CURRENT.path(`test/support/web-app/${entry}`);
  return sandbox.run(ESBUILD, source, '--bundle', '--platform=node', `--outfile=${name}`, ...flags);
}

beforeAll(async () => {
  [broker] = await Promise.all([
    startBroker(),
    bundle('main.ts', 'main.mjs', '--minify', ...ESM),
    bundle('copy.ts', 'plain.mjs', ...ESM),
    bundle('copy.ts', 'minified.mjs', '--minify', ...ESM),
    bundle('copy.ts', 'minified.cjs', '--minify', '--format=cjs'),
  ]);
  const plain = readFileSync(fileOf('plain.mjs'), 'utf8');
  writeFileSync(fileOf('later.mjs'), plain.replace(/(?<=SDK_VERSION = ")[^"]+/, '99.0.0'));
});

afterAll(() => broker.stop());

describe.each([
  ['minified.mjs', 'minified.cjs', SCENARIOS],
  ['minified.cjs', 'minified.mjs', SCENARIOS],
  ['plain.mjs', 'minified.mjs', SCENARIOS],
  ['minified.mjs', 'later.mjs', MIXED_VERSIONS],
])('with a hub of %s and the imports of %s', (owner, guest, scenarios) => {
  let outcomes: Record<string, unknown>;

  beforeAll(async () => {
    const args = [broker.address, fileOf(owner), fileOf(guest), ...Object.keys(scenarios)];
    outcomes = JSON.parse(await sandbox.run(NODE_22, 'main.mjs', ...args));
  });

  test.each(Object.keys(scenarios))('%s', (name) => {
    expect(outcomes[name]).toEqual(scenarios[name].outcome);
  });
});

test('the harness of a CommonJS bundle takes the scripted answers of another copy', async () => {
  const program = `process.env.AGENTHUB_COMMAND = ${JSON.stringify(CURRENT.path('agenthub'))};
    const [{ startHarness }, other] = [require('./minified.cjs'), require('./minified.mjs')];
    const handler = async (_task, { ask }) => [await ask('a', { answer: {} }), await ask('b', { answer: {}, timeoutMs: 1e6 }).catch(({ name }) => name)];
    const answers = [new other.OnBehalfOf('ann', 7), other.AnswerTimeout];
    startHarness().then(async (harness) => {
      const { result } = await harness.run((hub) => hub.work('type:a', handler), { to: 'type:a' }, { answers });
      console.log(result.text());
      await harness.stop();
    });`;
  expect(await sandbox.run(NODE_22, '--eval', program)).toBe('[7,"AnswerTimeout"]\n');
});

test('these tests run on the oldest Node that the package allows', async () => {
  const { engines } = JSON.parse(CURRENT.read('packages/client/package.json'));
  expect(await sandbox.run(NODE_22, '--version')).toBe(`v${/[\d.]+/.exec(engines.node)[0]}.0\n`);
});
