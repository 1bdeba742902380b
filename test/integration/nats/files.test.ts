import { expect, test } from '@jest/globals';
import { X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { nkeys } from 'nats';
import type { NatsAccess } from '../../../src/nats/connection.ts';
import { connectNats } from '../../../src/nats/connection.ts';
import { NatsCredentials } from '../../../src/nats/credentials.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';
import { Authority } from '../../support/access/authority.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';
import { natsOperator } from '../../support/nats/jwt.ts';

const fixtures = new NatsFixtures();
const authority = new Authority();

const crlf = (text: string): string => `${text}\n`.replaceAll('\n', '\r\n');

/** The ways in which editors save a text. */
const FORMS: Readonly<Record<string, (text: string) => string | Buffer>> = {
  clean: (text) => text,
  'UTF-8 with a BOM': (text) => `\ufeff${text}\n`,
  CRLF: crlf,
  'trailing blank lines': (text) => `${text}\n\n \r\n\n`,
};

async function connect(url: string, access: Partial<NatsAccess>): Promise<void> {
  await (
    await connectNats({ servers: [url], prefix: 't', logger: silent, ...access }, 'test', 'bus')
  ).close();
}

/** A server's configuration, and the contents of the files that a client needs for it. */
type Setup = () => readonly [config: string, files: Readonly<Record<string, string>>];

test.each<[string, Setup]>([
  ['a token', () => ['authorization { timeout: 30, token: "a token" }', { tokenFile: 'a token' }]],
  [
    'a user and a password',
    () => [
      'authorization { timeout: 30, users: [{ user: joe, password: " pässword " }] }',
      { userFile: 'joe', passwordFile: ' pässword ' },
    ],
  ],
  [
    'an nkey',
    () => {
      const user = (
        nkeys as { createUser(): { getPublicKey(): string; getSeed(): Uint8Array } }
      ).createUser();
      return [
        `authorization { timeout: 30, users: [{ nkey: ${user.getPublicKey()} }] }`,
        { nkeyFile: Buffer.from(user.getSeed()).toString() },
      ];
    },
  ],
  [
    'user credentials',
    () => {
      const { config, credentials } = natsOperator();
      return [config, { credentialsFile: credentials }];
    },
  ],
  [
    'a CA, a certificate and a key',
    () => {
      const { cert, key } = authority.issue();
      const [certFile, keyFile, caFile] = [cert, key, authority.cert].map((text) => fixtures.file(text));
      return [
        `tls { cert_file: "${certFile}", key_file: "${keyFile}", ca_file: "${caFile}", verify: true, timeout: 30 }`,
        { caFile: authority.cert, certFile: cert, keyFile: key },
      ];
    },
  ],
])('NATS accepts files with %s however an editor has saved them', async (_, setup) => {
  const [more, files] = setup();
  const { url } = await fixtures.server({ more });
  const failures: Record<string, string> = {};
  for (const [form, save] of Object.entries(FORMS)) {
    const paths = Object.entries(files).map(([field, text]) => [field, fixtures.file(save(text))] as const);
    await connect(url, Object.fromEntries(paths)).catch(({ message }: Error) => (failures[form] = message));
  }
  expect(failures).toEqual({});
});

test.each([
  ['passwordFile', 'Latin-1', Buffer.from('pässword', 'latin1'), 'not UTF-8'],
  ['tokenFile', 'UTF-16 without a BOM', Buffer.from('token', 'utf16le'), 'save it as UTF-8'],
  ['caFile', 'DER', new X509Certificate(authority.cert).raw, 'save it as PEM'],
])('nats.%s in %s is refused with the cause', async (field, _, bytes, cause) => {
  const { url } = await fixtures.server({ jetstream: false });
  await expect(connect(url, { [field]: fixtures.file(bytes) })).rejects.toMatchObject({
    code: 'invalid',
    field: `nats.${field}`,
    message: expect.stringContaining(cause),
  });
});

test('NATS credentials that are rotated to a file with a byte order mark are used', async () => {
  const more =
    'authorization { timeout: 30, users: [{ user: old, password: p }, { user: new, password: p }] }';
  const { url } = await fixtures.server({ jetstream: false, more });
  const userFile = fixtures.file('old');
  const credentials = new NatsCredentials({ userFile, password: 'p' });
  const nats = await connectNats({ servers: [url], prefix: 't', logger: silent, credentials }, 'test', 'bus');
  fixtures.defer(() => nats.close());
  credentials.watch(systemClock, silent);
  fixtures.defer(() => credentials.close());
  writeFileSync(userFile, `\ufeff${crlf('new')}`);
  await until(() => credentials.identity !== 'old');
  expect(credentials.identity).toBe('new');
});
