import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import type { ClosedPort } from '../../support/network/closed-port.ts';
import { closedPort } from '../../support/network/closed-port.ts';
import { until } from '../../support/inbox.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';
import type { CommandResult } from '../../support/brokers/terminal.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const TOKEN = 'cli-input-0123456789';
const dir = mkdtempSync(join(tmpdir(), 'agenthub-cli-input-'));

let serve: ServeProcess;
let hub: Hub;
/** An address at which no broker is reachable. */
let closed: ClosedPort;

beforeAll(async () => {
  serve = await ServeProcess.start(join(dir, 'live'), ['--auth-admin-tokens', TOKEN]);
  closed = await closedPort();
  hub = await connect({ address: serve.grpc, token: TOKEN, logger: false });
});

afterAll(async () => {
  closed[Symbol.dispose]();
  await hub.close({ graceMs: 0 });
  await serve.end('SIGKILL');
  rmSync(dir, { recursive: true, force: true });
});

/** A terminal whose environment names the broker and its token. */
function terminal(
  input: Buffer | Readable = Buffer.of(),
  env: Readonly<Record<string, string>> = {},
): TestTerminal {
  const { PATH = '' } = process.env;
  const all = { PATH, AGENTHUB_BROKER_ADDR: serve.grpc, AGENTHUB_CLIENT_TOKEN: TOKEN, ...env };
  return new TestTerminal(all, input instanceof Readable ? input : Readable.from([input]));
}

function cli(...args: readonly string[]): Promise<CommandResult> {
  return terminal().run(...args);
}

function file(name: string, content: string | Buffer): string {
  writeFileSync(join(dir, name), content);
  return join(dir, name);
}

function utf16(text: string): Buffer {
  return Buffer.from(`\uFEFF${text}`, 'utf16le');
}

async function payloadsIn(mailbox: string): Promise<Buffer[]> {
  const payloads: Buffer[] = [];
  for await (const { task } of hub.listTasks({ mailbox, includeTask: true }))
    payloads.push(Buffer.from(task!.payload));
  return payloads;
}

describe('a mistyped input', () => {
  const AS_JSON = ['--content-type', 'application/json'];

  test.each([
    ['an argument', () => ['{a: 1}']],
    ['a file', () => ['--file', file('comma.json', '{"a": 1,}')]],
    ['an upload', () => ['--file', file('cut.json', `["${'a'.repeat(7 * 2 ** 20)}"`)]],
  ])('is not published as JSON from %s', async (_, payload) => {
    const { code, stderr } = await cli('task', 'publish', 'type:not-json', ...payload(), ...AS_JSON);
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining('it is not JSON') });
    expect(await payloadsIn('type:not-json')).toEqual([]);
  });

  test('is not seen in valid JSON, from a path that begins with ~', async () => {
    const path = `~/${relative(homedir(), file('valid.json', '{"a": 1}'))}`;
    expect(await cli('task', 'publish', 'type:json', `--file=${path}`, ...AS_JSON)).toMatchObject({
      code: 0,
    });
    expect(await payloadsIn('type:json')).toEqual([Buffer.from('{"a": 1}')]);
  });

  test.each([
    [['throttle', 'set', "'type:gpt-*'", '5'], 'quotation marks'],
    [['throttle', 'set', 'type:gpt', '1,500/1m'], 'such as 1500'],
    [['backup', '$HOME/none/backup'], 'the full path'],
  ])('%j is refused', async (args, cure) => {
    expect(await cli(...args)).toMatchObject({ code: 2, stderr: expect.stringContaining(cure) });
  });

  test.each([
    ['taskTypes: type:ocr', 'as taskTypes: ocr'],
    ['agents: “planner-*”', 'quotation marks'],
    ['range: { prefix: a, first: 1, last: 10.000 }', 'such as 10000'],
  ])('%s in a placement file is refused, with its line', async (line, cure) => {
    const rules = file('rules.yaml', `rules:\n  - pool: default\n    ${line}\n`);
    const { code, stderr } = await cli('placement', 'set', rules);
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringMatching(`line 3: .*${cure}`) });
  });

  test('~ is refused if a folder of that name may hold the data', async () => {
    mkdirSync(join(dir, '~/hub'), { recursive: true });
    const args = [
      join(import.meta.dirname, '../../../src/cli/main.ts'),
      'config',
      'show',
      '--data-dir=~/hub',
    ];
    await expect(promisify(execFile)(process.execPath, args, { cwd: dir })).rejects.toThrow(
      `it means ${homedir()}/hub, but ./~/hub exists`,
    );
  });
});

