import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { Throttles } from '../../../src/core/throttles.ts';
import { openThrottles } from '../../../src/server/throttles.ts';
import { principalOfToken, readTokens } from '../../../src/auth/tokens.ts';
import { Metrics } from '../../../src/obs/metrics.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';

const TOKEN = 'agent-token-0123456';
const OTHER = 'other-token-0123456';

function holder(text: string, token = TOKEN) {
  return principalOfToken(readTokens(text, 'agent', 'the file'), token);
}

test.each([
  ' # not in admins',
  '\t#admins',
  '\u00a0# admins',
  ' # namespace=acme',
  ' #',
  ' # not\u2028in admins',
  ' # see https://example.org; admins',
])('the trailing comment %j in a tokens file grants nothing', (comment) => {
  expect(holder(`${TOKEN} worker ocr${comment}`)).toEqual(holder(`${TOKEN} worker ocr`));
  expect(holder(`${TOKEN}${comment}`)).toEqual(holder(TOKEN));
});

test('numbered names and URLs in a tokens file are not comments', () => {
  expect(holder(`${TOKEN} ci#1 team#2`)).toMatchObject({ name: 'token:ci#1', groups: ['team#2'] });
  expect(holder(`${TOKEN} spiffe://acme/ci ocr`)).toMatchObject({ groups: ['ocr'] });
});

test.each([
  '# not in admins',
  ' // not in admins',
  ' ; admins',
  '; admins',
  ' -- admins',
  ' /* admins */',
  '#not in admins',
  ' g1#not in admins',
  ';not in admins',
  '// not in admins',
])('a line of a tokens file with the malformed comment %j is refused', (comment) => {
  expect(() => holder(`# agents\n${TOKEN} worker${comment}`)).toThrow(/line 2: a comment must begin with/);
});

test.each(['\n', '\r\n', '\r'])('%j ends a line, and its comment, in a tokens file', (end) => {
  const text = [`${TOKEN} worker`, '# operations', `${OTHER} ops admins`].join(end);
  expect(holder(text)).toMatchObject({ name: 'token:worker', groups: [] });
  expect(holder(text, OTHER)).toMatchObject({ name: 'token:ops', groups: ['admins'] });
});

test.each(['\n', '\r\n', '\r'])('%j ends a line, and its comment, in a throttles file', (end) => {
  const folder = mkdtempSync(join(tmpdir(), 'agenthub-throttles-'));
  const throttlesFile = join(folder, 'throttles');
  writeFileSync(throttlesFile, ['# limits', 'type:a=5 # was 10', '', 'type:b=60/1m'].join(end));
  const clock = new VirtualClock();
  const parts = { clock, logger: silent, metrics: new Metrics({ clock, taskTypes: 1 }) };
  try {
    expect(openThrottles({ throttles: [], throttlesFile }, parts).current()).toEqual(
      new Throttles([
        { mailboxes: 'type:a', max: 5, perMs: 0 },
        { mailboxes: 'type:b', max: 60, perMs: 60_000 },
      ]),
    );
  } finally {
    rmSync(folder, { recursive: true });
  }
});
