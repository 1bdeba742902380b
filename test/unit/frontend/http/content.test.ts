import { expect, test } from '@jest/globals';
import { contentDocument, payloadDocument } from '../../../../src/frontend/http/documents/content.ts';
import { serialize } from '../../../../src/transport/http/api/json.ts';
import fc from '../../../support/fast-check.ts';

function serialized(payload: string | Uint8Array, contentType: string, fullBytes = 0): string {
  return serialize({
    ...payloadDocument({ payload: Buffer.from(payload), contentType }, fullBytes),
    contentType: undefined,
  });
}

test.each([
  ['{"a": [1]}', 'application/json; charset=utf-8', '{"json":{"a": [1]}}'],
  ['null', 'application/ld+json', '{"json":null}'],
  ['[12345678901234567891, 1e999]', 'application/json', '{"json":[12345678901234567891, 1e999]}'],
  ['{', 'application/json', '{"text":"{"}'],
  ['{}', 'text/plain', '{"text":"{}"}'],
  ['a\tb\n', '', '{"text":"a\\tb\\n"}'],
  ['\0', '', '{"data":"AA=="}'],
  ['a', 'application/octet-stream', '{"data":"YQ=="}'],
  [Uint8Array.of(0xe9), 'text/plain', '{"data":"6Q=="}'],
])('the payload %j of type %j is %s', (payload, contentType, expected) => {
  expect(serialized(payload, contentType)).toBe(expected);
});

test('a truncated payload is text up to its last whole character, even if it is valid JSON', () => {
  expect(serialized(Buffer.from('12é').subarray(0, 3), 'application/json', 9)).toBe(
    '{"text":"12","truncated":true}',
  );
});

const nested = (levels: number): string => '['.repeat(levels) + ']'.repeat(levels);

test.each([
  ['100 levels', 'json', nested(100)],
  ['101 levels', 'text', nested(101)],
  ['100,000 levels', 'text', nested(100_000)],
  ['a number of 5,000 digits', 'text', '9'.repeat(5000)],
])('JSON with %s is %s, so that every client can parse the document around it', (_, field, json) => {
  const expected = { [field]: field === 'json' ? JSON.parse(json) : json };
  expect(JSON.parse(serialized(json, 'application/json'))).toEqual(expected);
  expect(JSON.parse(serialize(contentDocument({ value: { case: 'json', value: json } })))).toEqual(expected);
});

test('text and bytes keep every byte of a payload', () => {
  const texts = fc.string({ unit: 'binary' }).map((text) => Buffer.from(`\uFEFF${text}`));
  const payloads = fc.oneof(fc.uint8Array(), texts);
  const property = fc.property(payloads, fc.constantFrom('', 'text/plain'), (payload, contentType) => {
    const { text, data } = JSON.parse(serialized(payload, contentType));
    expect(text === undefined ? Buffer.from(data, 'base64') : Buffer.from(text)).toEqual(
      Buffer.from(payload),
    );
  });
  fc.assert(property);
});