describe('a capability without type:', () => {
  const HINT = 'type:summarize has workers; did you mean that?';
  beforeAll(() => hub.work('type:summarize', () => 'done'));

  test.each([
    'throttle set summarize 1/1h',
    'throttle set summarize=1/1h',
    'resume summarize',
    'placement check summarize',
    'task search summarize',
  ])('%s warns', async (line) => {
    expect(await cli(...line.split(' '))).toMatchObject({ code: 0, stderr: `warning: ${HINT}\n` });
  });

  test.each(['throttle set type:summarize 9', 'throttle set summ* 9', 'throttle set absent 9'])(
    '%s does not warn',
    async (line) => {
      expect(await cli(...line.split(' '))).toMatchObject({ code: 0, stderr: '' });
    },
  );
});

describe('text input', () => {
  const RECORDS = ['{"text":"one\u2028record"}', ' Zoë '];

  test.each([
    ['blank-lines', Buffer.from(`\n${RECORDS.join('\n \t\n\n')}\n\n`)],
    ['bom-and-crlf', Buffer.from(`\uFEFF${RECORDS.join('\r\n')}\r\n`)],
    ['cr', Buffer.from(RECORDS.join('\r'))],
  ])('publish --lines publishes exactly the records of a file with %s', async (mailbox, input) => {
    const result = await terminal(input).run('task', 'publish', mailbox, '--lines');
    expect(result).toEqual({ code: 0, stdout: 'accepted  2\n', stderr: '' });
    expect((await payloadsIn(mailbox)).map(String)).toEqual(RECORDS);
  });

  test('publish --lines stops at a Latin-1 line, and reports which lines were published', async () => {
    const input = Buffer.from('one\ntwo\nZoë\nfour\n', 'latin1');
    const { code, stderr } = await terminal(input).run('task', 'publish', 'latin', '--lines');
    expect(code).toBe(2);
    expect(stderr).toMatch(
      /line 3 is not valid UTF-8.*\n {2}\| lines published: 1 to 2\n {2}\| lines not published: 3 to the end\n$/,
    );
    expect((await payloadsIn('latin')).map(String)).toEqual(['one', 'two']);
  });

  test.each(['application/json', 'application/ld+json; charset=utf-8', 'application/x-ndjson'])(
    'publish --lines with %s takes a JSON value per line, and no line of indented JSON',
    async (type) => {
      const mailbox = type.replaceAll(/\W/g, '');
      const publish = (input: string): Promise<CommandResult> =>
        terminal(Buffer.from(input)).run('task', 'publish', mailbox, '--lines', '--content-type', type);
      const { code, stderr } = await publish(JSON.stringify([{ a: 1 }, 2], undefined, 2));
      expect(code).toBe(2);
      expect(stderr).toMatch(/line 1 is not a complete JSON value.*jq -c.*\n {2}\| lines published: none\n/);
      expect(await publish('{"a":1}\n\n2\n')).toMatchObject({ code: 0, stderr: '' });
      expect((await payloadsIn(mailbox)).map(String)).toEqual(['{"a":1}', '2']);
    },
  );

  test('publish --file refuses UTF-16 if the content type is text, and otherwise keeps the bytes', async () => {
    const publish = ['task', 'publish', 'files', '--file', file('wide.txt', utf16('Zoë'))];
    expect(await cli(...publish, '--content-type', 'text/plain')).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/wide\.txt was not published: .*save it as UTF-8/),
    });
    expect(await cli(...publish)).toMatchObject({ code: 0, stderr: '' });
    expect(await payloadsIn('files')).toEqual([utf16('Zoë')]);
  });

  test('publish warns about an argument whose bytes were not UTF-8', async () => {
    expect((await cli('task', 'publish', 'argument', 'Zo\uFFFD')).stderr).toMatch(/^warning: .*not UTF-8/);
  });

  test('a typed answer keeps U+2028, and is asked for again if it is not UTF-8', async () => {
    const keyboard = Object.assign(new PassThrough(), { isTTY: true });
    const interactive = terminal(keyboard);
    const worked = interactive.run('work', 'by-hand', '--limit', '1');
    const pending = hub.request({ to: 'by-hand', payload: 'Who?' });
    await until(() => interactive.stderr.text.endsWith('> '));
    keyboard.write(Buffer.from('Zoë\n', 'latin1'));
    await until(() => /the answer was not sent.*\n> $/.test(interactive.stderr.text));
    keyboard.write('Zoë\u2028Müller\r\n');
    expect((await pending).text()).toBe('Zoë\u2028Müller');
    expect((await worked).code).toBe(0);
  });

  test('an answer that was typed for a cancelled task does not reach the next task', async () => {
    const keyboard = Object.assign(new PassThrough(), { isTTY: true });
    const interactive = terminal(keyboard);
    const worked = interactive.run('work', 'refunds');
    await hub.publish({ to: 'refunds', id: 'small', payload: '5?' });
    await until(() => interactive.stderr.text.endsWith('5?\n> '));
    await cli('task', 'cancel', 'small', '--mailbox', 'refunds');
    const pending = hub.request({ to: 'refunds', payload: '9000?' });
    await until(() => interactive.stderr.text.includes('9000?\n> '));
    keyboard.write('yes\n');
    await until(() => interactive.stderr.text.includes('the answer was not sent'));
    keyboard.write('no\n');
    expect((await pending).text()).toBe('no');
    interactive.interrupt();
    await worked;
  });

  test('a token with a byte order mark works in --token-file and auth hash', async () => {
    const path = file('token', `\uFEFF${TOKEN}\r\n`);
    const result = await new TestTerminal().run(
      'task',
      'list',
      'none',
      '--broker',
      serve.grpc,
      '--token-file',
      path,
    );
    expect(result).toMatchObject({ code: 0, stderr: '' });
    const clean = await terminal(Buffer.from(TOKEN)).run('auth', 'hash');
    expect(await terminal(readFileSync(path)).run('auth', 'hash')).toEqual({ ...clean, code: 0 });
  });

  test('an empty token file is named as the cause of a refusal', async () => {
    const result = await cli('task', 'list', '--token-file', file('empty', '\n'));
    expect(result).toMatchObject({
      code: 6,
      stderr: expect.stringMatching(/^warning: the token file .* is empty\n/),
    });
  });

  test('a token file with a second line is refused without printing the token', async () => {
    const { code, stderr } = await cli('task', 'list', '--token-file', file('tokens', `${TOKEN}\nmine\n`));
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining('only the token') });
    expect(stderr).not.toContain(TOKEN);
  });
});

