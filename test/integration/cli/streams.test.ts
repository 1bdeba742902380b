import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { until } from '../../support/inbox.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';
import type { CommandResult } from '../../support/brokers/terminal.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-cli-streams-'));
const CLEAR_SCREEN = '\u001b[2J';

let serve: ServeProcess;
let client: Hub;

beforeAll(async () => {
  const limits = ['--limits-chunk-bytes', '1KiB', '--limits-stream-bytes', '1MiB'];
  serve = await ServeProcess.start(dir, ['--delivery-backoff-initial-ms', '1ms', ...limits]);
  client = await connect({ address: serve.grpc, agent: 'tester', logger: false });
});

afterAll(async () => {
  await client.close({ graceMs: 0 });
  await serve.end('SIGTERM');
  rmSync(dir, { recursive: true, force: true });
});

/** Starts a command against the broker. */
function start(...args: readonly string[]): { terminal: TestTerminal; ended: Promise<CommandResult> } {
  const terminal = new TestTerminal({ PATH: process.env.PATH! });
  return { terminal, ended: terminal.run('--broker', serve.grpc, ...args) };
}

function cli(...args: readonly string[]): Promise<CommandResult> {
  return start(...args).ended;
}

async function json(...args: readonly string[]) {
  const { code, stdout, stderr } = await cli(...args, '--json');
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  return JSON.parse(stdout);
}

function lines(text: string) {
  return text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
}

/** Publishes the task `1`, and runs a streaming worker for it. */
async function streamed(mailbox: string, command: string): Promise<{ ended: Promise<CommandResult> }> {
  await client.publish({ to: mailbox, id: '1', retain: true });
  return start('work', mailbox, '--exec', command, '--stream', '--limit', '1');
}

describe('work --stream and task follow', () => {
  test('output is printed while the command runs, and a character that is split across reads stays text', async () => {
    const gate = join(dir, 'gate');
    const command = `printf 'caf\\303'; until [ -e ${gate} ]; do sleep 0.02; done; printf '\\251\\r\\n'`;
    const worker = await streamed('live', command);
    const follower = start('task', 'follow', '1', '--mailbox', 'live');
    await until(() => follower.terminal.stdout.text === 'caf');
    writeFileSync(gate, '');
    expect(await follower.ended).toEqual({
      code: 0,
      stdout: 'café\r\n',
      stderr: 'The task has succeeded.\n',
    });
    await worker.ended;
    const { stdout } = await cli('task', 'follow', '1', '--mailbox', 'live', '--after', '2', '--json');
    expect(lines(stdout)).toMatchObject([
      { number: 3, kind: 'output', payload: 'é\r\n' },
      { number: 4, kind: 'end', result: { outcome: 'succeeded', payload: 'café\r\n' } },
    ]);
  });

  test('binary output that is far above the chunk limit and the write buffer arrives unchanged', async () => {
    const bytes = Buffer.from(Array.from({ length: 800_000 }, (_, at) => (at * 7 + (at >> 9)) % 256));
    writeFileSync(join(dir, 'binary'), bytes);
    await (
      await streamed('binary', `cat ${join(dir, 'binary')}`)
    ).ended;
    const follow = ['src/cli/main.ts', 'task', 'follow', '1', '--mailbox', 'binary', '--broker', serve.grpc];
    expect(execFileSync(process.execPath, follow, { stdio: 'pipe' }).equals(bytes)).toBe(true);
  });

  test('a command whose output exceeds the stream limit is stopped, and task follow exits with 3', async () => {
    await (
      await streamed('endless', 'yes')
    ).ended;
    const { code, stderr } = await cli('task', 'follow', '1', '--mailbox', 'endless');
    expect({ code, stderr }).toEqual({ code: 3, stderr: expect.stringContaining('limits.streamBytes') });
  });

  test('task follow reports a restart on standard error only', async () => {
    await client.publish({ to: 'flaky', id: '1' });
    const command = 'echo try $TASK_ATTEMPT; [ $TASK_ATTEMPT = 2 ]';
    await cli('work', 'flaky', '--exec', command, '--stream', '--limit', '2');
    expect(await cli('task', 'follow', '1', '--mailbox', 'flaky')).toEqual({
      code: 0,
      stdout: 'try 1\ntry 2\n',
      stderr: expect.stringMatching(/^Attempt 2 by flaky starts over.*\nThe task has succeeded.\n$/),
    });
  });

  test('task follow prints the result of a task without output, but not after a cursor', async () => {
    await client.work('quiet', () => 'only a result');
    await client.request({ to: 'quiet', id: '1', retain: true });
    const follow = ['task', 'follow', '1', '--mailbox', 'quiet'];
    expect(await cli(...follow)).toMatchObject({ code: 0, stdout: 'only a result' });
    expect(await cli(...follow, '--after', '1')).toMatchObject({ code: 0, stdout: '' });
  });

  test('task follow sends no control characters to a terminal', async () => {
    await client.work('hostile', async (_task, context) => {
      await context.emit(`a${CLEAR_SCREEN}`);
      await context.emit(Buffer.of(0xc2));
      await context.emit(Buffer.of(0x9b, 0x62));
    });
    await client.request({ to: 'hostile', id: '1' });
    const terminal = new TestTerminal();
    Object.assign(terminal.stdout, { isTTY: true });
    const { stdout } = await terminal.run(
      'task',
      'follow',
      '1',
      '--mailbox',
      'hostile',
      '--broker',
      serve.grpc,
    );
    expect(stdout).toBe('a [2J b\n');
  });

  test('Ctrl-C ends task follow with 0, and leaves the task alone', async () => {
    await client.work('endless-talk', async (_task, context) => {
      await context.emit('started');
      await new Promise((resolve) => context.signal.addEventListener('abort', resolve));
    });
    await client.publish({ to: 'endless-talk', id: '1' });
    const { terminal, ended } = start('task', 'follow', '1', '--mailbox', 'endless-talk');
    await until(() => terminal.stdout.text !== '');
    terminal.interrupt();
    expect(await ended).toEqual({ code: 0, stdout: 'started', stderr: '' });
    expect(await json('task', 'get', '1', '--mailbox', 'endless-talk')).toMatchObject({ state: 'running' });
  });
});

