import { readFileSync } from 'node:fs';
/** The records of errors, retry policies, and which failed steps run again. */
import { expect, test } from '@jest/globals';
import { brand } from '../../../../src/client/base/brand.ts';
import { PermanentError, StepError } from '../../../../src/client/index.ts';
import type { FailureDecision, FailureFacts, ScopeEnd } from '../../../../src/client/steps/failure-table.ts';
import { decideFailures } from '../../../../src/client/steps/failure-table.ts';
import { ScopeFailures } from '../../../../src/client/steps/scope-failures.ts';
import { recordedErrorOf, stepErrorOf } from '../../../../src/client/steps/errors.ts';
import { delayAfter, retryPolicyOf, stepDefaultsOf } from '../../../../src/client/steps/retry-policy.ts';
import { failureOf } from '../../../../src/client/tasks/handler-error.ts';

const circular: Record<string, unknown> = {};
circular['self'] = circular;

test.each<[string, object, object]>([
  ['keeps JSON data', { status: 402, body: { ids: [1, null] } }, { status: 402, body: { ids: [1, null] } }],
  ['omits what JSON would change', { code: 1, circular, nan: NaN, map: new Map() }, { code: 1 }],
  ['omits the settings of a client', { config: { token: 'secret', adapter() {} } }, {}],
  ['omits the largest field', { body: 'ü'.repeat(4_090), code: 'long' }, { code: 'long' }],
  ['keeps colliding names apart', { type: 'card', final: 1 }, { type: 'card', final: 1 }],
])('the error of a step %s, also through an outer step', (_what, given, fields) => {
  const inner = stepErrorOf('inner', recordedErrorOf(Object.assign(new RangeError('no'), given)));
  const outer = stepErrorOf('outer', recordedErrorOf(inner));
  expect(outer.fields).toEqual(fields);
  expect(outer).toMatchObject({
    ...fields,
    type: 'RangeError',
    final: false,
    cause: { message: 'no', ...fields },
  });
});

test("a final error hides the class of its original, but the task's error has the original's causes", () => {
  const cause = new TypeError('fetch failed', { cause: new Error('no route') });
  const error = stepErrorOf('a', { ...recordedErrorOf(cause), final: true }, { cause });
  expect(error.cause).not.toBeInstanceOf(TypeError);
  expect(failureOf(error)).toMatchObject({
    kind: 'permanent',
    text: expect.stringMatching(/TypeError: fetch failed: no route$/),
  });
});

test('an error of another copy of the SDK is recognized, but not as a subclass or by its name', () => {
  class Minified extends Error {}
  class Declined extends PermanentError {}
  brand(Minified, 'PermanentError');
  const errors = [new Minified(), new Declined(), Object.assign(new Error(), { name: 'PermanentError' })];
  expect(errors.map((error) => failureOf(error).kind)).toEqual(['permanent', 'permanent', 'attempt']);
  expect(errors.map((error) => error instanceof Declined)).toEqual([false, true, false]);
});

test.each([
  [true, 0, [1_000, 2_000, 60_000]],
  [3, 0.5, [750, 1_500, 45_000]],
  [{ backoffMs: 90_000 }, 0, [90_000, 90_000, 90_000]],
  [{ backoffMs: 0 }, 0, [0, 0, 0]],
])('the delays of retry: %j with the random number %d', (retry, random, delays) => {
  expect([1, 2, 2_000].map((attempt) => delayAfter(attempt, retryPolicyOf(retry)!, random))).toEqual(delays);
});

test('jitter does not make a long delay local', () => {
  const range = (attempt: number, retry: true | { backoffMs: number }) =>
    [1, 0].map((random) => delayAfter(attempt, retryPolicyOf(retry)!, random));
  expect(range(4, true)).toEqual([5_001, 8_000]);
  expect(range(1, { backoffMs: 5_000 })).toEqual([2_500, 5_000]);
});

test.each([
  [{ retry: 0 }, 'steps.retry.maxAttempts'],
  [{ retry: 'yes' }, 'steps.retry'],
  [{ retry: { attempts: 3 } }, 'steps.retry.attempts'],
  [{ retry: { backoffMs: -1 } }, 'steps.retry.backoffMs'],
  [{ timeoutMs: '1s' }, 'steps.timeoutMs'],
])('the defaults %j are refused', (given, field) => {
  expect(() => stepDefaultsOf(given as never)).toThrow(expect.objectContaining({ code: 'invalid', field }));
});

// After the error, `step`, `ask`, `model` and `tool` are calls, `beside` is a step while others run, and `outcome` is that of another branch.
test.each([
  ['plain', '', 'it', 'retry'],
  ['plain', '', 'another', 'retry'],
  ['plain', 'step', 'it', 'replay confirm'],
  ['plain', 'step', 'another', 'replay confirm'],
  ['plain', 'tool', 'it', 'retry'],
  ['plain', 'model', 'it', 'retry'],
  ['plain', 'model tool', 'it', 'replay confirm'],
  ['concurrent', 'tool', 'it', 'retry'],
  ['plain', 'ask', 'another', 'never'],
  ['concurrent', 'beside', 'it', 'replay confirm'],
  ['concurrent', 'outcome beside', 'it', 'retry'],
  ['concurrent', 'outcome step', 'it', 'replay confirm'],
  ['final', '', 'it', 'replay'],
  ['final', 'step', 'it', 'replay confirm'],
  ['final', 'step', 'another', 'replay confirm'],
])('a %s error that "%s" follows, if the handler throws %s: "%s"', (kind, later, thrown, expected) => {
  const failures = new ScopeFailures();
  const error = new StepError('a', { type: 'Error', message: '', permanent: false, final: kind === 'final' });
  const call = { id: 'a', method: 'step', name: 'a', key: '' } as const;
  failures.called(call, true);
  failures.handed({ call, error, isConcurrent: kind === 'concurrent', wasHandled: false });
  for (const word of later.split(' ').filter(Boolean)) {
    if (word === 'outcome') failures.handed();
    else {
      const role = ({ model: 'model', tool: 'framework' } as const)[word];
      failures.called(
        { id: word, method: word === 'ask' ? word : 'step', name: 'b', key: '', role },
        word !== 'beside',
      );
    }
  }
  expect(failures.decide(thrown === 'it' ? error : new Error(), true).calls.map(inWords)).toEqual([expected]);
});

const vectors = JSON.parse(
  readFileSync(new URL('../../../conformance/sdk/failure-table.json', import.meta.url), 'utf8'),
) as {
  cases: (ScopeEnd & { failures: { kind: FailureFacts['kind']; facts: string[]; decision: string }[] })[];
};

test.each(vectors.cases)('the failure table: $name', ({ failures, ...end }) => {
  const given = failures.map(({ kind, facts }) => ({
    kind,
    isThrown: facts.includes('isThrown'),
    isHandled: facts.includes('isHandled'),
    hasLaterWait: facts.includes('hasLaterWait'),
    mayBeCompensated: facts.includes('mayBeCompensated'),
  }));
  expect(decideFailures(given, end).map(inWords)).toEqual(failures.map(({ decision }) => decision));
});

function inWords({ runsAgain, needsConfirmation }: FailureDecision): string {
  return [runsAgain, needsConfirmation && 'confirm'].filter(Boolean).join(' ');
}
