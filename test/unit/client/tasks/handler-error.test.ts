import { create } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { PermanentError, RetryLater, TaskFailedError } from '../../../../src/client/tasks/failures.ts';
import { failureOf } from '../../../../src/client/tasks/handler-error.ts';
import { TaskResult } from '../../../../src/client/tasks/messages.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { Outcome, ResultSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';

class QuotaError extends Error {}
class NoSuchForm extends PermanentError {}

const wrap = (cause: unknown): Error => new Error('step failed', { cause });
const group = (...members: unknown[]): Error => new AggregateError(members);
const subTask = (outcome: Outcome): Error =>
  new TaskFailedError(new TaskResult(create(ResultSchema, { taskId: 't', to: 'x', outcome, error: 'no' })));
const permanent = new PermanentError('never');
const later = new RetryLater(5_000);
const ordinary = new Error('this time');
const abort = Object.assign(new Error('aborted'), { name: 'AbortError' });

function stackOf(error: unknown): string {
  const failure = failureOf(error);
  return failure.kind === 'later' ? '' : failure.stack;
}

describe('failureOf', () => {
  test.each<[string, unknown, string | number]>([
    ['a wrapped PermanentError', wrap(wrap(permanent)), 'permanent'],
    ['a wrapped RetryLater', wrap(later), 5_000],
    ['a wrapped failure of a sub-task', wrap(subTask(Outcome.FAILED)), 'permanent'],
    ['a wrapped expiry of a sub-task', wrap(subTask(Outcome.EXPIRED)), 'attempt'],
    ['a wrapped ordinary error', wrap(ordinary), 'attempt'],
    ['a RetryLater around a PermanentError', new RetryLater(7, 'busy', { cause: permanent }), 7],
    ['a PermanentError around a RetryLater', new PermanentError('no', { cause: later }), 'permanent'],
    ['a group with a PermanentError', group(ordinary, later, wrap(permanent)), 'permanent'],
    ['a group of RetryLater', group(new RetryLater(1), later, group(later)), 5_000],
    ['a group of RetryLater and an ordinary error', group(later, ordinary), 'attempt'],
    ['a group of RetryLater and cancellations', group(abort, later, new HubError('cancelled', 'x')), 5_000],
    ['a group of cancellations', group(abort), 'attempt'],
    [
      'a wrapper with a list of details',
      Object.assign(wrap(permanent), { errors: [{ path: 'x' }] }),
      'permanent',
    ],
    ['an empty group', group(), 'attempt'],
    ['a wrapped group', wrap(group(later)), 5_000],
    ['a SuppressedError', new SuppressedError(ordinary, permanent), 'permanent'],
  ])('failureOf classifies %s', (_what, error, expected) => {
    const failure = failureOf(error);
    expect(failure.kind === 'later' ? failure.afterMs : failure.kind).toBe(expected);
  });

  test.each<[string, unknown]>([
    ['this time', ordinary],
    ['never', permanent],
    ['QuotaError: used up', new QuotaError('used up')],
    ['NoSuchForm: 27b', new NoSuchForm('27b')],
    ['AbortError: aborted', abort],
    ['TaskFailedError: task t for x has failed: no', subTask(Outcome.FAILED)],
    ['step failed: TypeError: fetch failed: reset', wrap(new TypeError('fetch failed', { cause: 'reset' }))],
    ['AggregateError: never; RangeError: 7', group(permanent, new RangeError('7'))],
    ['SuppressedError: never; this time', new SuppressedError(ordinary, permanent)],
  ])('failureOf describes an error as %j', (text, error) => {
    expect(failureOf(error)).toMatchObject({ text });
  });

  test('failureOf terminates on cycles, long chains and groups that share their members', () => {
    const cycle = new Error('a');
    cycle.cause = new Error('b', { cause: cycle });
    expect(failureOf(cycle)).toMatchObject({ kind: 'attempt', text: 'a: b' });
    let chain = permanent as Error;
    for (let link = 0; link < 1_000; link++) chain = wrap(chain);
    expect(failureOf(chain).kind).toBe('attempt');
    let nested = permanent as Error;
    for (let level = 0; level < 8; level++) nested = group(...Array<Error>(50).fill(nested));
    expect(failureOf(nested).kind).toBe('permanent');
  });

  test('an error with a throwing getter is a failed attempt', () => {
    const error = Object.defineProperty(new Error('odd'), 'cause', {
      get: () => {
        throw new Error('getter');
      },
    });
    expect(failureOf(error)).toEqual({ kind: 'attempt', text: 'odd', stack: '' });
  });

  test('the stack includes the stack traces of causes', () => {
    const outer = wrap(ordinary);
    expect(stackOf(outer)).toBe(`${outer.stack}\nCaused by: ${ordinary.stack}`);
  });

  test('the stack keeps the first frames of each error when the messages are too long', () => {
    const stack = stackOf(new Error('x'.repeat(50_000), { cause: new RangeError('y'.repeat(50_000)) }));
    expect(stack.length).toBeLessThanOrEqual(8_192);
    expect(stack).toMatch(
      /^Error: x+\n {4}at .*handler-error\.test[^]*RangeError: y+\n {4}at .*handler-error\.test/,
    );
  });
});