describe('spellings', () => {
  test('choices are accepted in any case', async () => {
    await cli('task', 'publish', 'urgent', 'x', '--priority', 'HIGH', '--durability', 'Synced');
    const { stdout } = await cli('task', 'list', 'urgent', '--state', 'QUEUED', 'Dead', '-o', 'JSON');
    expect(JSON.parse(stdout)).toMatchObject([{ priority: 'high' }]);
    expect((await cli('auth', 'check', '--as', 'token:a', 'PUBLISH', 'b')).code).toBe(0);
    const bench = await cli('bench', '--scenario', 'STEADY', '--duration', '0');
    expect(bench.stderr).toContain('--duration must be longer than 0');
  });

  test.each([
    ['a grpc:// URL', () => `grpc://${serve.grpc}`],
    ['a list whose first broker is down', () => `${closed.address}, ${serve.grpc}`],
    ['an address with a trailing CR', () => `${serve.grpc}\r`],
  ])(
    '%s works in --broker and in AGENTHUB_BROKER_ADDR, with and without a session',
    async (_name, address) => {
      for (const command of [
        ['task', 'list', 'none'],
        ['task', 'publish', 'addressed', 'x'],
      ]) {
        const byFlag = terminal(undefined, { AGENTHUB_BROKER_ADDR: closed.address });
        expect((await byFlag.run(...command, '--broker', address())).code).toBe(0);
        expect((await terminal(undefined, { AGENTHUB_BROKER_ADDR: address() }).run(...command)).code).toBe(0);
      }
    },
  );

  test('a list without a reachable broker ends with exit code 7', async () => {
    expect((await cli('task', 'list', '--broker', `${closed.address},${closed.address}`)).code).toBe(7);
  });

  test('cluster drain refuses a list, because it drains the broker that it calls', async () => {
    const result = await cli('cluster', 'drain', '--broker', `${closed.address},${serve.grpc}`);
    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining('needs a single broker') });
  });

  test('unknown variables stop no client command, and a misspelled one gets one warning', async () => {
    const env = { AGENTHUB_MY_MODEL: 'large', AGENTHUB_CLIENT_TOKN: 'x', AGENTHUB_GRPC_PORT: 'none' };
    const stderr = 'warning: unknown variable AGENTHUB_CLIENT_TOKN; did you mean AGENTHUB_CLIENT_TOKEN?\n';
    expect(await terminal(undefined, env).run('task', 'publish', 'env', 'x')).toMatchObject({
      code: 0,
      stderr,
    });
    expect(await terminal(undefined, env).run('task', 'list', 'env')).toMatchObject({ code: 0, stderr });
    expect((await terminal(undefined, env).run('auth', 'check', '--as', 'token:a', 'be', 'a')).code).toBe(0);
    const imported = await terminal(undefined, env).run('import', '--data-dir', join(dir, 'none'));
    expect(imported.stderr).toContain('has no broker data');
  });
});

