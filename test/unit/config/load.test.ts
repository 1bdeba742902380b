import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, totalmem } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { configRows, loadConfig } from '../../../src/config/load.ts';
import type { ConfigInputs } from '../../../src/config/load.ts';
import { HubError } from '../../../src/std/errors.ts';

let folder: string;
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'agenthub-config-'));
});
afterAll(() => {
  rmSync(folder, { recursive: true });
});

function file(name: string, content: string | Uint8Array): string {
  const path = join(folder, name);
  writeFileSync(path, content);
  return path;
}

function load(inputs: Partial<ConfigInputs> = {}) {
  return loadConfig({ env: {}, flags: {}, memoryBytes: 2 ** 30, ...inputs });
}

function refusal(inputs: Partial<ConfigInputs>): HubError {
  try {
    load(inputs);
  } catch (error) {
    if (error instanceof HubError) return error;
    throw error;
  }
  throw new Error('the configuration was accepted');
}

describe('without any input', () => {
  test('every value is the documented default', () => {
    const { config, sources } = load();
    expect(config.grpc).toMatchObject({ host: '127.0.0.1', port: 50_051 });
    expect(config.data).toMatchObject({ dir: './agenthub-data', sync: 'always', log: 'file' });
    expect(config.shards).toBe(16);
    expect(config.limits.taskBytes).toBe(4 * 2 ** 20);
    expect(config.retention.taskMs).toBe(7 * 86_400_000);
    expect(config.auth).toEqual({ tokens: [], adminTokens: [], certificates: 'none' });
    expect(config.insecure).toBe(false);
    expect(new Set(Object.values(sources))).toEqual(new Set(['default']));
  });

  test('the memory limit is 70 % of what the process may use, in whole MiB', () => {
    expect(load().config.limits.memoryHighWaterBytes).toBe(716 * 2 ** 20);
    const own = loadConfig({ env: {}, flags: {} }).config.limits.memoryHighWaterBytes;
    expect(own).toBeGreaterThanOrEqual(64 * 2 ** 20);
    expect(own).toBeLessThanOrEqual(0.7 * totalmem());
  });
});

test.each([
  [undefined, 70],
  ['12.5 %', 12.5],
  ['2GiB', undefined],
])('limits.memoryHighWaterBytes of %s has the percentage %s', (value, percent) => {
  expect(load({ env: { AGENTHUB_LIMITS_MEMORY_HIGH_WATER_BYTES: value } }).highWaterPercent).toBe(percent);
});

describe('precedence', () => {
  const both = { AGENTHUB_HTTP_PORT: '2222', AGENTHUB_SHARDS: '8', AGENTHUB_LOG_LEVEL: 'warn' };

  test('flags override the environment, which overrides the file', () => {
    const path = file('a.yaml', 'http: { port: 1111 }\nshards: 4\nlimits:\n  taskBytes: 1MiB\n');
    const { config, sources } = load({ file: path, env: both, flags: { 'http-port': '3333' } });
    expect([config.http.port, config.shards, config.limits.taskBytes]).toEqual([3333, 8, 2 ** 20]);
    expect(sources).toMatchObject({
      'http.port': 'flag --http-port',
      shards: 'env AGENTHUB_SHARDS',
      'limits.taskBytes': `file ${path}`,
      'grpc.port': 'default',
    });
  });

  test('AGENTHUB_ variables override their aliases from the Go AgentHub', () => {
    const old = { BROKER_HEALTH_PORT: '1', LOG_LEVEL: 'debug' };
    expect(load({ env: old }).config).toMatchObject({ http: { port: 1 }, log: { level: 'debug' } });
    expect(load({ env: { ...old, ...both } }).config).toMatchObject({
      http: { port: 2222 },
      log: { level: 'warn' },
    });
  });

  test('empty variables and keys count as unset', () => {
    const path = file('empty.yaml', 'grpc:\nhttp:\n  port:\n');
    const { config, sources } = load({
      file: path,
      env: { AGENTHUB_GRPC_PORT: '' },
      flags: { port: undefined },
    });
    expect([config.grpc.port, config.http.port]).toEqual([50_051, 8080]);
    expect(sources['http.port']).toBe('default');
  });

  test('the path of the file comes from the argument, else the flag, else the environment', () => {
    const [one, two, three] = [1, 2, 3].map((n) => file(`${n}.yaml`, `shards: ${n}`));
    const env = { AGENTHUB_CONFIG: three };
    expect(load({ file: one, flags: { config: two }, env }).config.shards).toBe(1);
    expect(load({ flags: { config: two }, env }).config.shards).toBe(2);
    expect(load({ env }).config.shards).toBe(3);
  });
});

