import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { withEnvironment } from '../../../../src/client/connection/environment.ts';

interface Vector {
  readonly title: string;
  readonly env: Record<string, string>;
  readonly addresses?: string[];
  readonly token?: string;
  readonly namespace?: string;
  readonly error?: string;
}

const VECTORS = JSON.parse(
  readFileSync(join(import.meta.dirname, '../../../conformance/sdk/environment.json'), 'utf8'),
) as Vector[];

const folder = mkdtempSync(join(tmpdir(), 'agenthub-environment-'));
afterAll(() => rmSync(folder, { recursive: true }));

function file(name: string, content: string | Buffer): string {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
}

const resolved = (option: unknown): unknown => (option as () => unknown)();

test.each(VECTORS.filter(({ error }) => error === undefined))(
  'the SDK reads the shared environment vector: $title',
  ({ env, addresses, token, namespace }) => {
    expect(withEnvironment({}, env)).toEqual({ targets: addresses, token, namespace, tls: undefined });
  },
);

test.each<Pick<Vector, 'env' | 'error'>>([
  ...VECTORS.filter(({ error }) => error !== undefined),
  { env: { AGENTHUB_CLIENT_TOKEN_FILE: join(folder, 'missing') }, error: 'AGENTHUB_CLIENT_TOKEN_FILE' },
  { env: { AGENTHUB_CLIENT_TOKEN_FILE: file('empty', '\n') }, error: 'AGENTHUB_CLIENT_TOKEN_FILE' },
  { env: { AGENTHUB_CLIENT_TLS: 'maybe' }, error: 'AGENTHUB_CLIENT_TLS' },
  { env: { AGENTHUB_CLIENT_CA_FILE: join(folder, 'missing') }, error: 'AGENTHUB_CLIENT_CA_FILE' },
  { env: { AGENTHUB_CLIENT_CERT_FILE: file('alone', 'PEM') }, error: 'AGENTHUB_CLIENT_KEY_FILE' },
])('an invalid $error is refused, naming the variable (%#)', ({ env, error = '' }) => {
  expect(() => withEnvironment({}, env)).toThrow(
    expect.objectContaining({ code: 'invalid', field: error, message: expect.stringContaining(error) }),
  );
});

test('arguments take precedence, and their variables are not read', () => {
  const env = {
    AGENTHUB_BROKER_ADDR: 'http://wrong',
    AGENTHUB_BROKER_PORT: '7000',
    AGENTHUB_CLIENT_TOKEN_FILE: join(folder, 'missing'),
    AGENTHUB_CLIENT_NAMESPACE: 'other',
    AGENTHUB_CLIENT_TLS: 'maybe',
  };
  const credentials = { token: 'mine', namespace: 'team', tls: {} };
  expect(withEnvironment({ address: 'grpc://a:1, b', ...credentials }, env)).toEqual({
    targets: ['a:1', 'b:50051'],
    ...credentials,
  });
});

test('~ in the path of a file is the home folder', () => {
  const env = { AGENTHUB_CLIENT_TOKEN_FILE: `~/${relative(homedir(), file('at-home', 'mine'))}` };
  expect(resolved(withEnvironment({}, env).token)).toBe('mine');
});

test('the token file takes precedence over the token, and is read for each connection', () => {
  const env = {
    AGENTHUB_CLIENT_TOKEN: 'other',
    AGENTHUB_CLIENT_TOKEN_FILE: file('token', '\ufefffirst\r\n'),
  };
  const { token } = withEnvironment({}, env);
  expect(resolved(token)).toBe('first');
  file('token', Buffer.from('\ufeffsecond\r\n'));
  expect(resolved(token)).toBe('second');
});

test.each([
  [{ AGENTHUB_CLIENT_TLS: 'True' }, {}],
  [{ AGENTHUB_CLIENT_SERVER_NAME: 'hub' }, { serverName: 'hub' }],
  [{ AGENTHUB_CLIENT_TLS: 'off', AGENTHUB_CLIENT_CA_FILE: file('ca', '\ufeffCA\r\n') }, { ca: 'CA\n' }],
  [
    { AGENTHUB_CLIENT_CERT_FILE: file('cert', 'CERT'), AGENTHUB_CLIENT_KEY_FILE: file('key', 'KEY') },
    { cert: 'CERT', key: 'KEY' },
  ],
])('each TLS variable turns TLS on (%#)', (env, options) => {
  expect(resolved(withEnvironment({}, env).tls)).toEqual(options);
});
