/** The records of errors, retry policies, and which failed steps run again. */
import { expect, test } from '@jest/globals';
import { brand } from '../../../../src/client/brand.ts';
import { PermanentError, StepError } from '../../../../src/client/index.ts';
import { Blame } from '../../../../src/client/steps/blame.ts';
import { recordedErrorOf, stepErrorOf } from '../../../../src/client/steps/errors.ts';
import { delayAfter, retryPolicyOf, stepDefaultsOf } from '../../../../src/client/steps/retry-policy.ts';
import { failureOf } from '../../../../src/client/workers/handler-error.ts';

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

test.each([
  [{ retry: 0 }, 'steps.retry.maxAttempts'],
  [{ retry: 'yes' }, 'steps.retry'],
  [{ retry: { attempts: 3 } }, 'steps.retry.attempts'],
  [{ retry: { backoffMs: -1 } }, 'steps.retry.backoffMs'],
  [{ timeoutMs: '1s' }, 'steps.timeoutMs'],
])('the defaults %j are refused', (given, field) => {
  expect(() => stepDefaultsOf(given as never)).toThrow(expect.objectContaining({ code: 'invalid', field }));
});

// After the error, `step` and `ask` are calls, `beside` is a step while others run, and `outcome` is that of another branch.
test.each([
  ['plain', '', 'it', 'discard'],
  ['plain', '', 'another', 'discard'],
  ['plain', 'step', 'it', 'discard warn'],
  ['plain', 'step', 'another', 'replay warn-then'],
  ['plain', 'ask', 'another', ''],
  ['concurrent', 'beside', 'it', 'discard warn'],
  ['concurrent', 'outcome beside', 'it', 'discard'],
  ['concurrent', 'outcome step', 'it', 'discard warn'],
  ['final', '', 'it', 'replay'],
  ['final', 'step', 'it', 'replay confirm'],
  ['final', 'step', 'another', 'replay confirm'],
])('a %s error that "%s" follows, if the handler throws %s: "%s"', (kind, later, thrown, expected) => {
  const blame = new Blame();
  const error = new StepError('a', { type: 'Error', message: '', permanent: false, final: kind === 'final' });
  const call = { id: 'a', method: 'step', name: 'a', key: '' } as const;
  blame.called('step', 'a', true);
  blame.handed({ call, error, isConcurrent: kind === 'concurrent', wasHandled: false });
  for (const word of later.split(' ').filter(Boolean)) {
    if (word === 'outcome') blame.handed();
    else blame.called(word === 'ask' ? word : 'step', 'b', word !== 'beside');
  }
  const { discarded, warnings, replayed, compensated, warning } = blame.verdictOn(
    thrown === 'it' ? error : new Error(),
    true,
  );
  const actions = [
    discarded[0] && 'discard',
    warnings[0] && 'warn',
    replayed[0] && 'replay',
    compensated && 'confirm',
    warning && 'warn-then',
  ];
  expect(actions.filter(Boolean).join(' ')).toBe(expected);
});