describe('input formats', () => {
  test('a file may be JSON, and may use dots for levels', () => {
    const json = file('a.json', '{"grpc": {"port": 7000}, "insecure": true}');
    expect(load({ file: json }).config).toMatchObject({ grpc: { port: 7000 }, insecure: true });
    expect(load({ file: file('dots.yaml', 'grpc.port: 7001') }).config.grpc.port).toBe(7001);
  });

  test('a file in Latin-1 is refused with the cause and the line', () => {
    const other = file('latin.yaml', Buffer.from('shards: 4\n# größer', 'latin1'));
    expect(refusal({ file: other }).message).toMatch(/latin\.yaml can't be read: it is not UTF-8 \(line 2\)/);
  });

  test('a string in a file is kept as written, even if it looks like a number', () => {
    const path = file(
      'digits.yaml',
      `service: { version: 1.10 }
nats: { user: 007, password: 0123 }
client: { token: 12345678901234567890 }
limits: { mailboxDepth: 1e+06, taskBytes: 1048576 }
`,
    );
    expect(load({ file: path }).config).toMatchObject({
      service: { version: '1.10' },
      nats: { user: '007', password: '0123' },
      client: { token: '12345678901234567890' },
      limits: { mailboxDepth: 1_000_000, taskBytes: 2 ** 20 },
    });
  });

  test('flags are accepted in kebab-case and in camelCase', () => {
    const flags = { 'data-dir': '/a', syncIntervalMs: undefined, sync: 'none', grpcPort: 1, insecure: true };
    const { config } = load({ flags: { ...flags, syncIntervalMs: undefined } });
    expect(config).toMatchObject({ data: { dir: '/a', sync: 'none' }, grpc: { port: 1 }, insecure: true });
  });

  test.each([
    ['https://otlp.example/otlp', 'https://otlp.example/otlp/v1/traces'],
    ['https://otlp.example/otlp/', 'https://otlp.example/otlp/v1/traces'],
    ['https://otlp.example/otlp/v1/traces', 'https://otlp.example/otlp/v1/traces'],
    ['http://collector:4318/', 'http://collector:4318/'],
    ['collector:4318', 'collector:4318'],
  ])(
    'the traces path is appended to OTEL_EXPORTER_OTLP_ENDPOINT: %s',
    (OTEL_EXPORTER_OTLP_ENDPOINT, endpoint) => {
      expect(load({ env: { OTEL_EXPORTER_OTLP_ENDPOINT } }).config.tracing.endpoint).toBe(endpoint);
    },
  );

  test('tokens may be a list or a comma-separated string', () => {
    const [a, b] = ['a'.repeat(16), 'b'.repeat(16)];
    expect(load({ env: { AGENTHUB_AUTH_TOKENS: `${a}, ${b}` } }).config.auth.tokens).toEqual([a, b]);
    expect(load({ file: file('t.yaml', `auth: { tokens: [${a}, ${b}] }`) }).config.auth.tokens).toEqual([
      a,
      b,
    ]);
  });

  test.each([
    ['AGENTHUB_GRPC_PORT', ':50051', { grpc: { port: 50_051 } }],
    ['AGENTHUB_GRPC_PORT', '50052', { grpc: { port: 50_052 } }],
    ['BROKER_HEALTH_PORT', '9090', { http: { port: 9090 } }],
    ['SERVICE_VERSION', '1.2.3', { service: { version: '1.2.3' } }],
    ['ENVIRONMENT', 'production', { service: { environment: 'production' } }],
    ['LOG_LEVEL', 'WARN', { log: { level: 'warn' } }],
    ['JAEGER_ENDPOINT', '127.0.0.1:4317', { tracing: { endpoint: '127.0.0.1:4317' } }],
    ['AGENTHUB_DATA_DIR', '/data', { data: { dir: '/data' } }],
    ['AGENTHUB_BROKER_ADDR', 'hub.example', { client: { host: 'hub.example' } }],
    ['AGENTHUB_BROKER_PORT', '6000', { client: { port: 6000 } }],
  ])('the variables of the Go AgentHub are accepted: %s=%s', (name, value, expected) => {
    const { config, sources } = load({ env: { [name]: value } });
    expect(config).toMatchObject(expected);
    expect(Object.values(sources)).toContain(`env ${name}`);
  });

  test('workers: auto is the number of cores, up to 64', () => {
    const workers = (cores: number): number =>
      load({ flags: { workers: 'auto', 'data-log': 'jetstream' }, cores }).config.workers;
    expect([1, 6, 500].map(workers)).toEqual([1, 6, 64]);
  });

  test('the Service variables that Kubernetes injects are ignored', () => {
    const env = {
      AGENTHUB_PORT: 'tcp://10.0.0.1:50051',
      AGENTHUB_PORT_50051_TCP: 'tcp://10.0.0.1:50051',
      AGENTHUB_PORT_50051_TCP_ADDR: '10.0.0.1',
      AGENTHUB_SERVICE_HOST: '10.0.0.1',
      AGENTHUB_SERVICE_PORT: '50051',
      AGENTHUB_SERVICE_PORT_GRPC: '50051',
      AGENTHUB_GRPC_PORT: 'tcp://10.0.0.2:50051',
      AGENTHUB_HTTP_SERVICE_PORT: '8080',
    };
    expect(load({ env }).config.grpc.port).toBe(50_051);
  });
});

describe('invalid configuration', () => {
  test.each<[string, Partial<ConfigInputs>, string, string[]]>([
    [
      'an invalid variable',
      { env: { AGENTHUB_GRPC_PORT: 'abc' } },
      'AGENTHUB_GRPC_PORT',
      ['grpc.port', '"abc"', 'env AGENTHUB_GRPC_PORT', '65535'],
    ],
    [
      'an invalid flag',
      { flags: { sync: 'allways' } },
      '--sync',
      ['data.sync', 'flag --sync', 'always, interval, none'],
    ],
    [
      'an invalid alias variable',
      { env: { LOG_LEVEL: 'loud' } },
      'LOG_LEVEL',
      ['log.level', 'env LOG_LEVEL', 'debug, info'],
    ],
    ['a port that is too high', { flags: { port: 65_536 } }, '--port', ['65535']],
    [
      'too many attempts',
      { flags: { 'delivery-max-attempts': '256' } },
      '--delivery-max-attempts',
      ['1 to 255'],
    ],
    [
      'a duration with an unknown unit',
      { flags: { 'retention-task-ms': '7y' } },
      '--retention-task-ms',
      ['7d'],
    ],
    [
      'a size that is too large',
      { env: { AGENTHUB_LIMITS_TASK_BYTES: '1TiB' } },
      'AGENTHUB_LIMITS_TASK_BYTES',
      ['6MiB'],
    ],
    [
      'a percentage above 100',
      { flags: { 'limits-memory-high-water-bytes': '101%' } },
      '--limits-memory-high-water-bytes',
      ['70%'],
    ],
    [
      'a timeout below the heartbeat',
      { flags: { 'session-timeout-ms': '1s' } },
      '--session-timeout-ms',
      ['session.heartbeatMs', '3s'],
    ],
    [
      'messages smaller than tasks',
      { flags: { 'limits-task-bytes': '6MiB', 'grpc-max-message-bytes': '5MiB' } },
      '--grpc-max-message-bytes',
      ['limits.taskBytes'],
    ],
    [
      'several workers with the file log',
      { flags: { workers: '2', 'data-log': 'file' } },
      '--workers',
      ['1 with data.log file', 'set data.log to jetstream'],
    ],
    [
      'several workers with the memory log',
      { env: { AGENTHUB_WORKERS: '2' }, flags: { 'data-log': 'memory' } },
      'AGENTHUB_WORKERS',
      ['1 with data.log memory'],
    ],
    [
      'several workers with an advertised address and port 0',
      { flags: { workers: '2', 'data-log': 'jetstream', 'cluster-address': 'a:1', port: '0' } },
      '--port',
      ["can't be 0 with workers"],
    ],
    [
      'several workers with an advertised address without a port',
      { flags: { workers: '2', 'data-log': 'jetstream', 'cluster-address': 'a' } },
      '--cluster-address',
      ['must end with a port'],
    ],
    [
      'tags of a pool with the file log',
      { flags: { 'cluster-pool-tags': 'eu', 'data-log': 'file' } },
      '--cluster-pool-tags',
      ['no effect with data.log file'],
    ],
    [
      'confined payloads with the memory log',
      { flags: { 'cluster-pool-payloads': 'confined', 'data-log': 'memory' } },
      '--cluster-pool-payloads',
      ['no effect with data.log memory'],
    ],
    [
      'a tag with a space',
      { flags: { 'cluster-pool-tags': 'eu west', 'data-log': 'jetstream' } },
      '--cluster-pool-tags',
      ['letters, digits and _.:/=-'],
    ],
    [
      'certificate authentication without a client CA',
      { flags: { 'auth-certificates': 'cn' } },
      'tls.clientCaFile',
      ['auth.certificates'],
    ],
    ['a certificate without a key', { flags: { 'tls-cert-file': 'a' } }, 'tls.keyFile', ['certFile']],
    [
      'a misspelt variable',
      { env: { AGENTHUB_GRPC_PROT: '1' } },
      'AGENTHUB_GRPC_PROT',
      ['did you mean AGENTHUB_GRPC_PORT?'],
    ],
    ['a misspelt flag', { flags: { 'dta-dir': '1' } }, '--dta-dir', ['did you mean --data-dir?']],
    [
      'an unknown variable without a close match',
      { env: { AGENTHUB_XYZZY: '1' } },
      'AGENTHUB_XYZZY',
      ['agenthub config show'],
    ],
    [
      'a pin below the level of the previous release',
      { env: { BROKER_FEATURE_LEVEL: '5' } },
      'BROKER_FEATURE_LEVEL',
      ['"5"', 'from 6 to', 'rollback to 0.8.0'],
    ],
    [
      'a removed variable',
      { env: { AGENTHUB_GRPC_MAX_RESETS_PER_SECOND: '1' } },
      'AGENTHUB_GRPC_MAX_RESETS_PER_SECOND',
      ['remove it'],
    ],
    [
      'a removed flag',
      { flags: { grpcMaxPingsPerSecond: '1' } },
      '--grpc-max-pings-per-second',
      ['remove it'],
    ],
    ['a missing file', { file: '/does/not/exist.yaml' }, '/does/not/exist.yaml', ['ENOENT']],
  ])('the error for %s names the field and says what to do', (_, inputs, field, parts) => {
    const error = refusal(inputs);
    expect(error).toMatchObject({ code: 'invalid', field });
    for (const part of parts) expect(error.message).toContain(part);
  });

  test.each([
    ['grpc:\n  prot: 1', 'grpc.prot', 'did you mean grpc.port?'],
    ['shard: 3', 'shard', 'did you mean shards?'],
    ['http: 8080', 'http', 'must be a map of keys and values'],
    ['grpc:\n  port:\u00a06000', 'grpc', 'ordinary space after the colon'],
    ['grpc: { port:6000 }', 'grpc.port', 'ordinary space after the colon'],
    ['- a\n- b', '', 'keys and values'],
    ['grpc: {port: [}', '', 'neither YAML nor JSON'],
    ['shards: 1\nshards: 2', '', 'unique'],
    ['shards: *many', '', 'Unresolved alias'],
    ['shards: !many 1', '', 'Unresolved tag'],
    ['shards: [1, 2]', 'shards', 'whole number'],
    ['grpc: { penaltyMs: 1s }', 'grpc.penaltyMs', 'had no effect, and is gone; remove it'],
    ['constructor: 1', 'constructor', 'unknown key'],
    ['010: { a: 1 }', '10.a', 'unknown key'],
    ['__proto__: { a: 1 }', '__proto__', 'unknown key'],
  ])('the error for the file %j names the key and the file', (content, field, part) => {
    const path = file('wrong.yaml', content);
    const error = refusal({ file: path });
    expect(error.code).toBe('invalid');
    expect(error.message).toContain(part);
    expect(error.message).toContain(path);
    if (field !== '') expect(error.field).toContain(field);
  });

  test('all invalid values are reported at once', () => {
    const error = refusal({ flags: { port: 'x', shards: '0' } });
    expect(error.message.split('\n')).toHaveLength(2);
  });

  test('an error never shows a token', () => {
    const env = { AGENTHUB_AUTH_TOKENS: 'my secret' };
    expect(refusal({ env }).message).not.toContain('my secret');
  });
});

test('a refused value is shown as it was typed, even if a mailbox looks like URL credentials', () => {
  const flags = { 'delivery-throttles': 'type:ocr@eu=x' };
  expect(refusal({ flags }).message).toContain('"type:ocr@eu=x"');
});

describe('configRows', () => {
  test('the rows have every key with its value and source, and no secrets', () => {
    const secret = 's'.repeat(32);
    const rows = configRows(load({ env: { AGENTHUB_AUTH_TOKENS: secret, AGENTHUB_CLIENT_TOKEN: secret } }));
    const row = (key: string) => rows.find((each) => each.key === key);
    expect(row('retention.taskMs')).toEqual({ key: 'retention.taskMs', value: '7d', source: 'default' });
    expect(row('limits.taskBytes')?.value).toBe('4MiB');
    expect(row('tls.certFile')?.value).toBe('');
    expect(row('auth.tokens')).toMatchObject({ value: '(1 hidden)', source: 'env AGENTHUB_AUTH_TOKENS' });
    expect(JSON.stringify(rows)).not.toContain(secret);
  });

  test('the rows hide the credentials in URLs', () => {
    const env = {
      AGENTHUB_NATS_SERVERS: 'nats://joe:secret@one:4222,joe:secret@two,nats://secret@three',
      AGENTHUB_JWT_ISSUER: 'https://id.example.org',
      AGENTHUB_AUTH_POLICY_FILE: 'policy.yaml',
      AGENTHUB_JWT_JWKS: 'https://joe:secret@id.example.org/keys?of=a@b',
    };
    const rows = configRows(load({ env }));
    const value = (key: string) => rows.find((each) => each.key === key)?.value;
    expect(value('nats.servers')).toBe('nats://(hidden)@one:4222, (hidden)@two, nats://(hidden)@three');
    expect(value('jwt.jwks')).toBe('https://(hidden)@id.example.org/keys?of=a@b');
  });
});

describe('single sign-on', () => {
  const flags = {
    ssoClientId: 'console',
    jwtIssuer: 'https://id.example.org',
    jwtJwks: 'jwks.json',
    authPolicyFile: 'policy.yaml',
  };

  test('scopes are separated by commas or spaces, and an issuer on localhost needs no HTTPS', () => {
    const given = {
      ...flags,
      ssoScopes: 'groups api://hub/use,email',
      jwtIssuer: 'http://localhost:5556/dex',
    };
    expect(load({ flags: given }).config.sso.scopes).toEqual(['groups', 'api://hub/use', 'email']);
  });

  test.each([
    [{ jwtIssuer: undefined, jwtJwks: undefined }, 'jwt.issuer is missing; sso.clientId needs it'],
    [{ jwtIssuer: 'http://id.example.org' }, 'sso.clientId needs an HTTPS URL'],
    [{ jwtIssuer: 'acme' }, 'sso.clientId needs an HTTPS URL'],
    [{ ssoToken: 'id' }, 'jwt.audience must include console'],
    [{ ssoMcpScopes: 'a"b' }, 'use OAuth scopes'],
    [{ ssoParameters: 'audience=hub&state=fixed' }, 'without the parameters of the code flow itself'],
    [{ ssoParameters: 'audience' }, 'use a query string'],
    [{ ssoProviderOrigins: 'https://id.example.org/token' }, 'use origins'],
  ])('the settings %j are refused', (wrong, message) => {
    expect(refusal({ flags: { ...flags, ...wrong } }).message).toContain(message);
  });
});
