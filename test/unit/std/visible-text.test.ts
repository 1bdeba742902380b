import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { printableJson } from '../../../src/std/terminal.ts';
import { visibleText } from '../../../src/std/visible-text.ts';

const SCOTLAND = '🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}';

test.each([
  ['Pat \u202e 9100', 'Pat <U+202E> 9100'],
  ['שרה\u2067', 'שרה<U+2067>'],
  ['9\u200f1\u061c0', '9<U+200F>1<U+061C>0'],
  ['pay\u200bp\u200da\u00adl\ufe0f', 'pay<U+200B>p<U+200D>a<U+00AD>l<U+FE0F>'],
  ['\u3164\ufeff\u2028\u009b\r\ud83d', '<U+3164><U+FEFF><U+2028><U+009B><U+000D><U+D83D>'],
  ['🏴\u{e0070}\u{e007f}', '🏴<U+E0070><U+E007F>'],
  [`${SCOTLAND}\u{e0070}`, `${SCOTLAND}<U+E0070>`],
])('hidden characters are written out (%#)', (text, shown) => {
  expect(visibleText(text)).toBe(shown);
  const json = printableJson(JSON.stringify(text));
  expect([visibleText(json), JSON.parse(json)]).toEqual([json, text]);
});

test.each([
  'a\tb\r\nc\n',
  'שָׁלוֹם!\u200f',
  'סך \u200f9,100.00\u00a0\u200f₪',
  'مرحبًا ٩١٠٠ د.إ.\u200f',
  'می\u200cخواهم',
  'क्\u200dष',
  '葛\u{e0100}',
  `👩🏽\u200d💻 🏳\ufe0f\u200d🌈 1\ufe0f\u20e3 🇩🇪 ${SCOTLAND}`,
])('ordinary writing stays: %j', (text) => {
  expect(visibleText(text)).toBe(text);
});

test.each([
  ['src/std', 'visible-text.ts'],
  ['examples/chat/page/src', 'visible-text.ts'],
  ['examples/chat/page/src', 'user-text.tsx'],
  ['examples/chat/page/src', 'click-guard.ts'],
])('%s has the same %s as the console', (folder, name) => {
  const read = (from: string) => readFileSync(new URL(`../../../${from}/${name}`, import.meta.url), 'utf8');
  expect(read(folder)).toBe(read('console/src/components'));
});