describe('escape codes', () => {
  const ESCAPES = '\u001b]0;title\u0007\u009b2J';

  function controlsIn({ stdout, stderr }: Omit<CommandResult, 'code'>): string[] {
    return `${stdout}${stderr}`.match(/(?![\n\t])\p{Cc}/gu) ?? [];
  }

  test.each([
    ['a stack trace', ['task', 'publish', 'a', '--file', ESCAPES, '--debug']],
    ['an error in JSON', ['task', 'publish', 'a', '--file', ESCAPES, '-o', 'json']],
    ['a path', ['config', 'path', '--config', ESCAPES]],
    ['a JSON document', ['config', 'path', '--config', ESCAPES, '-o', 'json']],
  ])('escape codes in %s are not printed', async (_name, args) => {
    const result = await cli(...args);
    expect(result.stdout + result.stderr).toContain('title');
    expect(controlsIn(result)).toEqual([]);
  });

  test('JSON output keeps the value of a payload with escape codes', async () => {
    await hub.publish({ to: 'escaped', id: 'e1', payload: ESCAPES });
    expect(JSON.parse((await cli('task', 'get', 'e1', '-o', 'json')).stdout)).toMatchObject({
      payload: ESCAPES,
    });
  });

  test.each([true, false])(
    'work --exec removes escape codes from standard error only for a terminal (%s)',
    async (isTTY) => {
      const worker = terminal();
      Object.assign(worker.stderr, { isTTY });
      await hub.publish({ to: 'noisy', payload: ESCAPES });
      const { stderr } = await worker.run('work', 'noisy', '--exec', 'cat >&2', '--limit', '1');
      expect(stderr).toContain(isTTY ? ' ]0;title 2J' : ESCAPES);
    },
  );
});

