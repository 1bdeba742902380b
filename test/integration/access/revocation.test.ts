import { mkdtempSync, rmSync, statSync, symlinkSync, renameSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { keySet, Signer, trustingIssuer } from '../../support/access/signer.ts';
import type { Settings } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const [ANN, BOB] = ['the-token-of-ann-0123', 'the-token-of-bob-0123'];
const TOKENS = `${ANN} ann\n${BOB} bob\n`;
const TASKS = '/v1/mailboxes/type:hr/tasks';

const running = brokers();
let dir: string;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-revocation-'));
});
afterEach(() => rmSync(dir, { recursive: true }));

const put = (name: string, text: string): string => replacedFile(dir, name, text);

async function start(settings: Settings) {
  const { embedded } = await running.start({
    ...settings,
    session: { heartbeatMs: '100ms', graceMs: '500ms' },
  });
  const request = (token: string, path: string, init: RequestInit = {}) =>
    fetch(`http://127.0.0.1:${embedded.httpPort}${path}`, {
      ...init,
      headers: { authorization: `Bearer ${token}`, ...init.headers },
    });
  const status = async (token: string, path = '/v1/caller', init?: RequestInit): Promise<number> => {
    const response = await request(token, path, init);
    await response.arrayBuffer();
    return response.status;
  };
  const publish = (token: string) =>
    status(token, TASKS, { method: 'POST', body: 'x', headers: { 'idempotency-key': 'a' } });
  const hubOf = (token: string) =>
    connect({ address: `127.0.0.1:${embedded.grpcPort}`, token, env: {}, logger: false });
  return { request, status, publish, hubOf, embedded };
}

describe('a static token', () => {
  const write = (text: string | Buffer) => (path: string) => writeFileSync(path, text);

  test.each<[string, (path: string) => void, number]>([
    ['its line is commented out', write(`# ${TOKENS}`), 200],
    ['its line gets a foreign comment', write(`// ${TOKENS}`), 200],
    ['another line is malformed', write(`${BOB} bob\nshort name\n`), 200],
    ['the file is emptied', write(''), 401],
    ['the file is deleted', (path) => rmSync(path), 401],
    ['the file is not UTF-8', write(Buffer.from(`# ann is fr\xe9e\n`, 'latin1')), 401],
    [
      'a link is swapped',
      (path) => {
        writeFileSync(`${path}.2`, `${BOB} bob\n`);
        symlinkSync(`${path}.2`, `${path}.link`);
        renameSync(`${path}.link`, path);
      },
      200,
    ],
    [
      'size and time stay the same',
      (path) => {
        const { atime, mtime } = statSync(path);
        writeFileSync(path, TOKENS.replace('ann-0123', 'ann-4567'));
        utimesSync(path, atime, mtime);
      },
      200,
    ],
  ])('is refused when %s', async (_, change, others) => {
    await Promise.all(
      ['tokensFile', 'adminTokensFile'].map(async (key) => {
        const path = put(key, TOKENS);
        const { status } = await start({ auth: { [key]: path } });
        expect(await status(ANN)).toBe(200);
        change(path);
        await until(async () => (await status(ANN)) === 401);
        expect(await status(BOB)).toBe(others);
      }),
    );
  });
});

test.each([
  ['missing', (path: string) => rmSync(path)],
  ['empty', (path: string) => writeFileSync(path, '')],
  ['half written', (path: string) => writeFileSync(path, `${ANN} ann\n`)],
])('a worker loses its session while the file is %s, and continues when it is back', async (_, change) => {
  const tokensFile = put('tokens', TOKENS);
  const { status, hubOf, embedded } = await start({ auth: { tokensFile } });
  await using worker = await hubOf(BOB);
  await worker.work('type:echo', () => 'done');
  change(tokensFile);
  await until(async () => (await status(BOB)) === 401);
  await until(() => embedded.broker.sessions.size === 0);
  put('tokens', TOKENS);
  await until(async () => (await status(BOB)) === 200);
  await using requester = await hubOf(ANN);
  expect((await requester.request({ to: 'type:echo' })).text()).toBe('done');
});

test("a line that is cut off does not move a tenant's token to the default namespace", async () => {
  const tokensFile = put('tokens', `${ANN} ann\n${BOB} bob namespace=acme\n`);
  const { status } = await start({ auth: { tokensFile } });
  writeFileSync(tokensFile, `${ANN} ann\n${BOB} bob name`);
  await until(async () => (await status(BOB)) === 401);
  expect(await status(ANN)).toBe(200);
});

test('the task tokens of a revoked token, and their streams, end with it', async () => {
  const { request, status, publish } = await start({ auth: { tokensFile: put('tokens', TOKENS) } });
  await publish(ANN);
  const taskTokenOf = async (creator: string): Promise<string> => {
    const response = await request(creator, `${TASKS}/a/tokens`, { method: 'POST' });
    return ((await response.json()) as { token: string }).token;
  };
  const [ofAnn, ofBob] = [await taskTokenOf(ANN), await taskTokenOf(BOB)];
  const stream = await request(ofAnn, `${TASKS}/a/events`, { headers: { accept: 'text/event-stream' } });
  expect(stream.status).toBe(200);
  put('tokens', TOKENS.replace('ann-0123', 'ann-4567'));
  await until(async () => (await status(ofAnn, `${TASKS}/a`)) === 401);
  expect(await status(ofBob, `${TASKS}/a`)).toBe(200);
  expect(await stream.text()).toContain('were revoked');
});

test.each<[string, (path: string, kept: Signer) => void, number]>([
  ['is removed', (path, kept) => writeFileSync(path, keySet(kept)), 200],
  ['is gone with its file', (path) => rmSync(path), 401],
  ['is removed from a malformed file', (path, kept) => writeFileSync(path, `${keySet(kept)},`), 401],
])('the JWTs and sessions of a key that %s end', async (_, change, others) => {
  const [stolen, kept] = [await Signer.make('stolen'), await Signer.make('kept')];
  const jwks = put('keys', keySet(stolen, kept));
  const { status, hubOf, embedded } = await start({ jwt: trustingIssuer(jwks) });
  const token = await stolen.sign('a', { expires: 3600 });
  await using _hub = await hubOf(token);
  expect([await status(token), embedded.broker.sessions.size]).toEqual([200, 1]);
  change(jwks, kept);
  await until(async () => (await status(token)) === 401);
  await until(() => embedded.broker.sessions.size === 0);
  expect(await status(await kept.sign('a'))).toBe(others);
});

describe.each([
  ['policyFile', 'rules', (name: string) => `  - { who: ['token:${name}'], publish: ['*'] }\n`],
  ['namespacesFile', 'namespaces', (name: string) => `  - { name: ${name}, who: ['token:${name}'] }\n`],
])('an entry of auth.%s', (key, list, entry) => {
  test.each([
    ['another entry is invalid', `${list}:\n${entry('bob')}  - { whom: [] }\n`, 202],
    ['the file has a syntax error', `${list}:\n${entry('bob')}  - 'open\n`, 202],
    ['the file is emptied', '', 403],
    ['the file is deleted', undefined, 403],
  ])('stops applying when it is removed and %s', async (_, text, others) => {
    const path = put(key, `${list}:\n${entry('ann')}${entry('bob')}`);
    const { publish } = await start({ auth: { tokensFile: put('tokens', TOKENS), [key]: path } });
    expect(await publish(ANN)).toBe(202);
    if (text === undefined) rmSync(path);
    else writeFileSync(path, text);
    await until(async () => (await publish(ANN)) === 403);
    expect(await publish(BOB)).toBe(others);
  });
});
