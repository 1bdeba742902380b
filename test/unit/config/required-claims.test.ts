import { expect, test } from '@jest/globals';
import { loadConfig } from '../../../src/config/load.ts';
import { requiredClaims } from '../../../src/config/required-claims.ts';

const CLAIMS = { org: ['acme', 'a=b'], 'https://example.org/id': ['7'], verified: ['true'] };

test.each([
  [{ org: ['acme', 'a=b'], 'https://example.org/id': 7, verified: true }],
  ['org=acme, https://example.org/id = 7,org=a=b,verified=true'],
  [['org=acme', 'org=a=b', 'https://example.org/id=7', 'verified=true']],
  [requiredClaims.format(CLAIMS)],
])('required claims may be written as %j', (input) => {
  expect(requiredClaims.parse(input)).toEqual(CLAIMS);
});

test.each([
  ['org'],
  ['org='],
  ['=acme'],
  ['org=acme,acme-labs'],
  ['{"org": "acme"'],
  [{ org: [] }],
  [{ org: null }],
  [{ org: { name: 'acme' } }],
  [[{ org: 'acme' }]],
  [true],
])('the required claims %j are refused', (input) => {
  expect(requiredClaims.parse(input)).toBeUndefined();
});

test('required claims can be set by variable and by flag', () => {
  const byVariable = loadConfig({ env: { AGENTHUB_JWT_REQUIRED_CLAIMS: 'hd=a.org' }, flags: {} });
  const byFlag = loadConfig({ env: {}, flags: { 'jwt-required-claims': 'hd=a.org' } });
  for (const { config } of [byVariable, byFlag]) expect(config.jwt.requiredClaims).toEqual({ hd: ['a.org'] });
});
