import { describe, expect, test } from '@jest/globals';
import { checkListenAddress } from '../../../src/auth/authenticator.ts';
import type { Credentials } from '../../../src/auth/authenticator.ts';
import type { Caller } from '../../../src/auth/access-control.ts';
import { isLocalPeer } from '../../../src/transport/local-caller.ts';
import { HubError } from '../../../src/std/errors.ts';
import { hashedToken, principalOfToken, readTokens } from '../../../src/auth/tokens.ts';
import type { AuthenticatorSettings } from '../../support/access/access-control.ts';
import { accessControlOf, authenticatorOf } from '../../support/access/access-control.ts';

const AGENT = 'agent-token-0123456';
const ADMIN = 'admin-token-0123456';

const OPEN: AuthenticatorSettings = {};
const AGENTS: AuthenticatorSettings = { ...OPEN, tokens: ['another-token-01234', AGENT] };
const ADMINS: AuthenticatorSettings = { ...OPEN, adminTokens: [ADMIN] };
const BOTH: AuthenticatorSettings = { ...AGENTS, adminTokens: [ADMIN] };
const INSECURE: AuthenticatorSettings = { ...OPEN, insecure: true };

const LOCAL = '127.0.0.1';
const SIDECAR = '127.0.0.6';
const REMOTE = '192.0.2.7';
const certificate = (): undefined => undefined;

function outcome(run: () => unknown): unknown {
  try {
    return run();
  } catch (error) {
    if (error instanceof HubError) return error.code;
    throw error;
  }
}

describe('authentication', () => {
  const admin = (source: string) => ({ role: 'admin', source });
  const agent = (source: string) => ({ role: 'agent', source });
  const rejected = 'unauthenticated';

  test.each<[string, AuthenticatorSettings, string | undefined, string | undefined, unknown]>([
    ['nothing configured, local', OPEN, undefined, LOCAL, admin('loopback')],
    ['nothing configured, remote', OPEN, undefined, REMOTE, rejected],
    ['nothing configured, unknown address', OPEN, undefined, undefined, rejected],
    ['nothing configured, an unneeded token, local', OPEN, `Bearer ${AGENT}`, LOCAL, admin('loopback')],
    ['agent tokens, local, no token', AGENTS, undefined, LOCAL, rejected],
    ['agent tokens, through a sidecar, no token', AGENTS, undefined, SIDECAR, rejected],
    ['insecure, through a sidecar', INSECURE, undefined, SIDECAR, agent('anonymous')],
    ['agent tokens, remote, no token', AGENTS, undefined, REMOTE, rejected],
    ['agent tokens, remote, a valid token', AGENTS, `Bearer ${AGENT}`, REMOTE, agent('token')],
    ['agent tokens, local, a wrong token', AGENTS, 'Bearer wrong', LOCAL, rejected],
    ['admin tokens, local, no token', ADMINS, undefined, LOCAL, rejected],
    ['admin tokens, remote, no token', ADMINS, undefined, REMOTE, rejected],
    ['admin tokens, remote, a valid token', ADMINS, `Bearer ${ADMIN}`, REMOTE, admin('token')],
    ['both, local, no token', BOTH, undefined, LOCAL, rejected],
    ['both, remote, an agent token', BOTH, `Bearer ${AGENT}`, REMOTE, agent('token')],
    ['both, remote, an admin token', BOTH, `Bearer ${ADMIN}`, REMOTE, admin('token')],
    ['both, remote, an almost valid token', BOTH, `Bearer ${ADMIN}x`, REMOTE, rejected],
    ['both, no known scheme', BOTH, `Basic ${ADMIN}`, REMOTE, rejected],
    ['both, no scheme', BOTH, ADMIN, REMOTE, rejected],
    ['both, an empty header', BOTH, '', LOCAL, rejected],
    ['both, the scheme in another case', BOTH, `bearer ${AGENT}`, REMOTE, agent('token')],
    ['both, a huge token', BOTH, `Bearer ${'x'.repeat(1_000_000)}`, REMOTE, rejected],
    ['insecure, remote', INSECURE, undefined, REMOTE, agent('anonymous')],
    ['insecure, local', INSECURE, undefined, LOCAL, agent('anonymous')],
    ['insecure with agent tokens, remote', { ...BOTH, insecure: true }, undefined, REMOTE, rejected],
    [
      'insecure with admin tokens, remote',
      { ...ADMINS, insecure: true },
      undefined,
      REMOTE,
      agent('anonymous'),
    ],
  ])(
    'the caller gets the documented role or is rejected: %s',
    (_, options, authorization, address, expected) => {
      expect(authenticate(options, { authorization, address, certificate })).toEqual(expected);
    },
  );

  test.each<[string, AuthenticatorSettings, string | undefined, string, string | undefined]>([
    ['an agent with a token', BOTH, `Bearer ${AGENT}`, REMOTE, 'permission'],
    ['a local caller without a token', ADMINS, undefined, LOCAL, 'unauthenticated'],
    ['an anonymous caller', INSECURE, undefined, REMOTE, 'permission'],
    ['an unauthenticated caller', BOTH, undefined, REMOTE, 'unauthenticated'],
    ['an administrator', BOTH, `Bearer ${ADMIN}`, REMOTE, undefined],
    ['a local caller', OPEN, undefined, LOCAL, undefined],
  ])('an administrative action is decided by role for %s', (_, options, authorization, address, expected) => {
    let outcome: string | undefined = 'nothing';
    accessControlOf(options).authenticate(
      { authorization, address, certificate, peer: '', action: 'drain' },
      (error, caller) => {
        outcome = error ? error.code : refusalOf(caller, 'drain');
      },
    );
    expect(outcome).toBe(expected);
  });

  test('a tokens file gives each token or hash its name and groups', () => {
    const file = `# of the team\n${AGENT} planner planners\n\n${hashedToken(ADMIN)} ops\n`;
    const tokens = readTokens(file, 'agent', 'the file');
    expect(principalOfToken(tokens, AGENT)).toMatchObject({ name: 'token:planner', groups: ['planners'] });
    expect(principalOfToken(tokens, ADMIN)).toMatchObject({ name: 'token:ops', role: 'agent' });
    expect(principalOfToken(tokens, 'another-token-01234')).toBeUndefined();
    expect(JSON.stringify([...tokens])).not.toContain(AGENT);
  });

  test('an invalid tokens file is rejected with the line number, but without the content of the line', () => {
    expect(() => readTokens(`${AGENT} a\nshort b\n`, 'agent', 'the file')).toThrow(/^the file, line 2: /);
    expect(() => readTokens('sha256:abc a', 'agent', 'the file')).not.toThrow(/abc/);
  });

  test('neither the authenticator nor its errors reveal a token', () => {
    const lock = authenticatorOf(BOTH);
    expect(JSON.stringify(lock)).not.toContain('token');
    let message = '';
    const shown = { authorization: 'Bearer my-own-secret', address: REMOTE, certificate };
    lock.authenticate(shown, (...[error]) => {
      message = String(error);
    });
    expect(message).toContain('not known');
    expect(message).not.toContain('my-own-secret');
  });
});

