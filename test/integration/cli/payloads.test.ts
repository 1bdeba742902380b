import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { connect, upload } from '../../../src/client/index.ts';
import { BytesResult } from '../../../src/client/values/payload.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const broker = new TestBroker({ data: { log: 'file' }, limits: { taskBytes: '4KiB', payloadBytes: '8MiB' } });
let mailboxes = 0;
let to: string;

beforeAll(() => broker.start());
beforeEach(() => void (to = `mailbox-${++mailboxes}`));
afterAll(() => broker.remove());

function terminal(input: string | Buffer = ''): TestTerminal {
  const env = { PATH: process.env['PATH']!, AGENTHUB_BROKER_ADDR: `127.0.0.1:${broker.embedded.grpcPort}` };
  const bytes = Buffer.from(input);
  return new TestTerminal(env, Readable.from([bytes.subarray(0, 6_500_001), bytes.subarray(6_500_001)]));
}

const cli = (...args: string[]) => terminal().run(...args);
const work = (command: string) => cli('work', to, '--exec', command, '--limit', '1');
const publish = (input: string | Buffer, ...flags: string[]) =>
  terminal(input).run('task', 'publish', to, '-', ...flags);
const randomText = (size: number) => randomBytes(size).toString('base64').slice(0, size);

test.each([4_096, 4_097, 7_000_000])(
  '%d bytes pass from standard input through a command to standard output',
  async (size) => {
    const input = randomText(size);
    const [{ code, stdout }] = await Promise.all([publish(input, '--wait'), work('cat')]);
    expect([code, stdout.length, stdout === input]).toEqual([0, size, true]);
  },
);

test('task get describes an uploaded file, and prints it with --raw', async () => {
  const [path, input] = [join(broker.dir, 'input.txt'), randomText(7_000_000)];
  writeFileSync(path, input);
  expect(await cli('task', 'publish', to, '--file', path, '--id', to)).toMatchObject({ code: 0, stderr: '' });
  expect((await cli('task', 'get', to)).stdout).toContain('7000000 bytes, uploaded');
  expect(JSON.parse((await cli('task', 'get', to, '-o', 'json')).stdout)).toMatchObject({
    uploaded: true,
    payloadBytes: 7_000_000,
  });
  expect((await cli('task', 'get', to, '--raw', 'payload')).stdout === input).toBe(true);
  expect(await cli('task', 'get', to, '--raw', 'result')).toMatchObject({ code: 4, stdout: '' });
});

test('large text loses its byte order mark, and is refused in UTF-16 or if its end is damaged', async () => {
  const input = `${randomText(7_000_000)}€`;
  const bytes = Buffer.from(`\uFEFF${input}`);
  const flags = ['--content-type', 'text/plain', '--id', to];
  for (const refused of [bytes.subarray(0, -1), Buffer.from('a'.repeat(3_500_000), 'utf16le')]) {
    expect(await publish(refused, ...flags)).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/was not published: .*save it as UTF-8/),
    });
  }
  await publish(bytes, ...flags);
  expect((await cli('task', 'get', to, '--raw', 'payload')).stdout === input).toBe(true);
});

test('task get, task follow and task result print an uploaded result', async () => {
  const input = randomText(5_000);
  await publish(input, '--id', to, '--requester', 'ann', '--keep-result');
  await work('cat');
  const printed = { code: 0, stdout: input };
  expect(await cli('task', 'result', 'ann', to, '--raw', '--wait', '1m')).toMatchObject(printed);
  expect(await cli('task', 'get', to, '--mailbox', to, '--raw', 'result')).toMatchObject(printed);
  expect(await cli('task', 'follow', to, '--mailbox', to)).toMatchObject(printed);
});