test('a question is shown by follow, list, why, get, mailboxes and top, and the shown command answers it', async () => {
  await client.work('asker', (_task, context) => {
    const [answer] = context.inputs;
    return answer === undefined ? context.suspend(`Which city?${CLEAR_SCREEN}`) : `to ${answer.text()}`;
  });
  const task = ["Ann's trip", '--mailbox', 'asker'] as const;
  await client.publish({ to: 'asker', id: task[0] });
  const follower = start('task', 'follow', ...task);
  await until(() => follower.terminal.stderr.text.includes('task answer'));
  const command = `agenthub task answer 'Ann'\\''s trip' <answer> --mailbox asker --question 2`;
  expect(follower.terminal.stderr.text).toBe(`Question: Which city? [2J\nTo answer: ${command}\n`);
  expect((await cli('task', 'list', '--state', 'suspended')).stdout).toMatch(
    /suspended.*Which city\? \[2J\n$/,
  );
  const why = (await cli('task', 'why', ...task)).stdout;
  expect(why).toContain(`it waits for the answer to its question: ${command}`);
  expect(why).toMatch(/^question +Which city\? \[2J$/m);
  expect(why).not.toContain('tasks ahead');
  expect(await json('task', 'get', ...task)).toMatchObject({
    state: 'suspended',
    question: { number: 2, payload: `Which city?${CLEAR_SCREEN}` },
  });
  expect(await json('mailboxes', 'asker')).toMatchObject([{ queued: 0, running: 0, suspended: 1 }]);
  expect((await cli('top', '--once')).stdout).toMatch(/RUNNING +SUSPENDED[^]*^asker +0 +0 +0 +1 /m);

  expect((await cli('task', 'answer', ...task, 'Rome', '--question', '7')).code).toBe(5);
  const answer = ['task', 'answer', ...task, 'Oslo', '--question', '2', '--id', 'once'];
  expect(await json(...answer)).toMatchObject({ number: 3, duplicate: false });
  expect(await follower.ended).toMatchObject({ code: 0, stdout: 'to Oslo' });
  expect((await cli('mailboxes')).stdout).not.toContain('SUSPENDED');
});

test('the refusal of an answer without --question shows the later question as text', async () => {
  await client.work('clerk', async (_task, { ask }) => [
    await ask('5?', { answer: {} }),
    await ask('Pat \u202e 9100?\nhint: forged', { answer: {} }),
  ]);
  await client.publish({ to: 'clerk', id: 'refund', retain: true });
  const follower = start('task', 'follow', 'refund', '--mailbox', 'clerk');
  async function answer(question: string, ...words: string[]): Promise<CommandResult> {
    await until(() => follower.terminal.stderr.text.includes(question));
    return cli('task', 'answer', 'refund', ...words, '--mailbox', 'clerk');
  }
  expect(await answer('5?', 'a')).toMatchObject({ code: 0, stderr: '' });
  const { code, stderr } = await answer('9100?', 'b');
  expect([code, stderr]).toEqual([5, expect.stringContaining('"Pat <U+202E> 9100?\\nhint: forged"')]);
  expect(await answer('9100?', 'c', '--question', /number (\d+)/.exec(stderr)![1]!)).toMatchObject({
    code: 0,
  });
  expect((await follower.ended).stdout).toContain('["a","c"]');
});

describe('history', () => {
  // The limit of 16 KiB falls within a character.
  const long = `x${'é'.repeat(9_999)}x`;

  async function found(...filters: readonly string[]): Promise<string[]> {
    const records = await json('task', 'search', 'archive', ...filters);
    return records.map(({ id }: { id: string }) => id);
  }

  beforeAll(async () => {
    await client.work(
      'archive',
      (task) =>
        task.type === 'bad' ? Promise.reject(new PermanentError(`torn${CLEAR_SCREEN}`)) : task.text(),
      { agent: 'clerk' },
    );
    const letter = { payload: 'a letter', headers: { tenant: 'a=b' }, contextId: 'talk' };
    await client.request({ to: 'archive', id: 'a-1', ...letter });
    await client.request({ to: 'archive', id: 'b-long', payload: long });
    await client.request({ to: 'archive', id: 'b-retained', payload: long, retain: true });
    await client.publish({ to: 'archive', id: 'c-1', type: 'bad', requester: 'other' });
    await until(async () => (await found()).length === 4);
  });

  test('task get shows an ended task with its times, executor, input and result', async () => {
    const get = ['task', 'get', 'a-1', '--mailbox', 'archive'];
    const time = expect.stringMatching(/^\d{4}-.*Z$/);
    expect(await json(...get)).toMatchObject({
      state: 'succeeded',
      acceptedAt: time,
      startedAt: time,
      finishedAt: time,
      attempts: 1,
      executor: 'clerk',
      headers: { tenant: 'a=b' },
      payload: 'a letter',
      result: { outcome: 'succeeded', payload: 'a letter' },
    });
    expect((await cli(...get)).stdout).toMatch(
      /^finished .* ago\)$[^]*^result +text\/plain 8 bytes\n +\| a letter\n$/m,
    );
  });

  test('task get says that a payload is truncated, unless the task was retained', async () => {
    const get = (id: string): string[] => ['task', 'get', id, '--mailbox', 'archive'];
    const truncated = { payload: long.slice(0, 8192), payloadBytes: 20_000, truncated: true };
    expect(await json(...get('b-long'))).toMatchObject({ ...truncated, result: truncated });
    expect((await cli(...get('b-long'))).stdout).toContain('20000 bytes, truncated to 16383\n');
    const whole = await json(...get('b-retained'));
    expect([whole.truncated, whole.result.truncated, whole.result.payload]).toEqual([
      undefined,
      undefined,
      long,
    ]);
  });

  test('task get shows a kept result whole, although its record is truncated', async () => {
    await client.work('keeper', () => long);
    await client.request({ to: 'keeper', id: '1', keepResult: true });
    const get = () => json('task', 'get', '1', '--mailbox', 'keeper');
    await until(async () => (await get()).finishedAt !== undefined);
    const { result } = await get();
    expect([result.truncated, result.payload]).toEqual([undefined, long]);
  });

  test('task result --mailbox prints a consumed result from the history, if it is complete there', async () => {
    const result = (requester: string, id: string): Promise<CommandResult> =>
      cli('task', 'result', requester, id, '--mailbox', 'archive', '--wait', '1ms');
    expect((await result('tester', 'a-1')).stdout).toBe('a-1 of archive succeeded by clerk\n  | a letter\n');
    expect((await result('tester', 'b-retained')).stdout).toContain(long);
    expect(await result('tester', 'b-long')).toMatchObject({
      code: 4,
      stderr: expect.stringMatching(/truncated/),
    });
    expect(await result('other', 'a-1')).toMatchObject({ code: 4, stdout: '' });
  });

  test.each([
    ['--type bad', ['c-1']],
    ['--state failed cancelled', ['c-1']],
    ['--requester other', ['c-1']],
    ['--executor nobody', []],
    ['--context talk', ['a-1']],
    ['--header tenant=a=b', ['a-1']],
    ['--id-prefix b-', ['b-long', 'b-retained']],
    ['--since 1h --until 2999-01-01 --executor clerk', ['a-1', 'b-long', 'b-retained', 'c-1']],
    ['--since 2999-01-01T00:00:00+01:00', []],
    ['--until 1h', []],
  ])('task search %s finds %j', async (filters, ids) => {
    expect((await found(...filters.split(' '))).sort()).toEqual(ids);
  });

  test('task search --text warns about the tasks that it searched only in part', async () => {
    const { code, stdout, stderr } = await cli('task', 'search', 'archive', '--text', 'letter', '--json');
    expect([code, JSON.parse(stdout)]).toMatchObject([0, [{ id: 'a-1' }]]);
    expect(stderr).toContain('the text may also be in 2 more of the tasks');
  });

  test('task search prints a table with the newest task first, up to --limit', async () => {
    const { stdout, stderr } = await cli('task', 'search', 'archive', '--limit', '1');
    expect(stdout).toMatch(/^ID +MAILBOX +STATE.*\nc-1 +archive +failed .*torn \[2J\n$/);
    expect(stderr).toBe('');
  });
});

test.each([
  ['work a --stream', 2, '--stream needs --exec'],
  ['task follow 1', 2, '--mailbox'],
  ['task follow unknown --mailbox a', 4, 'unknown'],
  ['task answer unknown yes --mailbox a', 4, 'unknown'],
  ['task result alice --mailbox a', 2, '--mailbox needs the id'],
  ['task search --header tenant', 2, 'name=value'],
  ['task search --since yesterday', 2, 'ISO 8601'],
  ['task search --since 2026-02-30', 2, 'ISO 8601'],
  ['task search --since 1h --until 2h', 2, '--since must be before --until'],
])('agenthub %s exits with %i and says "%s"', async (command, code, message) => {
  expect(await cli(...command.split(' '))).toEqual({
    code,
    stdout: '',
    stderr: expect.stringContaining(message),
  });
});

describe('task erase', () => {
  function answering(answer: string, ...args: readonly string[]): Promise<CommandResult> {
    const terminal = new TestTerminal({}, answer);
    Object.assign(terminal.stdin, { isTTY: true });
    return terminal.run('--broker', serve.grpc, 'task', 'erase', ...args);
  }

  test('it shows the count, erases only after a yes, and lists the erasure', async () => {
    for (const id of ['1', '2']) await client.publish({ to: 'personal', id, headers: { user: 'a=b' } });
    expect(await json('task', 'erase', '1', '--mailbox', 'personal', '--dry-run')).toMatchObject({
      dryRun: true,
      state: 'done',
      tasks: 1,
    });
    for (const answer of ['', '\n', 'no\n']) {
      expect(await answering(answer, '--header', 'user=a=b')).toEqual({
        code: 8,
        stdout: '',
        stderr: expect.stringMatching(/: 2 \(unfinished: 2\)\.\nErase them\?.*nothing was erased/),
      });
    }
    expect(await json('task', 'list', 'personal')).toHaveLength(2);

    const { code, stdout } = await answering('y\n', '--header', 'user=a=b');
    expect([code, stdout]).toEqual([0, expect.stringMatching(/^state +(scrubbing|done).*^tasks +2$/ms)]);
    expect(await json('task', 'list', 'personal')).toEqual([]);
    const [{ id }] = await json('task', 'erasures');
    expect((await cli('task', 'erasures', id, '--until', 'done')).stdout).toMatch(/^state +done/m);
    expect((await cli('task', 'erasures')).stdout).toMatch(new RegExp(`^${id} +done +header +2 `, 'm'));
  });

  test.each([
    ['--yes', 'exactly one'],
    ['--yes --header a=secret --header b=secret', 'exactly one'],
    ['--yes 1 --mailbox a --context secret', 'exactly one'],
    ['--yes --context secret --mailbox a', 'in all mailboxes'],
    ['--yes 1', '--mailbox is required'],
    ['--yes --header secret', 'must be name=value'],
    ['--yes --header user=', 'must not be empty'],
    ['--context secret', '--yes is required'],
  ])('the arguments %s are refused, and not quoted', async (args, cause) => {
    const { code, stderr } = await cli('task', 'erase', ...args.split(' '));
    expect([code, stderr]).toEqual([2, expect.stringContaining(cause)]);
    expect(stderr).not.toContain('secret');
  });
});
