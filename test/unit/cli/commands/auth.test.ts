import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { principalOfToken, readTokens } from '../../../../src/auth/tokens.ts';
import { TestTerminal } from '../../../support/brokers/terminal.ts';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-auth-'));
const policy = join(dir, 'policy.yaml');
writeFileSync(
  policy,
  `rules:
    - { name: planners, who: ['token:planner', 'group:planners'], be: [planner], publish: ['type:ocr'], types: [ocr] }
    - { who: ['token:ops'], admin: ['list*'] }`,
);

afterAll(() => rmSync(dir, { recursive: true, force: true }));

function agenthub(...args: readonly string[]) {
  return new TestTerminal().run('auth', ...args);
}

test('auth token creates a random token, and a matching line for the tokens file', async () => {
  const { code, stdout } = await agenthub('token', 'planner', 'planners', 'all', '-o', 'json');
  const { token, line } = JSON.parse(stdout) as { token: string; line: string };
  expect(code).toBe(0);
  expect(line).not.toContain(token);
  const tokens = readTokens(line, 'agent', 'the file');
  expect(principalOfToken(tokens, token)).toMatchObject({
    name: 'token:planner',
    groups: ['planners', 'all'],
  });
  const { stdout: other } = await agenthub('token', 'planner', '-o', 'json');
  expect((JSON.parse(other) as { token: string }).token).not.toBe(token);
});

test('auth token creates the token in the namespace of --namespace, and refuses an invalid name', async () => {
  const { stdout } = await agenthub('token', 'planner', '--namespace', 'acme', '-o', 'json');
  const { token, line } = JSON.parse(stdout) as { token: string; line: string };
  expect(principalOfToken(readTokens(line, 'agent', 'the file'), token)).toMatchObject({ namespace: 'acme' });
  const { code, stderr } = await agenthub('token', 'planner', '--namespace', 'two words');
  expect([code, stderr]).toEqual([2, expect.stringContaining('--namespace')]);
});

test.each(['#admins', '//team', 'team#', ';team'])(
  'auth token refuses the group %s, which would be read as a comment',
  async (group) => {
    const { code, stderr } = await agenthub('token', 'planner', group);
    expect([code, stderr]).toEqual([2, expect.stringContaining('look like a comment')]);
  },
);

test.each([
  ['planners,', 'one group per word'],
  ['namespace=acme', 'use --namespace'],
  ['ns:acme', 'use --namespace'],
  ['group:clerks', 'has a label'],
])('auth token refuses the group %s', async (group, advice) => {
  const { code, stderr } = await agenthub('token', 'planner', group);
  expect([code, stderr]).toEqual([2, expect.stringContaining(advice)]);
});

test('a repeated --jwt-required-claims keeps both restrictions', async () => {
  const flags = ['--jwt-required-claims', 'hd=example.org', '--jwt-required-claims', 'role=agent'];
  const jwt = ['--jwt-issuer', 'https://issuer.example', '--jwt-jwks', 'keys.json'];
  const { stdout } = await new TestTerminal().run('config', 'show', ...jwt, ...flags);
  expect(stdout).toContain('{"hd":["example.org"],"role":["agent"]}');
});

test('auth hash prints the hash that the tokens file accepts, and never echoes an invalid token', async () => {
  const terminal = new TestTerminal({}, 'token-of-the-planner\n');
  const { stdout } = await terminal.run('auth', 'hash', '-o', 'json');
  const { hash } = JSON.parse(stdout) as { hash: string };
  expect(principalOfToken(readTokens(`${hash} p`, 'agent', 'f'), 'token-of-the-planner')?.name).toBe(
    'token:p',
  );
  const refused = await new TestTerminal({}, 'short').run('auth', 'hash');
  expect(refused.code).toBe(2);
  expect(refused.stderr).not.toContain('short');
});

test.each<[string[], number, string]>([
  [['--as', 'token:planner', 'publish', 'type:ocr', '--type', 'ocr'], 0, 'rule 1 (planners)'],
  [
    ['--as', 'token:planner', 'publish', 'type:ocr', '--type', 'x'],
    3,
    'grants "publish" for it; rule 1 names token:planner',
  ],
  [['--as', 'jwt:a', '--group', 'planners', 'be', 'planner'], 0, 'rule 1 (planners)'],
  [['--as', 'jwt:a', 'be', 'planner'], 3, 'no rule of'],
  [['--as', 'token:planner', 'work', 'ann'], 3, 'grants "be"'],
  [['--as', 'token:planner', 'work', 'type:x'], 3, 'grants "work"'],
  [['--as', 'token:planner', 'read', 'dead:planner'], 0, 'rule 1'],
  [['--as', 'token:ops', 'admin', 'listAgents'], 0, 'rule 2'],
  [['--as', 'token:ops', 'admin', 'drain'], 3, 'rule 2 names token:ops'],
])('auth check names the deciding rule for %j', async (args, code, why) => {
  const output = await agenthub('check', '--policy', policy, ...args);
  expect(output.stdout).toContain(why);
  expect(output.code).toBe(code);
});

test.each<[string[], string]>([
  [['--as', 'planner', 'be', 'planner'], '--as must begin with one of'],
  [['--as', 'token:a', 'fly', 'planner'], 'Allowed choices'],
  [['--as', 'token:a', 'be', ''], 'object'],
  [['--as', 'token:a', 'be', 'planner', '--policy', join(dir, 'none')], "can't be read"],
])('auth check refuses the invalid arguments %j', async (args, message) => {
  const { code, stderr } = await agenthub('check', '--policy', policy, ...args);
  expect(code).toBe(2);
  expect(stderr).toContain(message);
});
