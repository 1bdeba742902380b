import { expect, test } from '@jest/globals';
import { toWellFormedJson, unescapeUnicode, withoutOpenEscape } from '../../../src/std/json-escapes.ts';
import fc from '../../support/fast-check.ts';

test.each([
  ['M\\u00fcller \\u003C \\ud83d\\ude00', 'Müller < 😀'],
  ['\\\\\\u00fc', '\\\\ü'],
  ['\\u00fc\\u00', 'ü\\u00'],
])('%s is shown as %s', (json, shown) => {
  expect(unescapeUnicode(json)).toBe(shown);
});

test.each(['\\\\u00fc', '\\u0022\\u005c', '\\u001b\\u007f\\u009b', '\\u202e\\u2028', '\\ud83d'])(
  '%s stays escaped',
  (json) => {
    expect(unescapeUnicode(json)).toBe(json);
  },
);

test('only unpaired surrogates are replaced', () => {
  expect(toWellFormedJson('\\ude00\\ud83d\\ude00\\\\ud83d')).toBe('\ufffd\\ud83d\\ude00\\\\ud83d');
});

test('JSON keeps its value, and reads the same wherever it is cut', () => {
  const unit = fc.constantFrom('\\u00fc', '\\ud83d', '\\ude00', '\\u0022', '\\\\', '\\n', 'u', '00fc');
  fc.assert(
    fc.property(fc.string({ unit }), fc.nat(), (content, cut) => {
      const json = `"${content}"`;
      expect(JSON.parse(unescapeUnicode(json))).toBe(JSON.parse(json));
      const start = withoutOpenEscape(json.slice(0, cut % json.length));
      expect(unescapeUnicode(start) + unescapeUnicode(json.slice(start.length))).toBe(unescapeUnicode(json));
    }),
    { numRuns: 1000 },
  );
});
