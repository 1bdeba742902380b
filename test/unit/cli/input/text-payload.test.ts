import { expect, test } from '@jest/globals';
import { checkPayload } from '../../../../src/cli/input/text-payload.ts';

const TEXT = 'Menu\r\nCafé\n';
const MARKED = Buffer.from(`\uFEFF${TEXT}`);
const UTF_16 = Buffer.from(`\uFEFF${TEXT}`, 'utf16le');
const LATIN_1 = Buffer.from(TEXT, 'latin1');

test.each([
  'text/plain',
  'Text/Plain; charset=UTF-8',
  'application/json',
  'application/ld+json',
  'application/x-ndjson',
])('a payload of type %s is converted to plain UTF-8, or refused with its line', (type) => {
  for (const bytes of [Buffer.from(TEXT), MARKED, UTF_16])
    expect(checkPayload(bytes, type, 'menu.txt')).toEqual({ payload: Buffer.from(TEXT) });
  expect(() => checkPayload(LATIN_1, type, 'menu.txt')).toThrow(/^menu.txt was not published: .*line 2/);
});

test.each(['application/octet-stream', 'text/plain; charset=utf-16', 'text/html', 'image/png'])(
  'a payload of type %s stays unchanged, without a warning',
  (type) => {
    for (const payload of [MARKED, UTF_16, LATIN_1])
      expect(checkPayload(payload, type, 'file')).toEqual({ payload });
  },
);

test.each([
  ['a byte order mark', MARKED, /UTF-8 with a byte order mark/],
  ['UTF-16', UTF_16, /UTF-16LE/],
  ['UTF-16 without a byte order mark', UTF_16.subarray(2), /UTF-16 without/],
  ['Latin-1', LATIN_1, /not UTF-8 \(line 2\)/],
])(
  'text in %s stays unchanged, with a warning, as CSV or without a content type',
  (_name, payload, warning) => {
    for (const type of [undefined, 'text/csv'])
      expect(checkPayload(payload, type, 'file')).toEqual({
        payload,
        warning: expect.stringMatching(warning),
      });
  },
);

test.each([
  ['UTF-8', Buffer.from(TEXT)],
  ['nothing', Buffer.of()],
  ['a PNG header', Buffer.from('89504e470d0a1a0a0000000d', 'hex')],
  ['binary data that starts like UTF-16', Buffer.from('fffe90c400000100', 'hex')],
])('a payload of %s without a content type stays unchanged, without a warning', (_name, payload) => {
  expect(checkPayload(payload, undefined, 'file')).toEqual({ payload });
});
