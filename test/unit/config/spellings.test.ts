import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { documentIn } from '../../../src/config/document.ts';
import { configKeys } from '../../../src/config/keys.ts';
import { configRows, loadConfig } from '../../../src/config/load.ts';
import type { ConfigInputs } from '../../../src/config/load.ts';
import { messageOf } from '../../../src/std/errors.ts';
import { ENCODINGS } from '../../support/encodings.ts';

const folder = mkdtempSync(join(tmpdir(), 'agenthub-spellings-'));
const path = join(folder, 'agenthub.yaml');
afterAll(() => rmSync(folder, { recursive: true }));

function fromEnv(env: ConfigInputs['env']) {
  return loadConfig({ env, flags: {}, memoryBytes: 2 ** 30 });
}

function fromFile(content: string | Uint8Array) {
  writeFileSync(path, content);
  return fromEnv({ AGENTHUB_CONFIG: path });
}

/** Everything that `config show` prints: the values, or the error. */
function printed(load: () => ReturnType<typeof loadConfig>): string {
  try {
    return JSON.stringify(configRows(load()));
  } catch (error) {
    return messageOf(error);
  }
}

test.each([
  ['LOG_LEVEL', 'WARNING', { log: { level: 'warn' } }],
  ['LOG_LEVEL', 'Critical', { log: { level: 'error' } }],
  ['AGENTHUB_DATA_LOG', 'JetStream', { data: { log: 'jetstream' } }],
  ['AGENTHUB_SESSION_GRACE_MS', '2 min', { session: { graceMs: 120_000 } }],
  ['AGENTHUB_DELIVERY_THROTTLES', 'a=60/min', { delivery: { throttles: [{ max: 60, perMs: 60_000 }] } }],
  ['AGENTHUB_DELIVERY_THROTTLES', 'a=9/2 Hours', { delivery: { throttles: [{ max: 9, perMs: 7_200_000 }] } }],
  ['AGENTHUB_GRPC_MAX_BUFFER_BYTES', '12.5%', { grpc: { maxBufferBytes: 2 ** 27 } }],
])('%s=%s is accepted', (name, value, expected) => {
  expect(fromEnv({ [name]: value }).config).toMatchObject(expected);
});

test('a carriage return at the end of any variable is ignored, also of an empty one', () => {
  const env = Object.fromEntries(configKeys().map((key) => [key.env[0]!, `${key.default}\r`]));
  writeFileSync(path, '');
  expect(fromEnv({ ...env, AGENTHUB_CONFIG: `${path}\r` }).config).toEqual(fromEnv({}).config);
});

test.each(Object.entries(ENCODINGS))('a configuration file may be %s, with any line ends', (_, encode) => {
  for (const end of ['\n', '\r\n', '\r']) {
    const text = ['# größe', 'service:', '  name: zürich # here', 'nats: { user: a, password: 007 }'].join(
      end,
    );
    expect(fromFile(encode(text)).config).toMatchObject({
      service: { name: 'zürich' },
      nats: { password: '007' },
    });
  }
});

test('a configuration file may have $schema and merge keys, and merged texts stay as written', () => {
  const { config } = fromFile(`$schema: ./agenthub.schema.json
x-login: &login { user: 007, password: 0123 }
nats: { <<: *login, user: joe }
`);
  expect(config.nats).toMatchObject({ user: 'joe', password: '0123' });
});

test('every YAML document may have $schema and merge keys', () => {
  const policy = '$schema: a.json\nrules:\n- &first { who: [a], be: [a] }\n- { <<: *first, who: [b] }';
  expect(documentIn(policy, 'policy.yaml')).toEqual({
    rules: [
      { who: ['a'], be: ['a'] },
      { who: ['b'], be: ['a'] },
    ],
  });
});

test('no key accepts a list of maps or of lists, and only jwt.requiredClaims a map', () => {
  const accepting = (input: (value: string) => unknown): readonly string[] =>
    configKeys().flatMap(({ key, kind, default: value }) =>
      kind.parse(input(value || 'a'.repeat(16))) === undefined ? [] : key,
    );
  expect(accepting((value) => [{ url: value }])).toEqual([]);
  expect(accepting((value) => [[value]])).toEqual([]);
  expect(accepting((value) => ({ url: value }))).toEqual(['jwt.requiredClaims']);
});

test('a list of maps in nats.servers is refused as such', () => {
  expect(() => fromFile('nats: { servers: [{ host: a, port: 4222 }] }')).toThrow(
    /^nats\.servers: a list of maps or lists \(file .*\) is not accepted/,
  );
});

test('null is skipped in a list, and refused as the value of a claim', () => {
  expect(fromFile('jwt: { audience: [a, ~, null] }').config.jwt.audience).toEqual(['a']);
  expect(() => fromFile('jwt: { requiredClaims: { hd: null } }')).toThrow(/jwt\.requiredClaims/);
});

test.each([
  'nats: { servers: "tls://joe:s3cret@a:4222, nats://s3cret@b" }',
  'nats: { servers: "type:s3cret@a" }',
  'nats: { servers: "nats://joe:s3cret,s3cret@a" }',
  'nats: { servers: "nats://joe:s3cret/s3cret@a" }',
  'nats: { servers: "nats://joe:s3cret@s3cret@a" }',
  'nats: { servers: "nats://joe:s3cret s3cret@a" }',
  'nats: { servers: "s3cret@a" }',
  'nats: { servers: [{ url: a, password: s3cret }] }',
  'nats: { servers: ["nats://joe:s3cret@a" }',
])('neither values nor errors show the credentials in %s', (text) => {
  const output = printed(() => fromFile(text));
  expect(output).toMatch(/nats\.servers|neither YAML nor JSON/);
  expect(output).not.toContain('s3cret');
});
