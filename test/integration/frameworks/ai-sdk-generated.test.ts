/** Generated models, programs and disturbances for the AI SDK adapter. `make nightly` tries other seeds. */
import { afterAll, beforeAll, test } from '@jest/globals';
import type { Harness } from '../../../src/client/testing/index.ts';
import { startHarness } from '../../../src/client/testing/index.ts';
import type { Case } from '../../support/frameworks/ai-sdk/generated/cases.ts';
import type { ReleaseWorkers } from '../../support/frameworks/ai-sdk/generated/release.ts';
import { releaseWorkers } from '../../support/frameworks/ai-sdk/generated/release.ts';
import {
  expectSameOutcome,
  search,
  SEARCH_TIMEOUT_MS,
  seedsOr,
} from '../../support/frameworks/ai-sdk/generated/search.ts';
import { MockProvider } from '../../support/frameworks/ai-sdk/provider.ts';
import { IS_FULL_FORM } from '../../support/full-form.ts';

/** The release on which half of the disturbed tasks begin, such as `0.7.0`. It needs `make releases`. */
const { BASELINE } = process.env;
const COMMAND = `${BASELINE ? `BASELINE=${BASELINE} ` : ''}make test-frameworks TESTS=ai-sdk-generated`;

const provider = new MockProvider();
let harness: Harness;
let release: ReleaseWorkers | undefined;

beforeAll(async () => {
  await provider.start();
  if (BASELINE) release = await releaseWorkers(BASELINE);
  harness = await startHarness();
});

afterAll(async () => {
  provider.stop();
  await harness.stop();
});

test.each(seedsOr(IS_FULL_FORM ? '1-3' : '1'))(
  'the programs of seed %i behave as without the adapter',
  (seed) => search(seed, COMMAND, (given) => expectSameOutcome({ provider, harness, release }, given)),
  SEARCH_TIMEOUT_MS,
);

test.each<[string, Partial<Case>]>([
  [
    'a wait follows the timeout of a stalled stream',
    { main: { ending: 'stall', isStreamed: true, timeout: 'stepMs' }, program: { wait: 'ask' } },
  ],
  [
    'a wait follows the timeout of a stream during a tool',
    { main: { ending: 'hang', isStreamed: true, timeout: 'totalMs' }, program: { wait: 'ask' } },
  ],
  [
    'a tool is queued behind the outage of an inner agent',
    {
      main: {
        turns: [
          [
            { tool: 'delegate', input: { euros: 1 } },
            { tool: 'pay', input: { euros: 1 } },
          ],
        ],
        toolCallConcurrency: 1,
      },
      disturbance: { errorAt: 1 },
    },
  ],
])('a program behaves as without the adapter if %s', (_title, given) =>
  expectSameOutcome({ provider, harness }, { main: {}, inner: {}, program: {}, disturbance: {}, ...given }),
);
