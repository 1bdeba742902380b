import { expect, test } from '@jest/globals';
import { parseJson, unescapeUnicode } from '../../../console/src/api/json.ts';
import { routeUrl } from '../../../console/src/api/url.ts';
import { ago, bytes, duration, plural } from '../../../console/src/format.ts';

test.each([
  [-5, '0 ms'],
  [0.26, '0.3 ms'],
  [340.4, '340 ms'],
  [999.6, '1 s'],
  [2540, '2.5 s'],
  [59_600, '1 min'],
  [125_000, '2 min 5 s'],
  [3_600_000, '1 h'],
  [90_000_000, '1 d 1 h'],
])('a duration of %d ms is written as %s', (ms, text) => {
  expect(duration(ms)).toBe(text);
});

test.each([
  [-2000, 'just now'],
  [59_999, '59 s ago'],
  [7_200_000, '2 h ago'],
])('an age of %d ms is written as %s', (ms, text) => {
  expect(ago(ms)).toBe(text);
});

test('counts have separators and the right form of their noun', () => {
  expect([plural(1, 'task'), plural(0, 'mailbox'), plural(12_000, 'task')]).toEqual([
    '1 task',
    '0 mailboxes',
    '12,000 tasks',
  ]);
});

test('sizes are written in binary units', () => {
  expect([0, 1023, 1536, 2 ** 50].map(bytes)).toEqual(['0 B', '1,023 B', '1.5 KiB', '1,024 TiB']);
});

test('parsed JSON keeps all digits of its numbers, and ordinary numbers stay numbers', () => {
  const text = '{"id":12345678901234567890,"price":1.10,"huge":1e999,"count":3}';
  expect(JSON.stringify(parseJson(text))).toBe(text);
  expect(parseJson(text)).toMatchObject({ count: 3 });
});

test('a name stays one segment of a relative URL', () => {
  const url = routeUrl(
    '/v1/mailboxes/{mailbox}/tasks',
    { mailbox: '../a?b#{id}$&' },
    { id: ['x&y', 'z'], no: undefined },
  );
  expect(url).toBe('./v1/mailboxes/..%2Fa%3Fb%23%7Bid%7D%24%26/tasks?id=x%26y&id=z');
});

test.each(['.', '..'])('the name %s is refused, because the URL would name another route', (id) => {
  expect(() => routeUrl('/v1/tasks/{id}/cancel', { id })).toThrow('No URL can express');
});

test('truncated JSON is shown with characters in place of escapes', () => {
  expect(unescapeUnicode('"\\u00fc \\ud83d\\ude00 \\\\u00fc \\u001b \\u00')).toBe(
    '"ü 😀 \\\\u00fc \\u001b \\u00',
  );
});
