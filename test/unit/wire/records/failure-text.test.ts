import { expect, test } from '@jest/globals';
import { readFailure, writeFailure } from '../../../../src/wire/records/failure-text.ts';
import fc from '../../../support/fast-check.ts';

test('error, executor and stack survive the round trip', () => {
  const text = fc.string({ unit: fc.constantFrom('a', 'é', '\n', '\u001e', ': ', 'executor') });
  const executor = fc.constantFrom('', 'reader', 'type:ocr');
  fc.assert(
    fc.property(fc.record({ error: text, executor, stack: text }), (failure) => {
      fc.pre(!failure.error.includes('\n\u001eexecutor: '));
      expect(readFailure(writeFailure(failure))).toEqual(failure);
    }),
  );
});

test('a plain error message is read unchanged', () => {
  const error = 'it broke\nexecutor: nobody\n';
  expect(readFailure(error)).toEqual({ error, executor: '', stack: '' });
});

test('an error message can not forge the executor', () => {
  const error = writeFailure({ error: 'boom', executor: 'innocent', stack: 'forged' });
  expect(readFailure(writeFailure({ error, executor: '', stack: '' }))).toMatchObject({
    executor: '',
    stack: '',
  });
});

test('only the public error is read as such, whatever the other parts contain', () => {
  const text = fc.string({
    unit: fc.constantFrom('a', '\n', '\n\u001epublic error: ', '\n\u001eexecutor: '),
  });
  fc.assert(
    fc.property(fc.record({ error: text, executor: text, stack: text, publicError: text }), (failure) => {
      expect(readFailure(writeFailure(failure)).publicError ?? '').toBe(failure.publicError);
    }),
  );
});

test('the longest text fits into the 16-bit length of a record field', () => {
  const long = '€'.repeat(100_000);
  const text = writeFailure({ error: long, executor: long, stack: long, publicError: long });
  expect(Buffer.byteLength(text)).toBeLessThan(2 ** 16);
  expect(readFailure(text).stack).toHaveLength(8192);
});
