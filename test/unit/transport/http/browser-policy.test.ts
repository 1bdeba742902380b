import { expect, test } from '@jest/globals';
import { isLoopbackHost, pageRefusal } from '../../../../src/transport/http/api/browser-policy.ts';

const corsOrigins = ['https://app.example.org'];

test.each([
  ['a program', {}, undefined],
  ['the address bar', { 'sec-fetch-site': 'none' }, undefined],
  ['the same origin', { origin: 'http://hub:8080' }, undefined],
  ['the same origin behind a proxy', { origin: 'https://front', 'sec-fetch-site': 'same-origin' }, undefined],
  ['a listed origin', { origin: corsOrigins[0], 'sec-fetch-site': 'cross-site' }, undefined],
  ['another port', { origin: 'http://hub:3000' }, 'origin'],
  ['another scheme', { origin: 'https://hub:8080', 'sec-fetch-site': 'cross-site' }, 'origin'],
  ['the same site', { 'sec-fetch-site': 'same-site' }, 'origin'],
  ['a sandboxed page', { origin: 'null' }, 'origin'],
  ['an origin that extends a listed one', { origin: 'https://app.example.org.other.example' }, 'origin'],
])('a request from %s, with %j, is refused for: %s', (_who, headers, field) => {
  expect(pageRefusal({ host: 'hub:8080', ...headers }, { corsOrigins, allowedHosts: undefined })?.field).toBe(
    field,
  );
});

test.each([
  ['HUB.example.org.:443', true],
  ['10.0.0.1:8080', true],
  ['[fd00::1]:8080', true],
  ['hub:8080', true],
  ['hub.team.svc', true],
  ['hub.team.svc.cluster.local:8080', true],
  ['other.example', false],
  ['hub.example.org.other.example', false],
  ['10.0.0.1.other.example', false],
])('a broker without authentication answers as %s: %s', (host, isAccepted) => {
  expect(pageRefusal({ host }, { corsOrigins, allowedHosts: ['hub.example.org'] }) === undefined).toBe(
    isAccepted,
  );
});

test.each([
  ['localhost:8080', true],
  ['app.localhost', true],
  ['127.0.0.1', true],
  ['[::1]:8080', true],
  ['localhost.other.example', false],
  ['127.0.0.1.other.example', false],
  ['notlocalhost', false],
  [undefined, false],
])('the host %s names loopback: %s', (host, isLoopback) => {
  expect(isLoopbackHost(host)).toBe(isLoopback);
});