test('task follow fails if the download of the result is interrupted', async () => {
  await publish(randomText(1_000_000), '--id', to, '--requester', 'cy', '--keep-result');
  await work('cat');
  const screen = terminal();
  Object.assign(screen.stdout, { write: () => screen.interrupt() });
  const { code, stderr } = await screen.run('task', 'follow', to, '--mailbox', to);
  expect([code > 0, stderr]).toEqual([true, expect.stringContaining('the output is incomplete')]);
});

test('task result prints each uploaded result as a whole line of JSON', async () => {
  const inputs = [randomBytes(600_001), randomBytes(300_002)];
  for (const input of inputs) await Promise.all([publish(input, '--requester', 'bob'), work('cat')]);
  const { stdout } = await cli('task', 'result', 'bob', '--limit', '2', '--wait', '1m', '-o', 'json');
  const payloads = stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line).payloadBase64);
  expect(payloads).toEqual(inputs.map((input) => input.toString('base64')));
});

test.each([
  ['binary data', Buffer.alloc(5_000, 0xff), '(5000 bytes of binary data)\n'],
  ['escape sequences', 'red\u001b[31m'.repeat(1_000), 'red'],
])('a terminal gets no %s from an uploaded result', async (_what, input, expected) => {
  const screen = terminal(input);
  Object.assign(screen.stdout, { isTTY: true });
  const [{ stdout }] = await Promise.all([screen.run('task', 'publish', to, '-', '--wait'), work('cat')]);
  expect(stdout).toContain(expected);
  expect(stdout).not.toContain('\u001b');
});

test.each([
  ['a result', 1, (json: Buffer) => new BytesResult(json, 'application/json')],
  ['an uploaded result', 50_000, (json: Buffer) => upload(json, { contentType: 'application/json' })],
])(
  'a terminal shows %s of JSON with characters, and a pipe gets its bytes',
  async (_kind, count, resultOf) => {
    const json = `"${'\\u00fc'.repeat(count)}\\u001b"`;
    await using hub = await connect({
      address: `127.0.0.1:${broker.embedded.grpcPort}`,
      env: {},
      logger: false,
    });
    await hub.work(to, () => resultOf(Buffer.from(json)));
    await Array.fromAsync(hub.stream({ to, id: to }));
    for (const command of [
      ['publish', to, 'x', '--wait'],
      ['follow', to, '--mailbox', to],
    ]) {
      const screen = terminal();
      Object.assign(screen.stdout, { isTTY: true });
      expect((await screen.run('task', ...command)).stdout).toBe(`"${'ü'.repeat(count)}\\u001b"\n`);
      expect((await cli('task', ...command)).stdout).toBe(json);
    }
  },
);

test('a command may ignore most of an uploaded payload', async () => {
  const [published] = await Promise.all([publish('x'.repeat(2_000_000), '--wait'), work('head -c 3')]);
  expect(published).toMatchObject({ code: 0, stdout: 'xxx' });
});

test('a command with unbounded output is stopped, and its task fails permanently', async () => {
  const [published, worked] = await Promise.all([publish('x', '--wait'), work('yes')]);
  expect(published).toMatchObject({ code: 3, stderr: expect.stringContaining('limits.payloadBytes') });
  expect(worked.code).toBe(0);
});

test('a damaged payload stops the command before the end of its input, and becomes a dead letter', async () => {
  await publish(`${'x'.repeat(600_000)}damage this`, '--id', to);
  for (const entry of readdirSync(broker.dir, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile() || !entry.parentPath.includes('uploads')) continue;
    const path = join(entry.parentPath, entry.name);
    const stored = readFileSync(path, 'latin1');
    if (stored.includes('damage this'))
      writeFileSync(path, stored.replace('damage this', 'DAMAGE THIS'), 'latin1');
  }
  const marker = join(broker.dir, 'finished');
  await work(`cat > /dev/null; touch ${marker}`);
  const dead = JSON.parse((await cli('dead', 'show', to, to, '-o', 'json')).stdout);
  expect(dead).toMatchObject({ attempts: 1, deadError: expect.stringContaining('damaged') });
  expect(existsSync(marker)).toBe(false);
});
