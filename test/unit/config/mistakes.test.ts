/** Values that look right, but would name, match or count something else. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { afterAll, describe, expect, test } from '@jest/globals';
import { readNamespaces, readPolicy } from '../../../src/auth/policy-file.ts';
import { configKeys } from '../../../src/config/keys.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { Metrics } from '../../../src/obs/metrics.ts';
import { openThrottles } from '../../../src/server/throttles.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';

const folder = mkdtempSync(join(tmpdir(), 'agenthub-mistakes-'));
afterAll(() => rmSync(folder, { recursive: true }));

function file(content: string): string {
  writeFileSync(join(folder, 'file'), content);
  return join(folder, 'file');
}

const fromFlags = (flags: Record<string, string>) => loadConfig({ env: {}, flags }).config;
const fromFile = (content: string) => fromFlags({ config: file(content) });

describe('a path', () => {
  const keys = configKeys().filter(({ key }) => /(File|\.dir|\.jwks)$/.test(key));

  test.each(keys)('$key reads ~ as the home folder', ({ kind }) => {
    expect(kind.parse('~/hub')).toBe(`${homedir()}/hub`);
    for (const same of ['./~/hub', '/var/~hub', 'a$b']) expect(kind.parse(same)).toBe(same);
  });

  test('of the configuration file does too', () => {
    const config = `~/${relative(homedir(), file('data:\n  dir: ~/hub'))}`;
    expect(fromFlags({ config }).data.dir).toBe(`${homedir()}/hub`);
  });

  test.each([
    ['~alice/hub', 'write the full path'],
    ['$HOME/hub', 'write the full path'],
    ['${HOME}/hub', 'write the full path'],
    ['%APPDATA%\\hub', 'write the full path'],
    ['"/var/hub"', 'quotation mark'],
  ])('%s is refused', (dir, cure) => {
    expect(() => fromFlags({ 'data-dir': dir })).toThrow(cure);
  });
});

describe('a number with a thousands separator', () => {
  test.each([
    ['shards: 1.000', '1000'],
    ['http:\n  apiMaxConnections: 100.000', '100000'],
    ['http:\n  apiMaxConnections: 100,000', '100000'],
    ['http:\n  idleTimeoutMs: 300.000', '300000'],
    ['http:\n  idleTimeoutMs: 300.000 ms', '300000'],
    ['limits:\n  payloadBytes: 1.024 MiB', '1024'],
    ['delivery:\n  throttles: type:a=5,type:b=1,500/1m', '1500'],
    ['delivery:\n  throttles: [type:b=1.500/1m]', '1500'],
  ])('is refused in %j', (content, digits) => {
    expect(() => fromFile(content)).toThrow(`write a whole number without one, such as ${digits}`);
  });

  test.each(['grpc:\n  port: 8.000', 'shards: 4\nhttp: { apiMaxConnections: 100,000 }'])(
    'is refused in %j',
    (content) => {
      expect(() => fromFile(content)).toThrow(/"8.000".* not accepted|line 2: a comma in { } ends the value/);
    },
  );

  test.each(['100.000', '100,000', '100 000'])(
    '%s is refused in the namespaces file, with its line',
    (limit) => {
      const text = `namespaces:\n  - name: acme\n    limits:\n      queued: ${limit}`;
      expect(() => readNamespaces(text, 'ns.yaml')).toThrow(/^ns.yaml, line 4: .*such as 100000$/);
    },
  );

  test('is not seen in fractions, texts and lists', () => {
    const content = `
      service: { version: 1.100, name: }
      tracing: { ratio: 1.000 }
      http: { idleTimeoutMs: 1.500s, apiMaxConnections: 1e3 }
      limits: { payloadBytes: 0.125GiB }
      delivery: { throttles: 'a=1,500=2' }`;
    expect(fromFile(content)).toMatchObject({
      service: { version: '1.100' },
      tracing: { ratio: 1 },
      http: { idleTimeoutMs: 1500, apiMaxConnections: 1000 },
      limits: { payloadBytes: 2 ** 27 },
      delivery: { throttles: [{ max: 1 }, { mailboxes: '500', max: 2 }] },
    });
  });
});

describe('a throttle', () => {
  function throttlesIn(content: string) {
    const clock = new VirtualClock();
    const parts = { clock, logger: silent, metrics: new Metrics({ clock, taskTypes: 1 }) };
    const opened = openThrottles({ throttles: [], throttlesFile: file(content) }, parts);
    opened.close();
    return opened.current();
  }

  test.each([
    ["'type:gpt-*'=0", 'quotation marks'],
    ['"type:gpt-*=0"', 'quotation marks'],
    ['“type:gpt-*”=0', 'quotation marks'],
    ['type:"gpt-*"=0', 'quotation marks'],
    ['\u200btype:gpt-*=0', 'invisible'],
    ['type:a=1,type:b=2', 'would be one name'],
    ['type:a==1', 'would be one name'],
    ['dead:type:a=1', 'never held'],
    ['type:ocr~0=1', 'write type:ocr'],
    ['type:=1', 'write type:*'],
    ['type:a=1,500/1m', 'such as 1500'],
  ])('%s is refused in a file, with its line', (line, cure) => {
    expect(() => throttlesIn(`type:plain=1\n${line}\n`)).toThrow(/line 2: /);
    expect(() => throttlesIn(line)).toThrow(cure);
  });

  test.each([
    ["o'brien", "o'brien"],
    ['type:c#', 'type:c#'],
    ['type:a=b', 'type:a=b'],
    ['?quoted"', '"quoted"'],
    ['a?b', 'a,b'],
  ])('for %s limits %s', (glob, mailbox) => {
    expect(throttlesIn(`${glob}=1`).applyTo(mailbox)).toBe(true);
  });
});

test.each([
  ['delivery-throttles', "'type:a'=1"],
  ['metrics-mailboxes', '"type:*"'],
  ['a2a-serial-mailboxes', 'planner,“type:chat”'],
])('--%s %s is refused', (flag, value) => {
  expect(() => fromFlags({ [flag]: value })).toThrow('quotation marks');
});

describe('a policy', () => {
  const policyWith = (line: string) => readPolicy(`rules:\n  - who: ['*']\n  - ${line}\n`, 'policy.yaml');

  test.each([
    ['{ who: [“token:web”], publish: [“type:report”] }', 'quotation marks'],
    ["{ who: ['token:web'], work: [‘*’] }", 'quotation marks'],
    ['{ who: [token:"web"] }', 'quotation marks'],
    ['{ who: [web] }', '"web" is not accepted; it matches nobody'],
    ['{ who: [web-*] }', 'matches nobody'],
    ['{ who: [Token:web] }', 'matches nobody'],
    ["{ who: ['token: web'] }", 'matches nobody'],
    ["{ who: ['token:a, token:b'] }", 'an item of its own'],
    ['{ who: [token:web], work: [type:a type:b] }', 'an item of its own'],
    ['{ who: [token:web], work: [\u00a0type:a] }', 'invisible'],
  ])('with %s is refused, with its line', (line, cure) => {
    expect(() => policyWith(line)).toThrow(/^policy.yaml, line 3: /);
    expect(() => policyWith(line)).toThrow(cure);
  });

  test('names the line of the rule for a value from an anchor', () => {
    const text = 'x-web: &web { who: [web] }\nrules:\n  - <<: *web';
    expect(() => readPolicy(text, 'policy.yaml')).toThrow('line 3: "web"');
  });

  test('can name each principal and each mailbox', () => {
    const who = "[loopback, anon*, '*:web', 'group:Sales Team', jwt:o’brien, 'cert:CN=a, O=b', t?ken:a]";
    const policy = policyWith(`{ name: «Compta», who: ${who}, work: ['“quoted”', ?padded] }`);
    const [, rule] = policy.rulesFor({ name: 'loopback', groups: [] });
    for (const mailbox of ['“quoted”', ' padded']) expect(rule?.grants.work.matches(mailbox)).toBe(true);
  });
});

test('a member of a namespace that matches nobody is refused', () => {
  const text = 'namespaces:\n  - name: acme\n    who: [acme*]';
  expect(() => readNamespaces(text, 'ns.yaml')).toThrow('line 3: "acme*" is not accepted; it matches nobody');
});

test('curly quotes in the configuration file are refused, and the error does not show the value', () => {
  expect(() => fromFile('nats:\n  user: a\n  password: “secret”')).toThrow(
    /line 3: the quotation marks[^“]*$/,
  );
});

test.each([
  ['```yaml\nshards: 4\n```', 'Line 1 is a Markdown fence'],
  ['data:\n  dir:\u00a0/hub\n  log: file', 'Line 2 has a no-break space'],
])('the error for the pasted text %j names its cause', (content, cause) => {
  expect(() => fromFile(content)).toThrow(cause);
});
