import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { Throttles } from '../../../src/core/throttles.ts';
import { openThrottles } from '../../../src/server/throttles.ts';
import { readNamespaces } from '../../../src/auth/policy-file.ts';
import { hashedToken, principalOfToken, readTokens } from '../../../src/auth/tokens.ts';
import { loadConfig } from '../../../src/config/load.ts';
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

test.each([
  'namespace = acme',
  'namespace =acme',
  'namespace= acme',
  'namespace:acme',
  'namespace: acme',
  'namespace acme',
  'Namespace=acme',
  'namespaces=acme',
  'namspace=acme',
  'ns=acme',
  'NS:acme',
  'tenant=acme',
  '-n acme',
  'namespace=',
  'namespace="acme"',
  '"namespace=acme"',
  'namespace\uff1dacme',
  '\u200bnamespace=acme',
  'namespace=acme namespace=beta',
  'planners,namespace=acme',
  'planners, clerks',
  'planners,clerks',
  'planners;clerks',
  'planners | clerks',
  'groups=a,b',
  'groups: a b',
  'group:clerks',
  '[planners clerks]',
  '"support team"',
  '\u201cclerks\u201d',
  'role=admin',
  `\u2028${OTHER} ops`,
  hashedToken(OTHER),
])('a line of a tokens file that ends with %j is refused by its number alone', (words) => {
  const read = () => holder(`# agents\n${TOKEN} worker ${words}\n`);
  expect(read).toThrow(/^the file, line 2: /);
  expect(read).not.toThrow(/token-0123456/);
});

test.each([`//${TOKEN} worker`, `--${TOKEN} worker`, `${TOKEN} token:worker`, `${OTHER} ops admins`])(
  'the line %j of a tokens file is refused',
  (line) => {
    expect(() => holder(`${OTHER} ops\n${line}\n`)).toThrow(/^the file, line 2: /);
  },
);

test.each([
  [`refund-service-worker ${'f9'.repeat(32)}`, 'word 2 has the form of a token'],
  [`refund-service-worker ${'aB-'.repeat(14)}c clerks`, 'word 2 has the form of a token'],
  [`${TOKEN} worker --namespace acme`, 'a namespace is written as namespace=acme'],
])('the line %j of a tokens file is refused with its cure', (line, cure) => {
  expect(() => holder(`${line}\n`)).toThrow(cure);
});

test.each([
  ['\tworker\u00a0ocr  namespace=acme\r\n', { groups: ['ocr'], namespace: 'acme' }],
  [' namespace=acme worker', { groups: [], namespace: 'acme' }],
  [' worker namespace=default', { groups: [], namespace: '' }],
  [' worker system:masters tenant:acme', { groups: ['system:masters', 'tenant:acme'], namespace: '' }],
  [
    " worker /org/a o'neil bot[ci] namespace-admins",
    { groups: ['/org/a', "o'neil", 'bot[ci]', 'namespace-admins'] },
  ],
  [' worker admin', { groups: ['admin'], role: 'agent' }],
  [` worker\n${hashedToken(TOKEN)} worker`, { groups: [] }],
])('a token followed by %j means %j', (words, meaning) => {
  expect(holder(`\ufeff${TOKEN}${words}`)).toMatchObject({ name: 'token:worker', ...meaning });
});

test.each([
  ['auth-tokens', `${TOKEN} namespace=acme`],
  ['auth-tokens', `${TOKEN},namespace=acme`],
  ['auth-admin-tokens', `"${TOKEN}"`],
  ['auth-admin-tokens', hashedToken(TOKEN)],
  ['auth-local-groups', 'planners clerks'],
  ['auth-local-groups', 'group:clerks'],
  ['auth-local-groups', '[planners,clerks]'],
  ['auth-local-groups', 'clerks,namespace=acme'],
])('--%s %j is refused', (flag, value) => {
  const load = () => loadConfig({ env: {}, flags: { [flag]: value } });
  expect(load).toThrow(`--${flag}`);
  expect(load).not.toThrow(/token-0123456/);
});

test.each(['acme', 'Group:acme', 'groups:acme', 'group: acme', 'group:acme ', 'group:a, group:b', 'group:'])(
  'a namespaces file with the member %j, who would stay in the default namespace, is refused',
  (who) => {
    const text = JSON.stringify({
      namespaces: [{ name: 'acme', who: ['group:Our Team', '*@acme.example', who] }],
    });
    expect(() => readNamespaces(text, 'the file')).toThrow(/file: namespaces\.0\.who\.2: /);
  },
);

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
