import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, test } from '@jest/globals';
import type { Provider, Tokens } from '../../../console/src/sso/provider.ts';
import { authorizationRequest, refresh, signOutUrl } from '../../../console/src/sso/provider.ts';

const CONSOLE = 'https://hub.example.org/';
const TOKENS: Tokens = {
  bearer: 'old',
  requestedAt: 0,
  lifetimeMs: 0,
  refreshToken: 'r',
  signOutHint: 'hint',
  subject: 'ann',
};

function providerAt(issuer: string, scopes: string[], supported?: string[]): Provider {
  const endpoints = { authorization_endpoint: issuer, token_endpoint: issuer, end_session_endpoint: issuer };
  const metadata = { issuer, ...endpoints, ...(supported && { scopes_supported: supported }) };
  return {
    issuer,
    scopes,
    metadata,
    clientId: 'app',
    parameters: '',
    token: 'access',
    audience: [],
    origins: [],
  };
}

test.each([
  [undefined, 'openid email offline_access hub/use'],
  [['openid', 'email', 'offline_access'], 'openid email offline_access hub/use'],
  [['openid', 'email', 'phone', 'profile'], 'openid email hub/use'],
])('a provider that lists the scopes %j is asked for %s', async (supported, scope) => {
  const provider = providerAt('https://id.example.org', ['email', 'offline_access', 'hub/use'], supported);
  expect((await authorizationRequest(provider, CONSOLE)).url.searchParams.get('scope')).toBe(scope);
});

test.each([
  ['https://cognito-idp.us-east-2.amazonaws.com/pool', { logout_uri: CONSOLE }],
  ['https://id.example.org', { id_token_hint: 'hint', post_logout_redirect_uri: CONSOLE }],
])('a sign-out at %s sends %j', (issuer, parameters) => {
  const { searchParams } = signOutUrl(providerAt(issuer, []), TOKENS, CONSOLE)!;
  expect(Object.fromEntries(searchParams)).toEqual({ client_id: 'app', ...parameters });
});

test.each([
  ['profile', [null]],
  ['api://hub/use', ['openid api://hub/use']],
  ['api://hub/denied', ['openid api://hub/denied', null]],
])('a renewal for the scope %s sends the scopes %j', async (configured, expected) => {
  const sent: (string | null)[] = [];
  await using server = createServer((request, response) => {
    void text(request).then((form) => {
      sent.push(new URLSearchParams(form).get('scope'));
      const isDenied = form.includes('denied');
      const body = isDenied ? { error: 'invalid_scope' } : { access_token: 'new', token_type: 'Bearer' };
      response
        .writeHead(isDenied ? 400 : 200, { 'content-type': 'application/json' })
        .end(JSON.stringify(body));
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const provider = providerAt(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, [configured]);
  expect(await refresh(provider, TOKENS)).toMatchObject({ bearer: 'new', refreshToken: 'r' });
  expect(sent).toEqual(expected);
});