test('with client certificates enabled, the error mentions them, because the caller may have an expired one', () => {
  const shown = { authorization: undefined, address: REMOTE, certificate };
  authenticatorOf({ ...BOTH, certificates: 'cn' }).authenticate(shown, (...[error]) => {
    expect(error?.message).toContain('a valid client certificate');
  });
  expect.assertions(1);
});

function authenticate(options: AuthenticatorSettings, credentials: Credentials): unknown {
  let outcome: unknown;
  authenticatorOf(options).authenticate(credentials, (error, principal) => {
    outcome = error ? error.code : { role: principal.role, source: principal.source };
  });
  return outcome;
}

function refusalOf({ permissions }: Caller, verb: string): string | undefined {
  return permissions.refusal({ verb: 'admin', resource: verb }, '')?.code;
}

describe('listening', () => {
  test.each(['127.0.0.1', '127.9.9.9', '::1', 'localhost', '::ffff:127.0.0.1'])(
    'listening on %s needs no credentials',
    (host) => {
      expect(outcome(() => checkListenAddress(host, 'grpc.host', true))).toBeUndefined();
    },
  );

  test.each([
    '0.0.0.0',
    '::',
    '',
    '192.0.2.7',
    'hub.example',
    'localhost.example',
    '127.0.0.1.example',
    '::ffff:8.8.8.8',
  ])('listening on %j without credentials is refused, and the error names three remedies', (host) => {
    expect.assertions(6);
    try {
      checkListenAddress(host, 'grpc.host', true);
    } catch (error) {
      if (!(error instanceof HubError)) throw error;
      expect(error.code).toBe('invalid');
      expect(error.field).toBe('grpc.host');
      for (const way of ['auth.tokens', 'grpc.host to 127.0.0.1', '--insecure'])
        expect(error.message).toContain(way);
      expect(error.message).toContain(host);
    }
  });

  test('any address is allowed if callers must authenticate', () => {
    expect(outcome(() => checkListenAddress('0.0.0.0', 'grpc.host', false))).toBeUndefined();
  });
});

describe('addresses', () => {
  test.each([
    ['127.0.0.1', true],
    ['127.0.0.6', false],
    ['127.255.255.254', false],
    ['::ffff:127.0.0.6', false],
    ['::6', false],
    ['::1', true],
    ['0:0:0:0:0:0:0:1', true],
    ['::ffff:127.0.0.1', true],
    ['::ffff:7f00:1', true],
    ['128.0.0.1', false],
    ['::2', false],
    ['::1:1234', false],
    ['::ffff:128.0.0.1', false],
    ['0.0.0.0', false],
    ['::', false],
    ['localhost', false],
    ['127.0.0.1.example', false],
    ['', false],
  ])('the peer %s is local: %s', (address, expected) => {
    expect(isLocalPeer(address)).toBe(expected);
  });
});
