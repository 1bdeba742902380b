import { expect, test } from '@jest/globals';
import { patched, patchOf } from '../../../../src/client/ai-sdk/json-patches.ts';
import fc from '../../../support/fast-check.ts';

test('a patch turns any JSON value into any other', () => {
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof(
      fc.constantFrom(null, 1, '', 'a', 'ab'),
      fc.array(tie('value'), { maxLength: 3 }),
      fc.dictionary(fc.constantFrom('0', 'length', '__proto__'), tie('value')),
    ),
  }));
  const copy = (given) => JSON.parse(JSON.stringify([given]))[0];
  fc.assert(
    fc.property(value.map(copy), value.map(copy), (old, wanted) => {
      expect(patched(copy(old), copy(patchOf(old, wanted)) ?? undefined)).toEqual(wanted);
    }),
    { numRuns: 500 },
  );
});

test('a patch keeps its stored form', () => {
  expect(JSON.stringify(patchOf({ gone: 1, log: 'a', cart: [1] }, { log: 'ab', cart: [1, 2] }))).toBe(
    '{"members":[["gone",null],["log",{"suffix":"b"}],["cart",{"members":[["1",{"value":2}]]}]]}',
  );
});
