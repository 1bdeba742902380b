import { expect, test } from '@jest/globals';
import { TextMatcher } from '../../../../../src/wire/native/search/text-matcher.ts';
import fc from '../../../../support/fast-check.ts';

const matches = (content: string, text: string, ignoreCase = false): boolean =>
  new TextMatcher(text, ignoreCase).matches(Buffer.from(content));

/** JSON as Python writes it by default. */
const asciiJson = (value: unknown): string =>
  JSON.stringify(value).replace(
    /[^ -~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );

test.each([
  [String.raw`{"name": "M\u00fcller"}`, 'Müller', true],
  [String.raw`{"name": "M\u00FCller"}`, '"name": "Müller"', true],
  [String.raw`{"name": "M\u00fcller"}`, String.raw`M\u00fcller`, true],
  [String.raw`{"name": "M\u00fcller"}`, 'müller', false],
  [String.raw`["say \"yes\""]`, 'say "yes"', true],
  [String.raw`"a\/b\u003c\ud83d\ude00"`, 'a/b<😀', true],
  [String.raw`"\\u00fc"`, 'ü', false],
  [String.raw`{"cut": "M\u00fcller \u00`, 'Müller', true],
  [String.raw`status 400: {"name": "M\u00fcller"}`, 'Müller', true],
  [String.raw`C:\temp M\u00fcller`, 'Müller', false],
])('%s has the text %s: %s', (content, text, expected) => {
  expect(matches(content, text)).toBe(expected);
});

test.each([
  [String.raw`"M\u00dcLLER"`, 'müller', true],
  ['Straße', 'STRASSE', true],
  ['ΟΔΟΣΤΡΩΜΑ', 'οδος', true],
  ['Müller', 'muller', false],
])('ignoring case, %s has the text %s: %s', (content, text, expected) => {
  expect(matches(content, text, true)).toBe(expected);
});

test('every part of a JSON string is found, however it is escaped', () => {
  const texts = (minLength: number) => fc.string({ unit: 'binary', minLength, maxLength: 30 });
  const parts = fc.oneof(texts(1), fc.constantFrom('\\', '"', '\n', '\\u0041'));
  fc.assert(
    fc.property(texts(0), parts, texts(0), fc.boolean(), (before, text, after, ignoreCase) => {
      for (const encode of [asciiJson, JSON.stringify])
        expect(matches(encode({ note: before + text + after }), text, ignoreCase)).toBe(true);
    }),
  );
});