describe('duplicates and failures', () => {
  test('publish reports a duplicate task, and exits with code 0', async () => {
    const publish = ['task', 'publish', 'twice', 'x', '--id', 't1'];
    expect((await cli(...publish)).stdout).not.toContain('duplicate');
    expect(await cli(...publish)).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^duplicate +yes/m),
    });
    expect(JSON.parse((await cli(...publish, '-o', 'json')).stdout)).toMatchObject({ duplicate: true });
  });

  test('publish reports unknown if the broker does not check for duplicates', async () => {
    const publish = ['task', 'publish', '*', 'x', '--id', 'b1'];
    expect((await cli(...publish)).stdout).toMatch(/^duplicate +unknown/m);
    expect(JSON.parse((await cli(...publish, '-o', 'json')).stdout)).toMatchObject({ duplicate: 'unknown' });
  });

  test('publish --wait reports a duplicate id, and gets the progress and the result of the first task', async () => {
    const gate = Promise.withResolvers<string>();
    await hub.work('shared', (_task, context) => {
      context.progress(60, 'most of it');
      return gate.promise;
    });
    await hub.publish({ to: 'shared', id: 's1', payload: 'x', requester: 'first', keepResult: true });
    const publishArgs = ['task', 'publish', 'shared', 'x', '--id', 's1', '--keep-result', '--wait'];
    const second = terminal();
    const pending = second.run(...publishArgs);
    await until(() => second.stderr.text.includes('60 % most of it'));
    gate.resolve('for both');
    expect(await pending).toEqual({
      code: 0,
      stdout: 'for both',
      stderr: expect.stringContaining('already in use'),
    });
    expect(JSON.parse((await cli(...publishArgs, '-o', 'json')).stdout)).toMatchObject({
      payload: 'for both',
      duplicate: true,
    });
  });

  test('dead show and task get show the stack trace and the executor of a dead letter', async () => {
    function parseInvoice(): never {
      throw new TypeError('no total');
    }
    await hub.work('type:invoice', parseInvoice, { agent: 'clerk-7' });
    await expect(hub.request({ to: 'type:invoice', id: 'd1', maxAttempts: 1 })).rejects.toThrow('no total');
    for (const show of [
      ['dead', 'show', 'type:invoice', 'd1'],
      ['task', 'get', 'd1'],
    ]) {
      const { stdout } = await cli(...show);
      expect(stdout).toMatch(/^executor +clerk-7$/m);
      expect(stdout).toMatch(/^stack +TypeError: no total\n +\| +at .*parseInvoice/m);
      expect(JSON.parse((await cli(...show, '-o', 'json')).stdout)).toMatchObject({
        executor: 'clerk-7',
        deadStack: expect.stringContaining('parseInvoice'),
      });
    }
  });

  test('the dead letter of a failed command has its standard error, and no stack trace of the CLI', async () => {
    const worked = cli('work', 'failing', '--exec', 'echo no input >&2; exit 65', '--limit', '1');
    await expect(hub.request({ to: 'failing', id: 'f1' })).rejects.toThrow('no input');
    await worked;
    const { stdout } = await cli('dead', 'show', 'failing', 'f1');
    expect(stdout).toMatch(/^error +the command exited with code 65: no input$/m);
    expect(stdout).not.toMatch(/^stack/m);
  });

  test('work --exec starts the next task only when all processes of a cancelled command have exited', async () => {
    const at = (name: string): string => join(dir, name);
    // The outer shell exits on SIGTERM at once. The inner one, which has none of its pipes, takes time to clean up.
    const inner = `trap 'sleep 0.5; touch ${at('cleaned')}; exit' TERM; touch ${at('started')}; while :; do sleep 0.05; done`;
    const exec = `if [ "$TASK_ID" = first ]; then sh ${file('inner.sh', inner)} >/dev/null 2>&1 & wait; else ls ${dir}; fi`;
    const worked = cli('work', 'serial', '--exec', exec, '--concurrency', '1', '--limit', '2');
    await hub.publish({ to: 'serial', id: 'first' });
    await until(() => existsSync(at('started')));
    const next = hub.request({ to: 'serial' });
    await hub.cancel({ mailbox: 'serial', id: 'first' });
    expect((await next).text()).toContain('cleaned');
    expect((await worked).code).toBe(0);
  });
});
