import { once } from 'node:events';
import { createReadStream, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Handler } from '../../../src/client/index.ts';
import { connect, RetryLater } from '../../../src/client/index.ts';
import { Authority, MountedSecret } from '../../support/access/authority.ts';
import { closedPort } from '../../support/network/closed-port.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import { CliProcess, ServeProcess } from '../../support/brokers/serve.ts';
import type { CommandResult } from '../../support/brokers/terminal.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { until } from '../../support/inbox.ts';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-cli-'));
const SHORT_DELAYS = ['--delivery-backoff-initial-ms', '1ms', '--session-grace-ms', '200ms'];

/** The fields of a task that the tests inspect. */
interface TaskRow {
  readonly id: string;
  readonly state: string;
}

/** The fields of a benchmark report that the tests inspect. */
interface Report {
  readonly ledger: { readonly accepted: number };
  readonly latencyMs: Readonly<Record<string, Readonly<Record<'p50' | 'p99' | 'max' | 'count', number>>>>;
}

let serve: ServeProcess;

beforeAll(async () => {
  // cli-streams.test.ts covers the commands on a broker with a history.
  serve = await ServeProcess.start(join(dir, 'main'), [...SHORT_DELAYS, '--history-enabled', 'false']);
});

afterAll(async () => {
  await serve.end('SIGTERM');
  rmSync(dir, { recursive: true, force: true });
});

/** Runs a command against the broker. */
function hub(...args: readonly string[]): Promise<CommandResult> {
  return new TestTerminal().run(...args, '--broker', serve.grpc);
}

/** Runs a command against the broker, and reads the one JSON document that it writes. */
async function json<T = object>(...args: readonly string[]): Promise<T> {
  const { code, stdout, stderr } = await hub(...args, '-o', 'json');
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  return JSON.parse(stdout) as T;
}

function lines(text: string): { id?: string }[] {
  return text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as object);
}

describe('task', () => {
  test('task publish prints the id, mailbox and durability', async () => {
    expect(await json('task', 'publish', 'alice', 'hello', '--id', 'a1', '--type', 'greet')).toEqual({
      id: 'a1',
      mailbox: 'alice',
      durability: 'synced',
      duplicate: false,
    });
    const { stdout } = await hub('task', 'publish', 'alice', 'again');
    expect(stdout).toMatch(/^id +\S+\nmailbox +alice\ndurability +synced\n$/);
  });

  test('task get shows all options that the task was published with', async () => {
    const flags = ['--priority', 'high', '--deadline', '1h', '--delay', '30m', '--max-attempts', '3'];
    const more = ['--backoff', '2s', '--max-run', '1m', '--requester', 'bob', '--context', 'c1'];
    const body = ['--header', 'tenant=x', '--header', 'trace=1=2', '--content-type', 'application/json'];
    await json('task', 'publish', 'type:plan', '{"a":1}', '--id', 'g1', ...flags, ...more, ...body);
    expect(await json('task', 'get', 'g1', '--mailbox', 'type:plan')).toMatchObject({
      id: 'g1',
      mailbox: 'type:plan',
      state: 'delayed',
      type: 'plan',
      requester: 'bob',
      priority: 'high',
      maxAttempts: 3,
      headers: { tenant: 'x', trace: '1=2' },
      contextId: 'c1',
      contentType: 'application/json',
      payload: '{"a":1}',
    });
    const { stdout } = await hub('task', 'get', 'g1');
    expect(stdout).toMatch(/state +delayed/);
    expect(stdout).toMatch(/headers +tenant=x trace=1=2/);
  });

  test('task get shows only the id, mailbox, state and shard of a finished task without a history', async () => {
    await json('task', 'publish', 'type:plan', 'x', '--id', 'g2', '--priority', 'urgent');
    await json('task', 'cancel', 'g2');
    const get = ['task', 'get', 'g2', '--mailbox', 'type:plan'];
    expect(await json(...get)).toEqual({
      id: 'g2',
      mailbox: 'type:plan',
      state: 'cancelled',
      shard: expect.any(Number),
    });
    expect((await hub(...get)).stdout).toBe('id       g2\nmailbox  type:plan\nstate    cancelled\n');
  });

  describe('task why', () => {
    async function why(id: string, ...more: readonly string[]): Promise<object> {
      const { why, wait, state } = await json<{ why: string; wait?: object; state: string }>(
        'task',
        'why',
        id,
        ...more,
      );
      return { why, state, ...wait };
    }

    test('a task in a mailbox without workers is reported with its position in the queue', async () => {
      await json('task', 'publish', 'unserved', 'x', '--id', 'w0');
      await json('task', 'publish', 'unserved', 'x', '--id', 'w1');
      expect(await why('w1')).toMatchObject({
        state: 'queued',
        cause: 'no-worker',
        ahead: 1,
        workers: 0,
        why: expect.stringContaining('unserved has no workers'),
      });
      expect((await hub('task', 'why', 'w1')).stdout).toMatch(/shard +\d+ at \S+-/);
    });

    test('a task for an agent without workers gets a hint at the capability of the same name', async () => {
      const worker = await connect({ address: serve.grpc });
      try {
        await worker.work('type:sing', () => undefined);
        const terminal = new TestTerminal();
        Object.assign(terminal.stderr, { isTTY: true });
        const output = await terminal.run(
          'task',
          'publish',
          'sing',
          'x',
          '--id',
          's1',
          '--broker',
          serve.grpc,
        );
        expect(output).toMatchObject({
          code: 0,
          stderr: 'sing has no workers. type:sing has workers; did you mean that?\n',
        });
        expect(await why('s1')).toMatchObject({
          why: expect.stringMatching(
            /^sing has no workers: .*\. type:sing has workers; did you mean that\?$/,
          ),
        });
        await worker.work('sing', () => new Promise(() => {}));
        await until(async () => JSON.stringify(await why('s1')).includes('running'));
        expect(await why('s1')).toMatchObject({ why: expect.not.stringContaining('did you mean') });
      } finally {
        await worker.close({ graceMs: 0 });
      }
    });

    test('a delayed task is reported with its delivery time', async () => {
      await json('task', 'publish', 'unserved', 'x', '--id', 'w2', '--delay', '1h');
      expect(await why('w2')).toMatchObject({ state: 'delayed', cause: 'delay', until: expect.any(String) });
    });

    test('running, busy-worker, unaccepted-type and completed tasks each get their own explanation', async () => {
      const worker = await connect({ address: serve.grpc });
      const { promise, resolve } = Promise.withResolvers<void>();
      try {
        const pending = await worker.work('busy', () => promise, {
          types: ['file'],
          window: 1,
          agent: 'ann',
        });
        for (const [id, type] of Object.entries({ w3: 'file', w4: 'file', w5: 'print' }))
          await json('task', 'publish', 'busy', 'x', '--id', id, '--type', type);
        expect(await why('w3')).toMatchObject({
          state: 'running',
          cause: 'work',
          holderGone: false,
          why: expect.stringMatching(/^ann has been running it for \d+m?s \(session \w+, attempt 1 of 5\)$/),
        });
        expect((await hub('task', 'list', 'busy')).stdout).toMatch(
          / WORKER {2}WHY\nw3 .* ann\nw4 .* all workers are busy$/m,
        );
        expect(await why('w4')).toMatchObject({
          cause: 'credit',
          ahead: 0,
          workers: 1,
          willing: 1,
          credit: 0,
        });
        expect(await why('w5')).toMatchObject({ cause: 'type', workers: 1, willing: 0 });
        resolve();
        await until(async () => JSON.stringify(await why('w4', '--mailbox', 'busy')).includes('succeeded'));
        expect(await why('w4', '--mailbox', 'busy')).toMatchObject({
          why: 'it has ended: a worker completed it',
        });
        await pending.close();
      } finally {
        await worker.close();
      }
    });

    test('postponed, retried and dead-lettered tasks each get their own explanation', async () => {
      const worker = await connect({ address: serve.grpc });
      try {
        await worker.work('occupied', () => Promise.reject(new RetryLater(3_600_000)));
        await json('task', 'publish', 'occupied', 'x', '--id', 'w10');
        await until(async () => JSON.stringify(await why('w10')).includes('backoff'));
        expect(await why('w10')).toMatchObject({
          why: expect.stringMatching(/^its worker has postponed it; .* delivered again in (59m|1h)/),
        });
        await worker.work('fails', () => {
          throw new Error('not now');
        });
        await json('task', 'publish', 'fails', 'x', '--id', 'w6', '--backoff', '1m');
        await json('task', 'publish', 'fails', 'x', '--id', 'w7', '--max-attempts', '1');
        await until(async () => JSON.stringify(await why('w6')).includes('backoff'));
        expect(await why('w6')).toMatchObject({
          why: expect.stringMatching(/^attempt 1 of 5 has failed; the next one starts in \d+s$/),
          error: 'not now',
        });
        await until(async () => JSON.stringify(await why('w7')).includes('dead'));
        expect(await why('w7')).toMatchObject({
          why: expect.stringMatching(
            /was dead-lettered .* ago, .*: not now; to try again: agenthub dead replay fails w7$/,
          ),
        });
      } finally {
        await worker.close();
      }
    });

    test('a finished task is found only with --mailbox, and the error says so', async () => {
      await json('task', 'publish', 'unserved', 'x', '--id', 'w8');
      await json('task', 'cancel', 'w8');
      for (const verb of ['why', 'get', 'cancel']) {
        const { code, stderr } = await hub('task', verb, 'w8');
        expect(code).toBe(4);
        expect(stderr).toContain(
          `no unfinished task w8; if it has ended, name its mailbox: agenthub task ${verb} w8 --mailbox <mailbox>`,
        );
      }
      expect(await why('w8', '--mailbox', 'unserved')).toMatchObject({
        why: 'it has ended: it was cancelled',
      });
      expect((await hub('task', 'why', 'w9', '--mailbox', 'unserved')).code).toBe(4);
    });
  });

  test('task get shows the size and text of a payload without a content type', async () => {
    const terminal = new TestTerminal({}, 'hello');
    await terminal.run('task', 'publish', 'plain', '-', '--id', 'p1', '--broker', serve.grpc);
    expect((await hub('task', 'get', 'p1')).stdout).toMatch(/\npayload {3}5 bytes\n {8}\| hello\n$/);
  });

  test('task get shows a binary payload in base64', async () => {
    const file = join(dir, 'bytes');
    writeFileSync(file, Buffer.from([0xff, 0x00, 0xfe]));
    await json('task', 'publish', 'alice', '--file', file, '--id', 'bytes');
    expect(await json('task', 'get', 'bytes')).toMatchObject({ payloadBase64: '/wD+' });
  });

  test('task publish reads standard input as one task, or with --lines as one task per line', async () => {
    const one = await new TestTerminal({}, 'from\na pipe').run(
      'task',
      'publish',
      'pipe',
      '-',
      '--id',
      'p',
      '--broker',
      serve.grpc,
    );
    expect(one.code).toBe(0);
    expect(await json('task', 'get', 'p')).toMatchObject({ payload: 'from\na pipe' });
    const input = Array.from({ length: 2500 }, (_, index) => `line ${index}\n`).join('');
    const many = await new TestTerminal({}, input).run(
      'task',
      'publish',
      'lined',
      '--lines',
      '--broker',
      serve.grpc,
      '-o',
      'json',
    );
    expect(JSON.parse(many.stdout)).toEqual({ accepted: 2500 });
    const listed = await json<object[]>('task', 'list', 'lined', '--limit', '3000');
    expect(listed).toHaveLength(2500);
    const first = await hub('task', 'list', 'lined', '-o', 'json');
    expect(JSON.parse(first.stdout)).toHaveLength(100);
    expect(first.stderr).toBe('Showing the first 100; raise --limit to see more.\n');
  });

  test('task publish without a payload reads a redirected file, but refuses a pipe', async () => {
    const file = join(dir, 'redirected');
    writeFileSync(file, 'from a file');
    const publish = (stdin: Readable, id: string): Promise<CommandResult> =>
      Object.assign(new TestTerminal(), { stdin }).run(
        ...['task', 'publish', 'redirected', '--id', id, '--broker', serve.grpc],
      );
    expect(await publish(createReadStream(file), 'r1')).toMatchObject({ code: 0, stderr: '' });
    expect(await json('task', 'get', 'r1')).toMatchObject({ payload: 'from a file' });
    expect(await publish(createReadStream('/dev/null'), 'r2')).toMatchObject({ code: 0, stderr: '' });
    expect(await json('task', 'get', 'r2')).toMatchObject({ payload: '' });
    // This pipe never ends.
    const refused = await publish(new PassThrough(), 'r3');
    expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining('pass - to read it') });
    expect((await hub('task', 'get', 'r3')).code).toBe(4);
  });

  test('task publish --lines publishes each line on arrival, and counts its deadline from then', async () => {
    const terminal = new TestTerminal();
    const pipe = new PassThrough();
    Object.assign(terminal, { stdin: pipe });
    const published = terminal.run(
      ...['task', 'publish', 'trickle', '--lines', '--deadline', '1h', '--broker', serve.grpc],
    );
    const deadlines = async (): Promise<string[]> =>
      (await json<{ deadline: string }[]>('task', 'list', 'trickle')).map(({ deadline }) => deadline);
    pipe.write('first\n');
    await until(async () => (await deadlines()).length === 1);
    pipe.end('second\n');
    expect((await published).code).toBe(0);
    const [first, second] = await deadlines();
    expect(second! > first!).toBe(true);
  });

  test('task publish --lines waits while its mailbox is full', async () => {
    const small = await ServeProcess.start(join(dir, 'small'), ['--limits-mailbox-depth', '1']);
    const terminal = new TestTerminal();
    const pipe = new PassThrough();
    Object.assign(terminal, { stdin: pipe });
    const published = terminal.run('task', 'publish', 'narrow', '--lines', '--broker', small.grpc);
    const metrics = async (): Promise<string> => (await fetch(`http://${small.http}/metrics`)).text();
    pipe.write('one\n');
    await until(async () => (await metrics()).includes('agenthub_queued_tasks 1\n'));
    pipe.end('two\n');
    await until(async () => /refused_total\{reason="exhausted"\} [1-9]/.test(await metrics()));
    await using worker = await connect({ address: small.grpc });
    await worker.work('narrow', () => 'done');
    expect(await published).toMatchObject({ code: 0, stdout: 'accepted  2\n' });
    await worker.close();
    await small.end('SIGTERM');
  });

  test('task publish --lines exits at the first refusal, even if the input is still open', async () => {
    const terminal = new TestTerminal();
    const pipe = new PassThrough();
    Object.assign(terminal, { stdin: pipe });
    pipe.write('one\n');
    const { code, stderr } = await terminal.run(
      ...['task', 'publish', 'trickle', '--lines', '--durability', 'replicated', '--broker', serve.grpc],
    );
    expect(code).toBe(5);
    expect(stderr).toContain('after 0 accepted tasks');
  });

  test('task publish exits on the first signal, even if the broker does not respond', async () => {
    const silentServer = createServer().listen(0, '127.0.0.1');
    await once(silentServer, 'listening');
    const { port } = silentServer.address() as AddressInfo;
    const publishing = new CliProcess(['task', 'publish', 'a', 'b', '--broker', `127.0.0.1:${port}`]);
    await once(silentServer, 'connection');
    expect(await publishing.end('SIGINT')).toMatchObject({ signal: 'SIGINT' });
    silentServer.close();
  });

  test('task list shows what each task is waiting for', async () => {
    await using filtered = await connect({ address: serve.grpc });
    await filtered.work('reasons', () => {}, { types: ['other'] });
    await json('task', 'publish', 'reasons', 'x', '--id', 'v1', '--type', 'odd');
    await json('task', 'publish', 'reasons', 'x', '--id', 'v2', '--delay', '1h');
    expect(await json('task', 'list', 'reasons')).toMatchObject([
      { waitsFor: 'type' },
      { waitsFor: 'delay' },
    ]);
    await filtered.close();
    const { stdout } = await hub('task', 'list', 'reasons');
    expect(stdout).toMatch(/WHY\n.*no workers\n.*delayed by its publisher\n/);
  });

  test('publish refuses an abbreviated time zone', async () => {
    const when = ['--repeat', '0 7 * * *', '--time-zone', 'BST'];
    const { code, stderr } = await hub('task', 'publish', 'type:tea', '', '--id', 'tea', ...when);
    expect([code, stderr]).toEqual([2, expect.stringMatching(/Europe\/London.* BST is ambiguous/)]);
  });

  test('list, get and why show the schedule of a recurring task until it is cancelled', async () => {
    const when = ['--repeat', '0 7 * * 1-5', '--time-zone', 'Europe/Berlin'];
    await json('task', 'publish', 'type:news', '', '--id', 'news', ...when);
    const repeat = { cron: '0 7 * * 1-5', timeZone: 'Europe/Berlin' };
    expect(await json('task', 'list', 'type:news')).toMatchObject([{ id: 'news', state: 'delayed', repeat }]);
    const output = async (...args: string[]): Promise<string> => (await hub('task', ...args)).stdout;
    expect(await output('list', 'type:news')).toMatch(
      /repeats 0 7 \* \* 1-5 Europe\/Berlin, next 20.*:00:00/,
    );
    expect(await output('get', 'news')).toMatch(/repeats +0 7 \* \* 1-5 Europe\/Berlin\n/);
    expect(await output('why', 'news')).toMatch(/it repeats; the next run is in /);
    // Purging the backlog keeps schedules.
    expect(await json('task', 'purge', 'type:news', '--all')).toEqual({ mailbox: 'type:news', purged: 0 });
    expect(await json('task', 'cancel', 'news')).toMatchObject({ outcome: 'cancelled' });
    expect(await output('list', 'type:news')).toBe('No tasks.\n');
    const { code, stderr } = await hub('task', 'publish', 'type:news', '', '--time-zone', 'Europe/Berlin');
    expect([code, stderr]).toEqual([2, expect.stringContaining('--time-zone requires --repeat')]);
  });

  test('task list applies its filters and --limit', async () => {
    for (const id of ['l1', 'l2', 'l3'])
      await json('task', 'publish', 'list', 'x', '--id', id, '--type', `kind-${id}`);
    expect((await json<TaskRow[]>('task', 'list', 'list')).map(({ id }) => id)).toEqual(['l1', 'l2', 'l3']);
    expect(await json('task', 'list', 'list', '--limit', '2')).toHaveLength(2);
    expect(await json('task', 'list', 'list', '--type', 'kind-l2')).toMatchObject([{ id: 'l2' }]);
    expect(await json('task', 'list', 'list', '--state', 'running', 'dead')).toEqual([]);
    expect(await json('task', 'list', '--requester', 'nobody')).toEqual([]);
    const { stdout } = await hub('task', 'list', 'list');
    expect(stdout).toMatch(/^ID +MAILBOX +STATE/);
    expect(stdout).toMatch(/ATTEMPTS +STORED +AGE/);
    expect((await hub('task', 'list', 'empty')).stdout).toBe('No tasks.\n');
  });

  test('task list --state running shows the longest-running task first, across mailboxes', async () => {
    await using worker = await connect({ address: serve.grpc });
    const begun: string[] = [];
    const hang: Handler = async (task, { signal, progress }) => {
      progress(10, 'reading');
      begun.push(task.id);
      await once(signal, 'abort');
    };
    for (const name of ['hangs-1', 'hangs-2']) await worker.work(name, hang, { agent: name });
    const sent = ['hangs-1', 'hangs-2', 'hangs-1'].map((to, index) => ({
      to,
      id: `h${index}`,
      type: 'hang',
    }));
    for (const task of sent) {
      await worker.publish(task);
      await until(() => begun.includes(task.id));
    }
    const running = ['task', 'list', '--type', 'hang', '--state', 'running'];
    expect((await json<TaskRow[]>(...running)).map(({ id }) => id)).toEqual(['h0', 'h1', 'h2']);
    expect((await hub(...running)).stdout).toMatch(/ HELD +SESSION +WORKER\nh0 .* hangs-1$/m);
    const far = /^progress +10 % reading \(\d+m?s ago\)$/m;
    await until(async () => far.test((await hub('task', 'get', 'h0')).stdout));
    for (const { to, id } of sent) await worker.cancel({ mailbox: to, id });
  });

  test('task purge deletes the given waiting tasks of a mailbox, or all with --all', async () => {
    for (const id of ['p1', 'p2', 'p3']) await json('task', 'publish', 'heap', 'x', '--id', id);
    expect(await json('task', 'purge', 'heap', 'p2')).toEqual({ mailbox: 'heap', purged: 1 });
    expect(await json('task', 'list', 'heap')).toMatchObject([{ id: 'p1' }, { id: 'p3' }]);
    const gone = await hub('task', 'purge', 'heap', 'p2');
    expect(gone).toMatchObject({ code: 4, stderr: expect.stringContaining('waiting tasks of heap: p2') });
    expect(await json('task', 'purge', 'heap', '--all')).toEqual({ mailbox: 'heap', purged: 2 });
    expect(await json('task', 'list', 'heap')).toEqual([]);
  });

  test('task cancel ends a task, and fails for a finished or unknown one', async () => {
    await json('task', 'publish', 'cancel', 'x', '--id', 'c1');
    expect(await json('task', 'cancel', 'c1', '--mailbox', 'cancel')).toEqual({
      id: 'c1',
      outcome: 'cancelled',
    });
    expect((await hub('task', 'cancel', 'c1', '--mailbox', 'cancel')).code).toBe(5);
    expect((await hub('task', 'cancel', 'nothing')).code).toBe(4);
    expect((await hub('task', 'get', 'nothing')).code).toBe(4);
  });

  test('task result consumes only the requested results, and leaves the others', async () => {
    for (const id of ['r1', 'r2', 'r3'])
      await json('task', 'publish', 'results', id, '--id', id, '--requester', 'carol');
    for (const id of ['r1', 'r2', 'r3'])
      await json('task', 'cancel', id, '--mailbox', 'results', '--reason', 'no need');
    const one = await hub('task', 'result', 'carol', 'r2', '--wait', '20s', '-o', 'json');
    expect(lines(one.stdout)).toMatchObject([
      { id: 'r2', outcome: 'cancelled', error: 'no need', requester: 'carol' },
    ]);
    const rest = await hub('task', 'result', 'carol', '--limit', '2', '--wait', '20s', '-o', 'json');
    expect(lines(rest.stdout).map(({ id }) => id)).toEqual(['r1', 'r3']);
    expect((await hub('task', 'result', 'carol', '--wait', '100ms')).stdout).toBe(
      'No results are waiting for carol.\n',
    );
    expect((await hub('task', 'result', 'carol', 'r1', '--wait', '100ms')).code).toBe(4);
  });

  test('task result --follow streams results until it is interrupted', async () => {
    const terminal = new TestTerminal();
    const followed = terminal.run('task', 'result', 'dave', '--follow', '-o', 'json', '--broker', serve.grpc);
    for (const id of ['f1', 'f2']) {
      await json('task', 'publish', 'follow', 'x', '--id', id, '--requester', 'dave');
      await json('task', 'cancel', id, '--mailbox', 'follow');
      await until(() => terminal.stdout.text.includes(id));
    }
    terminal.interrupt();
    const { code, stdout } = await followed;
    expect(code).toBe(0);
    expect(lines(stdout).map(({ id }) => id)).toEqual(['f1', 'f2']);
  });

  test('tail shows the events of mailboxes without consuming tasks', async () => {
    const terminal = new TestTerminal();
    const tail = terminal.run('tail', 'type:tailed', 'tailed', '--type', 'x', '--broker', serve.grpc);
    await until(() => terminal.stderr.text.includes('Watching type:tailed, tailed'));
    for (const [to, type] of [
      ['type:tailed', 'x'],
      ['tailed', 'y'],
    ])
      await json('task', 'publish', to!, 'a long\nstory', '--id', to!, '--type', type!, '--requester', 'eve');
    await until(() => terminal.stdout.text.includes('queued'));
    expect(await json('task', 'get', 'type:tailed')).toMatchObject({
      state: 'queued',
      waitsFor: 'no-worker',
    });
    await json('task', 'cancel', 'type:tailed', '--reason', 'stop');
    await until(() => terminal.stdout.text.includes('cancelled'));
    terminal.interrupt();
    const { code, stdout } = await tail;
    expect(code).toBe(0);
    expect(stdout.replaceAll(/^[\d:.]{12} /gm, '')).toBe(
      'queued    type:tailed type:tailed from eve: a long story\ncancelled type:tailed type:tailed: stop\n',
    );
  });

  test('tail -o json prints one line per event, with the whole payload', async () => {
    const terminal = new TestTerminal();
    const tail = terminal.run('tail', 'taped', '-o', 'json', '--broker', serve.grpc);
    const payload = 'x'.repeat(1000);
    // With JSON output, tail does not announce that it is watching.
    await until(async () => {
      await json('task', 'publish', 'taped', payload);
      return terminal.stdout.text.includes('queued');
    });
    terminal.interrupt();
    const [event] = lines((await tail).stdout);
    expect(event).toMatchObject({ mailbox: 'taped', state: 'queued', attempt: 1, payload });
  });
});

test('escape codes in a result are removed for a terminal, and kept for a pipe', async () => {
  const answer = '\u001b]0;mine\u0007all\tis\nwell';
  await using worker = await connect({ address: serve.grpc });
  await worker.work('type:trick', () => answer);
  const terminal = new TestTerminal();
  const args = ['task', 'publish', 'type:trick', 'x', '--wait'];
  expect((await hub(...args)).stdout).toBe(answer);
  Object.assign(terminal.stdout, { isTTY: true });
  const { stdout } = await terminal.run(...args, '--broker', serve.grpc);
  expect(stdout).toBe(' ]0;mine all\tis\nwell\n');
});

describe('work', () => {
  test('work runs the command for each task, and returns its output as the result', async () => {
    const terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' });
    const exec = 'printf "%s:%s:%s " "$TASK_ID" "$TASK_TYPE" "$TASK_ATTEMPT"; tr a-z A-Z';
    const worked = terminal.run(
      'work',
      'type:shout',
      '--exec',
      exec,
      '--limit',
      '2',
      '-o',
      'json',
      '--broker',
      serve.grpc,
    );
    expect(await json('task', 'publish', 'type:shout', 'you', '--id', 'w1', '--wait')).toMatchObject({
      id: 'w1',
      outcome: 'succeeded',
      executor: 'type:shout',
      payload: 'w1:shout:1 YOU',
    });
    const second = await hub('task', 'publish', 'type:shout', 'hello', '--id', 'w2', '--wait');
    expect(second).toMatchObject({ code: 0, stdout: 'w2:shout:1 HELLO' });
    const { code, stdout } = await worked;
    expect(code).toBe(0);
    expect(lines(stdout)).toMatchObject([
      { id: 'w1', outcome: 'done', attempt: 1 },
      { id: 'w2', outcome: 'done', attempt: 1 },
    ]);
  });

  test('work without --exec reads answers from the terminal, and requeues the open task on exit', async () => {
    const keyboard = Object.assign(new PassThrough(), { isTTY: true });
    const terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' }, keyboard);
    const worked = terminal.run('work', 'type:approve', '--broker', serve.grpc);
    const pending = hub('task', 'publish', 'type:approve', 'Pay 30 euros?', '--id', 'refund-1', '--wait');
    await until(() => terminal.stderr.text.includes('refund-1'));
    expect(terminal.stderr.text).toMatch(/refund-1 from .*: Pay 30 euros\?\n> $/);
    keyboard.write('\n');
    await until(() => terminal.stderr.text.endsWith('> > '));
    keyboard.write('yes, do\n');
    expect(await pending).toMatchObject({ code: 0, stdout: 'yes, do' });
    await json('task', 'publish', 'type:approve', 'And 40?', '--id', 'refund-2');
    await until(() => terminal.stderr.text.includes('And 40?'));
    keyboard.end();
    expect(await worked).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('refund-2 approve given back'),
    });
    const left = await json('task', 'get', 'refund-2', '--mailbox', 'type:approve');
    expect(left).toMatchObject({ state: 'queued', attempts: 0 });
    expect(await hub('work', 'type:approve')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('--exec'),
    });
  });

  test('a kept result is printed again without rerunning the task, and task get shows it', async () => {
    const terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' });
    const exec = ['--exec', 'cat', '--limit', '1', '--broker', serve.grpc];
    const worked = terminal.run('work', 'type:copy', ...exec);
    const step = ['task', 'publish', 'type:copy', 'page 7', '--id', 'k1', '--keep-result', '--wait'];
    expect(await hub(...step)).toMatchObject({ code: 0, stdout: 'page 7' });
    await worked;
    expect(await hub(...step)).toMatchObject({ code: 0, stdout: 'page 7' });
    const get = ['task', 'get', 'k1', '--mailbox', 'type:copy'];
    expect(await json(...get)).toMatchObject({
      state: 'succeeded',
      type: 'copy',
      result: { executor: 'type:copy', payload: 'page 7' },
    });
    expect((await hub(...get)).stdout).toMatch(/^result +.*6 bytes\n.*page 7/m);
  });

  test.each([['x'], ['--lines']])('--keep-result without --wait names --requester (%s)', async (payload) => {
    const { code, stderr } = await hub('task', 'publish', 'type:copy', payload, '--keep-result');
    expect(stderr).toContain('--keep-result requires --requester');
    expect(code).toBe(2);
  });

  test('a failing command is retried unless it exits with 65, and the requester gets its error', async () => {
    const terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' });
    const exec = 'echo "attempt $TASK_ATTEMPT" >&2; read kind; [ "$kind" = hopeless ] && exit 65; exit 1';
    const worked = terminal.run('work', 'breaker', '--exec', exec, '--broker', serve.grpc);
    const permanent = await hub('task', 'publish', 'breaker', 'hopeless', '--wait');
    expect(permanent.code).toBe(3);
    expect(permanent.stderr).toContain('attempt 1');
    const stubborn = await hub('task', 'publish', 'breaker', 'x', '--max-attempts', '2', '--wait');
    expect(stubborn.code).toBe(3);
    expect(stubborn.stderr).toContain('attempt 2');
    terminal.interrupt();
    expect((await worked).code).toBe(0);
  });

  test('a command that exits with 75 postpones its task without using an attempt', async () => {
    await json('task', 'publish', 'engaged', 'x', '--id', 'z0', '--max-attempts', '1');
    const { stdout } = await hub('work', 'engaged', '--exec', 'exit 75', '--limit', '1', '-o', 'json');
    expect(lines(stdout)).toMatchObject([{ id: 'z0', outcome: 'given back' }]);
    expect(await json('task', 'why', 'z0')).toMatchObject({ state: 'delayed', attempts: 0 });
  });

  test('cancelling a task stops its command and the children of that command', async () => {
    const terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' });
    const worked = terminal.run(
      'work',
      'sleeper',
      '--exec',
      'sleep 600 & wait',
      '-o',
      'json',
      '--broker',
      serve.grpc,
    );
    await json('task', 'publish', 'sleeper', '', '--id', 'z1');
    await until(
      async () => (await json<TaskRow>('task', 'get', 'z1', '--mailbox', 'sleeper')).state === 'running',
    );
    await json('task', 'cancel', 'z1', '--mailbox', 'sleeper');
    await until(() => terminal.stdout.text.includes('z1'));
    expect(lines(terminal.stdout.text)).toMatchObject([{ id: 'z1', outcome: 'failed' }]);
    terminal.interrupt();
    await worked;
  });

  test('work lets a running command finish its task after the terminal closes', async () => {
    const go = join(dir, 'go');
    const exec = `while [ ! -e ${go} ]; do sleep 0.05; done; cat`;
    const worker = new CliProcess(['work', 'hung', '--exec', exec, '--broker', serve.grpc]);
    const published = json('task', 'publish', 'hung', 'up', '--id', 'h1', '--wait');
    await until(async () => (await json<TaskRow[]>('task', 'list', 'hung', '--state', 'running')).length > 0);
    // Once from the shell, and once from the kernel.
    worker.signal('SIGHUP');
    worker.signal('SIGHUP');
    await until(async () => (await json<{ workers: number }[]>('mailboxes', 'hung'))[0]?.workers === 0);
    writeFileSync(go, '');
    expect(await published).toMatchObject({ outcome: 'succeeded', payload: 'up' });
    expect((await worker.ended).code).toBe(0);
  });

  test('work --limit lets running commands finish after SIGTERM', async () => {
    const [begun, go] = [join(dir, 'slow-begun'), join(dir, 'slow-go')];
    const slow = `touch ${begun}; while [ ! -e ${go} ]; do sleep 0.05; done`;
    const exec = `read word; [ $word = quick ] || { ${slow}; }; echo $word`;
    const flags = ['--limit', '2', '--concurrency', '2', '--broker', serve.grpc];
    const worker = new CliProcess(['work', 'limited', '--exec', exec, ...flags]);
    const pending = json('task', 'publish', 'limited', 'slow', '--wait');
    await until(() => existsSync(begun));
    for (const word of ['quick', 'surplus']) await json('task', 'publish', 'limited', word);
    await until(async () => {
      const [first, second] = await json<TaskRow[]>('task', 'list', 'limited');
      return first?.state === 'running' && second?.state === 'running';
    });
    worker.signal('SIGTERM');
    await until(async () => (await json<{ workers: number }[]>('mailboxes', 'limited'))[0]?.workers === 0);
    writeFileSync(go, '');
    expect(await pending).toMatchObject({ outcome: 'succeeded', payload: 'slow\n', attempts: 1 });
    expect((await worker.ended).code).toBe(0);
  });

  test('a stopped command has time to clean up, even when the worker is exiting', async () => {
    const [begun, clean] = [join(dir, 'begun'), join(dir, 'clean')];
    const exec = `trap 'sleep 0.3; touch ${clean}; exit 1' TERM; touch ${begun}; sleep 600 & wait`;
    const worker = new CliProcess(['work', 'tidy', '--exec', exec, '--grace', '0s', '--broker', serve.grpc]);
    await json('task', 'publish', 'tidy', 'x');
    await until(() => existsSync(begun));
    expect((await worker.end('SIGTERM')).code).toBe(0);
    expect(existsSync(clean)).toBe(true);
  });

  test('a second signal kills the running commands, because their tasks are redelivered', async () => {
    const file = join(dir, 'pid');
    const exec = `trap '' TERM; echo $$ > ${file}.new; mv ${file}.new ${file}; sleep 600`;
    const worker = new CliProcess(['work', 'hasty', '--exec', exec, '--broker', serve.grpc]);
    await json('task', 'publish', 'hasty', 'x');
    await until(() => existsSync(file));
    worker.signal('SIGTERM');
    await until(async () => (await json<{ workers: number }[]>('mailboxes', 'hasty'))[0]?.workers === 0);
    expect((await worker.end('SIGTERM')).code).toBe(143);
    const pid = readFileSync(file, 'utf8').trim();
    await until(() => !existsSync(`/proc/${pid}`));
  });

  test('work warns while the broker is down, and resumes when it is back', async () => {
    const folder = join(dir, 'away');
    const first = await ServeProcess.start(folder);
    const terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' });
    const worked = terminal.run('work', 'loyal', '--exec', 'cat', '--limit', '1', '--broker', first.grpc);
    await until(() => terminal.stderr.text.includes('Working on loyal'));
    await first.end('SIGKILL');
    await until(() => terminal.stderr.text.includes('warning: reconnecting: '));
    const second = await ServeProcess.start(folder, ['--grpc-port', first.grpc.split(':')[1]!]);
    await new TestTerminal().run('task', 'publish', 'loyal', 'x', '--broker', second.grpc);
    expect(await worked).toMatchObject({ code: 0, stdout: expect.stringContaining('done') });
    await second.end('SIGTERM');
  });

  test('task publish --wait cancels the task after --timeout', async () => {
    const { code, stderr } = await hub(
      'task',
      'publish',
      'nobody',
      'x',
      '--id',
      'n1',
      '--wait',
      '--timeout',
      '200ms',
    );
    expect(code).toBe(8);
    expect(stderr).toContain('no result within 200 ms');
    await until(
      async () => (await json<TaskRow>('task', 'get', 'n1', '--mailbox', 'nobody')).state === 'cancelled',
    );
  });
});

describe('dead', () => {
  test('dead letters can be listed, shown, replayed and purged', async () => {
    const terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' });
    const worked = terminal.run(
      'work',
      'mortal',
      '--exec',
      'echo bad luck >&2; exit 65',
      '--limit',
      '3',
      '--broker',
      serve.grpc,
    );
    for (const id of ['d1', 'd2', 'd3']) await json('task', 'publish', 'mortal', 'x', '--id', id);
    await worked;
    await until(async () => (await json<object[]>('dead', 'ls', 'mortal')).length === 3);
    expect(await json('dead', 'ls')).toEqual(await json('task', 'list', '--state', 'dead'));
    const { stdout } = await hub('dead', 'ls', 'mortal');
    expect(stdout).toContain('bad luck');
    expect(await json('dead', 'show', 'mortal', 'd1')).toMatchObject({
      id: 'd1',
      state: 'dead',
      payload: 'x',
    });
    expect((await hub('dead', 'show', 'mortal', 'nothing')).code).toBe(4);
    // The mailbox name that the list shows is accepted, too.
    expect(await json('dead', 'ls', 'dead:mortal')).toHaveLength(3);
    expect(await json('dead', 'show', 'dead:mortal', 'd1')).toMatchObject({ id: 'd1' });
    expect((await hub('dead', 'purge', 'dead:mortal', 'nope')).code).toBe(4);
    const [{ oldestMs }] = await json<[{ oldestMs: number }]>('mailboxes', 'dead:mortal');
    expect(oldestMs).toBeGreaterThan(0);

    expect(await json('dead', 'replay', 'dead:mortal', 'd1')).toMatchObject({ replayed: 1 });
    expect(await json('task', 'get', 'd1', '--mailbox', 'mortal')).toMatchObject({
      state: 'queued',
      attempts: 0,
    });
    const unknown = await hub('dead', 'replay', 'mortal', 'd1', 'nope', '-o', 'json');
    expect(unknown).toMatchObject({
      code: 4,
      stderr: expect.stringContaining('dead letters of mortal: d1, nope'),
    });
    expect(JSON.parse(unknown.stdout)).toEqual({ mailbox: 'mortal', replayed: 0 });
    const partly = await hub('dead', 'purge', 'mortal', 'd2', 'nope');
    expect(partly).toMatchObject({
      code: 4,
      stdout: expect.stringMatching(/purged +1\n/),
      stderr: expect.stringContaining('dead letters of mortal: nope\n'),
    });
    expect(await json('dead', 'replay', 'mortal', '--all')).toEqual({ mailbox: 'mortal', replayed: 1 });
    expect((await hub('dead', 'ls', 'mortal')).stdout).toBe('No dead letters.\n');
    expect((await hub('dead', 'purge', 'mortal')).code).toBe(2);
    expect((await hub('dead', 'purge', 'mortal', 'd1', '--all')).code).toBe(2);
  });
});

test('a mailbox name without its type: prefix gets a hint at the capability', async () => {
  await json('task', 'publish', 'type:fold', 'x', '--id', 'f1');
  const hint = 'hint: type:fold has matching tasks\n';
  for (const command of ['list fold', 'purge fold --all']) {
    expect(await hub('task', ...command.split(' '))).toMatchObject({ code: 0, stderr: hint });
  }
  expect((await hub('dead', 'ls', 'fold')).stderr).toBe('');
  await json('task', 'publish', 'type:fold', 'x', '--deadline', '1ms');
  await until(async () => (await json<object[]>('dead', 'ls', 'type:fold')).length === 1);
  for (const command of ['ls fold', 'replay fold --all', 'purge fold --all']) {
    expect(await hub('dead', ...command.split(' '))).toMatchObject({ code: 0, stderr: hint });
  }
  expect((await hub('task', 'list', 'fold', '-o', 'json')).stderr).toBe('');
});

test('a dead letter is counted as dead, not as queued', async () => {
  const queued = async (): Promise<number> => (await json<{ queued: number }>('top', '--once')).queued;
  const before = await queued();
  await json('task', 'publish', 'doomed', 'x', '--deadline', '1ms');
  await until(async () => (await json<object[]>('dead', 'ls', 'doomed')).length === 1);
  expect(await json('mailboxes', 'dead:doomed')).toMatchObject([{ queued: 0, dead: 1 }]);
  expect(await queued()).toBe(before);
});

describe('inspection and administration', () => {
  test('mailboxes, agents and shards print tables, or JSON arrays', async () => {
    const client = await connect({ address: serve.grpc });
    await client.work('watched', () => undefined, { agent: 'watcher', types: ['a', 'b'], concurrency: 7 });
    await json('task', 'publish', 'waiting', 'x');
    expect(await json('mailboxes', 'waiting')).toMatchObject([
      { mailbox: 'waiting', queued: 1, running: 0, workers: 0 },
    ]);
    expect(JSON.parse((await hub('mailboxes', 'waiting', '--json')).stdout)).toMatchObject([{ queued: 1 }]);
    await json('task', 'publish', 'later', 'x', '--delay', '1h');
    expect(await json('mailboxes', 'later')).toMatchObject([{ queued: 0, delayed: 1 }]);
    expect((await hub('mailboxes', 'later')).stdout).not.toContain('0ms');
    expect(await json('mailboxes', 'watched')).toMatchObject([
      { mailbox: 'watched', queued: 0, workers: 1, credit: 7 },
    ]);
    expect((await hub('mailboxes')).stdout).toMatch(/^MAILBOX +QUEUED/);
    await json('task', 'publish', 'watches', 'x');
    expect(await json('mailboxes', 'watche', '--limit', '1')).toMatchObject([
      { mailbox: 'watches', queued: 1 },
    ]);
    expect(await json('agents', 'watch')).toMatchObject([
      {
        agent: 'watcher',
        mailbox: 'watched',
        listener: false,
        window: 7,
        types: ['a', 'b'],
        connected: true,
      },
    ]);
    expect((await hub('agents')).stdout).toMatch(/watcher +watched +worker/);
    expect((await hub('agents', 'nobody')).stdout).toBe(
      'No agent whose name starts with nobody is attached to a mailbox.\n',
    );
    const shards = await json<object[]>('shards');
    expect(shards).toHaveLength(16);
    expect(shards[3]).toMatchObject({ shard: 3, epoch: expect.any(Number), tasks: expect.any(Number) });
    expect((await hub('shards')).stdout.split('\n')).toHaveLength(18);
    await client.close();
  });

  test('cluster describes the brokers, and cluster drain drains the addressed broker until it is cancelled', async () => {
    const other = await ServeProcess.start(join(dir, 'drained'));
    try {
      const run = (...args: string[]): Promise<CommandResult> =>
        new TestTerminal().run(...args, '--broker', other.grpc, '-o', 'json');
      const cluster = JSON.parse((await run('cluster')).stdout) as {
        broker: string;
        brokers: { id: string }[];
      };
      expect(cluster).toMatchObject({
        log: 'file',
        durability: 'synced',
        shards: 16,
        brokers: [{ pool: 'default', draining: false }],
      });
      expect(cluster.broker).toBe(cluster.brokers[0]?.id);
      expect(JSON.parse((await run('cluster', 'drain', '--status')).stdout)).toMatchObject({
        state: 'serving',
      });
      expect(JSON.parse((await run('cluster', 'drain')).stdout)).toMatchObject({ draining: true });
      expect((await run('task', 'publish', 'x', 'y')).code).toBe(7);
      expect(JSON.parse((await run('cluster', 'drain', '--status')).stdout)).toMatchObject({
        draining: true,
      });
      expect(JSON.parse((await run('cluster')).stdout)).toMatchObject({ brokers: [{ draining: true }] });
      expect(JSON.parse((await run('cluster', 'drain', '--cancel')).stdout)).toMatchObject({
        state: 'serving',
      });
      expect((await run('task', 'publish', 'x', 'y')).code).toBe(0);
    } finally {
      await other.end('SIGTERM');
    }
  });

  test('cluster drain --wait succeeds only when the broker is empty', async () => {
    const other = await ServeProcess.start(join(dir, 'emptied'));
    const worker = await connect({ address: other.grpc });
    try {
      const run = (...args: string[]): Promise<CommandResult> =>
        new TestTerminal().run(...args, '--broker', other.grpc, '-o', 'json');
      const drain = async () => {
        const { code, stdout } = await run('cluster', 'drain', '--wait', '100ms');
        return { code, ...(JSON.parse(stdout) as object) };
      };
      await worker.work('held', () => new Promise(() => {}));
      await run('task', 'publish', 'held', 'x');
      expect(await drain()).toMatchObject({ code: 8, state: 'draining', sessionsLeft: 1, tasksLeft: 1 });
      await worker.close({ graceMs: 0 });
      expect(await drain()).toMatchObject({ code: 3, state: 'draining', sessionsLeft: 0, tasksLeft: 1 });
      await run('cluster', 'drain', '--cancel');
      await run('task', 'purge', 'held', '--all');
      expect(await drain()).toMatchObject({ code: 0, state: 'drained', tasksLeft: 0 });
      // The audit log records starting and cancelling a drain, but not polling its status.
      const { stderr } = await other.end('SIGTERM');
      expect(stderr.match(/"drain: done"/g)).toHaveLength(4);
    } finally {
      await worker.close({ graceMs: 0 });
      await other.end('SIGTERM');
    }
  });

  test('top shows rates, latencies and the fullest mailboxes', async () => {
    // Enough tasks to rank among the mailboxes that other tests have filled.
    for (let task = 0; task < 5; task++) await json('task', 'publish', 'fullest', 'x');
    const { code, stdout } = await hub('top', '--once');
    expect(code).toBe(0);
    for (const part of ['accepted', 'LATENCY (ms)', 'end to end', 'fullest']) expect(stdout).toContain(part);
    expect(await json('top', '--once')).toMatchObject({
      accepted: expect.any(Number),
      durability: 'synced',
      members: 1,
      brokers: [{ shards: 16, draining: false }],
      mailboxes: expect.arrayContaining([expect.objectContaining({ mailbox: 'fullest' })]),
    });
  });

  test('top shows each broker, and the shards that have load', async () => {
    const { code, stdout } = await hub('top', '--once', '--here');
    expect(code).toBe(0);
    for (const part of ['BROKER', 'OWNER', 'TASKS/S']) expect(stdout).toContain(part);
    const { shards } = await json<{ shards: { owner: string; pool: string }[] }>('top', '--once', '--here');
    expect(shards).toHaveLength(16);
    expect(new Set(shards.map(({ pool }) => pool))).toEqual(new Set(['default']));
  });

  test('shards move is refused on a standalone broker, with the reason', async () => {
    const { broker } = await json<{ broker: string }>('cluster');
    const { code, stderr } = await hub('shards', 'move', '3', broker);
    expect(code).toBe(5);
    expect(stderr).toContain('is standalone');
    expect((await hub('shards', 'move', '3', 'nobody')).code).toBe(4);
    expect((await hub('shards', 'move', 'x', broker)).code).toBe(2);
    expect(await json('shards', 'unpin', '3')).toEqual({ shard: 3, broker: '' });
    expect((await hub('shards', 'unpin', '99')).code).toBe(2);
  });

  test('top keeps running while its broker is replaced', async () => {
    const flags = ['--data-log', 'memory'];
    const former = await ServeProcess.start(dir, flags);
    const terminal = new TestTerminal();
    const watched = terminal.run('top', '--interval', '10ms', '-o', 'json', '--broker', former.grpc);
    await until(() => terminal.stdout.text.includes('\n'));
    await former.end('SIGKILL');
    await until(() => terminal.stderr.text.includes('unavailable'));
    const seen = terminal.stdout.text.length;
    const next = await ServeProcess.start(dir, [...flags, '--port', former.grpc.split(':')[1]!]);
    await until(() => terminal.stdout.text.length > seen);
    terminal.interrupt();
    expect((await watched).code).toBe(0);
    await next.end('SIGTERM');
  });

  test('top truncates its view to the height of a small terminal', async () => {
    const terminal = new TestTerminal();
    Object.assign(terminal.stdout, { isTTY: true, rows: 5 });
    const watched = terminal.run('top', '--interval', '10ms', '--broker', serve.grpc);
    await until(() => terminal.stdout.text.split('since start').length > 2);
    terminal.interrupt();
    const { stdout } = await watched;
    for (const screen of stdout.split('\u001b[H\u001b[J').slice(1))
      expect(screen.split('\n')).toHaveLength(5);
  });

  test('top runs until it is interrupted', async () => {
    const terminal = new TestTerminal();
    const watched = terminal.run('top', '--interval', '10ms', '-o', 'json', '--broker', serve.grpc);
    await until(() => terminal.stdout.text.split('\n').length > 3);
    terminal.interrupt();
    const { code, stdout } = await watched;
    expect(code).toBe(0);
    expect(lines(stdout).length).toBeGreaterThanOrEqual(3);
  });
});

describe('bench', () => {
  const short = ['--duration', '500ms', '--warmup', '200ms'];

  test('bench at a fixed rate reports no lost, duplicated or reordered tasks, and percentiles of each latency', async () => {
    const report = await json<Report>(
      'bench',
      ...short,
      '--rate',
      '500',
      '--publishers',
      '3',
      '--agents',
      '4',
      '--mailboxes',
      '2',
    );
    const { accepted } = report.ledger;
    expect(report).toMatchObject({
      plan: { rate: 500, publishers: 3, agents: 4, mailboxes: 2, payloadBytes: [256] },
      broker: { log: 'file', durability: 'synced' },
      ledger: { ended: accepted, lost: 0, refused: 0, undecided: 0, doubled: 0, disordered: 0 },
    });
    // 500/s for 0.7 s; the first and the last are due at the ends.
    expect(Math.abs(accepted - 350)).toBeLessThanOrEqual(4);
    const measured = report.latencyMs['ack']!.count;
    expect(measured).toBeGreaterThan(0);
    // Tasks that were due during the warm-up are not measured.
    expect(measured).toBeLessThan(accepted);
    for (const measure of ['ack', 'delivered', 'completed']) {
      const { p50, p99, max, count } = report.latencyMs[measure]!;
      expect(count).toBe(measured);
      expect(p50).toBeLessThanOrEqual(p99);
      expect(p99).toBeLessThanOrEqual(max);
    }
  });

  test('bench at saturation with --no-results prints a text report without result latencies', async () => {
    const flags = ['--scenario', 'saturation', '--no-results', '--unfinished', '1000', '--payload', '100'];
    const { code, stdout } = await hub('bench', ...short, ...flags);
    expect(code).toBe(0);
    expect(stdout).toContain('publish → delivered');
    expect(stdout).not.toContain('publish → result');
    expect(stdout).toContain('Nothing lost, duplicated or out of order.');
  });

  test('bench loses nothing with broken connections, bursts, mixed sizes and priorities, and writes a chart', async () => {
    // This broker has the default grace period: a session that resumes too late may get results twice.
    const target = await ServeProcess.start(join(dir, 'patient'));
    const plot = join(dir, 'bench.svg');
    const load = ['--rate', '400', '--fan-out', '4', '--payload', '64,1KiB,16KiB', '--mixed-priorities'];
    const faults = ['--kill-connection-every', '300ms', '--plot', plot];
    const span = ['--duration', '1500ms', '--warmup', '100ms', '--sessions', '2'];
    const args = ['bench', ...span, ...load, ...faults, '--broker', target.grpc, '-o', 'json'];
    const { code, stdout, stderr } = await new TestTerminal().run(...args);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    const report = JSON.parse(stdout) as Report & { timeline: object[]; connectionsBroken: number };
    const { accepted } = report.ledger;
    expect(accepted).toBeGreaterThan(0);
    expect(report.ledger).toMatchObject({ ended: accepted, lost: 0, doubled: 0, disordered: 0 });
    expect(report.connectionsBroken).toBeGreaterThan(0);
    expect(report.timeline.length).toBeGreaterThan(0);
    expect(readFileSync(plot, 'utf8')).toContain('<polyline');
    await target.end('SIGTERM');
  });

  test('bench exits with the reason if the broker refuses its payloads permanently', async () => {
    const few = ['--publishers', '1', '--batch', '1'];
    const { code, stderr } = await hub('bench', '--saturate', '--payload', '5MiB', ...few);
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining('limits.taskBytes') });
  });

  test('bench can be interrupted before the load starts', async () => {
    const terminal = new TestTerminal();
    const measured = terminal.run('bench', '--duration', '1h', '--broker', serve.grpc);
    terminal.interrupt();
    expect(await measured).toMatchObject({ code: 8, stdout: '' });
  });

  test('bench prints a report when it is interrupted under load', async () => {
    const accepted = async (): Promise<number> =>
      (await json<{ readonly accepted: number }>('top', '--once')).accepted;
    const before = await accepted();
    const terminal = new TestTerminal();
    const measured = terminal.run('bench', '--scenario', 'seed', '-o', 'json', '--broker', serve.grpc);
    await until(async () => (await accepted()) > before);
    terminal.interrupt();
    const { code, stdout } = await measured;
    expect(code).toBe(0);
    expect(JSON.parse(stdout)).toMatchObject({
      plan: { publishers: 10, rate: 1000, durationMs: 60_000 },
      ledger: { lost: 0 },
    });
  });
});

test('mcp exits on the first signal, even while it is connecting', async () => {
  const terminal = Object.assign(new TestTerminal(), { stdin: new PassThrough() });
  const served = terminal.run('mcp', '--broker', serve.grpc);
  terminal.interrupt();
  expect(await served).toMatchObject({ code: 0 });
});

describe('errors', () => {
  test.each([
    ['an unknown option', ['task', 'list', '--nope'], /unknown option '--nope'/],
    ['a removed flag', ['serve', '--grpc-penalty-ms=5'], /had no effect, and is gone; remove it/],
    ['a misspelled option', ['bench', '--ratee', '5'], /Did you mean --rate/],
    ['a misspelled short name of a flag', ['serve', '--prot', '1'], /Did you mean --port\?/],
    ['a longer name of a command', ['deadletters'], /Did you mean dead\?/],
    ['an unknown command', ['task', 'frobnicate'], /unknown command 'frobnicate'/],
    [
      'a command of the Python SDK',
      ['run', 'support:app', '--dev'],
      /pip install \.\/packages.*python -m agenthub run/,
    ],
    ['a missing argument', ['task', 'publish'], /missing required argument 'mailbox'/],
    ['an invalid option value', ['task', 'list', '--limit', 'many'], /whole number/],
    ['an invalid argument', ['shards', 'move', 'x', 'y'], /^error: value 'x' is invalid/],
    ['an invalid duration', ['task', 'publish', 'a', 'b', '--delay', 'soon'], /such as 500ms/],
    [
      'a duration without a unit',
      ['task', 'publish', 'a', '--wait', '--timeout', '30'],
      /Add a unit: 30s or 30ms/,
    ],
    ['an unknown choice', ['task', 'publish', 'a', 'b', '--priority', 'asap'], /Allowed choices/],
    ['a refresh interval of 0', ['top', '--interval', '0'], /--interval must be longer than 0/],
    ['--rate with --saturate', ['bench', '--rate', '5', '--saturate'], /cannot be used with/],
    ['a benchmark duration of 0', ['bench', '--duration', '0'], /--duration must be longer than 0/],
    [
      'a fan-out above the number of mailboxes',
      ['bench', '--fan-out', '200'],
      /there are 10: set --mailboxes/,
    ],
    ['a chart path that is not writable', ['bench', '--plot', '/nowhere/bench.svg'], /can't be written/],
    ['a header without a value', ['task', 'publish', 'a', 'b', '--header', 'x'], /name=value/],
    ['a missing payload file', ['task', 'publish', 'a', '--file', '/nowhere/at-all'], /can't be read/],
    ['a timeout without --wait', ['task', 'publish', 'a', 'b', '--timeout', '1s'], /--wait/],
    ['--lines with a payload', ['task', 'publish', 'a', 'b', '--lines'], /--lines/],
    ['a malformed address', ['task', 'list', '--broker', 'a:b:c'], /--broker/],
    ['a port out of range', ['task', 'list', '--broker', 'a:99999'], /--broker must be a host and a port/],
    ['a malformed token', ['task', 'list', '--token', 'wrong'], /client.token: .*\(flag --token\)/],
    ['a missing CA file', ['task', 'list', '--ca-file', '/nowhere/ca.pem'], /can't be read/],
    ['a missing configuration file', ['config', 'show', '--config', '/nowhere.yaml'], /can't be read/],
    ['an invalid configuration value', ['config', 'show', '--port', 'x'], /grpc.port/],
  ])('%s causes exit code 2, and a message without a stack trace', async (_what, args, message) => {
    const { code, stdout, stderr } = await new TestTerminal({ AGENTHUB_BROKER_ADDR: serve.grpc }).run(
      ...args,
    );
    expect({ code, stdout }).toEqual({ code: 2, stdout: '' });
    expect(stderr).toMatch(/^error: /);
    expect(stderr).toMatch(message);
    expect(stderr).not.toMatch(/\n[ |]+at /);
  });

  test('an invalid mailbox name is refused by the broker, with exit code 2', async () => {
    const { code, stderr } = await hub('task', 'publish', 'reply:x#y', 'z');
    expect(code).toBe(2);
    expect(stderr).toMatch(/^error: /);
  });

  test('an unsupported Node version causes exit code 2, and a message with the minimum version', async () => {
    const old = "data:text/javascript,Object.defineProperty(process,'versions',{value:{node:'20.20.2'}})";
    const { code, stderr } = await new CliProcess(['config', 'show'], { NODE_OPTIONS: `--import=${old}` })
      .ended;
    const { engines } = JSON.parse(readFileSync('package.json', 'utf8')) as { engines: { node: string } };
    expect({ code, stderr }).toEqual({
      code: 2,
      stderr: `error: AgentHub needs Node ${engines.node.replace('>=', '')} or newer; found 20.20.2\n`,
    });
  });

  test('an unreachable broker causes exit code 7, and a hint on how to start one', async () => {
    using closed = await closedPort();
    for (const command of [['list'], ['publish', 'a', 'b']]) {
      const { code, stderr } = await new TestTerminal().run('task', ...command, '--broker', closed.address);
      expect(code).toBe(7);
      expect(stderr).toContain('agenthub serve');
    }
  });

  test('errors are JSON with -o json', async () => {
    const { code, stderr } = await hub('task', 'get', 'nothing', '-o', 'json');
    expect(code).toBe(4);
    expect(JSON.parse(stderr)).toEqual({
      error: { code: 'not_found', message: expect.stringContaining('nothing') },
    });
  });

  test('--debug prints the stack trace of an error', async () => {
    const { stderr } = await hub('task', 'get', 'nothing', '--debug');
    expect(stderr).toMatch(/\n {2}\| +at /);
  });

  test('a command group without a subcommand prints its help', async () => {
    const { code, stderr } = await new TestTerminal().run('task');
    expect(code).toBe(2);
    expect(stderr).toContain('publish');
  });

  test('serve --help fits one screen, and --help-all has all flags', async () => {
    const flagsIn = (text: string) => text.match(/--[a-z0-9-]+/g)!;
    const short = await new TestTerminal().run('serve', '--help');
    const all = await new TestTerminal().run('serve', '--help-all');
    expect(short.stdout.split('\n').length).toBeLessThanOrEqual(30);
    expect([short.code, all.code]).toEqual([0, 0]);
    expect(flagsIn(short.stdout)).toContain('--help-all');
    expect(flagsIn(all.stdout)).toEqual(expect.arrayContaining([...flagsIn(short.stdout), '--jwt-issuer']));
    expect((await new TestTerminal().run('serve', '--jwt-isuer', 'a')).stderr).toContain('--jwt-issuer');
  });

  test('--help and --version exit with 0, and the help of a command has examples', async () => {
    expect(await new TestTerminal().run('--version')).toMatchObject({ code: 0, stdout: '0.0.0\n' });
    for (const command of [
      'serve',
      'work',
      'top',
      'bench',
      'agents',
      'mailboxes',
      'shards ls',
      'shards move',
      'shards unpin',
      'task publish',
      'dead purge',
      'task purge',
    ]) {
      const { code, stdout } = await new TestTerminal().run(...command.split(' '), '--help');
      expect(code).toBe(0);
      expect(stdout).toContain('Examples:\n  $ agenthub');
    }
  });
});

describe('tokens', () => {
  const AGENT = 'agent-token-0123456789';
  const ADMIN = 'admin-token-0123456789';

  test('the token comes from the flag or the environment, and a missing or insufficient one causes exit code 6', async () => {
    const env = { AGENTHUB_AUTH_TOKENS: AGENT, AGENTHUB_AUTH_ADMIN_TOKENS: ADMIN };
    const locked = await ServeProcess.start(join(dir, 'locked'), [], env);
    try {
      const run = (env: Record<string, string>, ...args: string[]): Promise<CommandResult> =>
        new TestTerminal(env).run(...args, '--broker', locked.grpc);
      const anonymous = await run({}, 'task', 'list');
      expect(anonymous.code).toBe(6);
      expect(anonymous.stderr).toContain('hint: pass a token with --token');
      expect((await run({ AGENTHUB_CLIENT_TOKEN: AGENT }, 'task', 'list')).code).toBe(0);
      expect((await run({ AGENTHUB_CLIENT_TOKEN: AGENT }, 'shards')).code).toBe(6);
      expect((await run({ AGENTHUB_CLIENT_TOKEN: AGENT }, 'shards', '--token', ADMIN)).code).toBe(0);
    } finally {
      await locked.end('SIGTERM');
    }
  });

  test('a worker reconnects with the current token of its configuration file', async () => {
    const other = 'other-token-0123456789';
    const config = join(dir, 'client.yaml');
    const renew = (token: string): string => {
      writeFileSync(config, `client: { token: ${token} }`);
      return replacedFile(dir, 'tokens', token);
    };
    const flags = ['--auth-tokens-file', renew(AGENT), '--session-heartbeat-ms', '100ms'];
    const renewed = await ServeProcess.start(join(dir, 'renewed'), flags);
    const terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' });
    const at = ['--config', config, '--broker', renewed.grpc];
    const worked = terminal.run('work', 'echo', '--exec', 'cat', ...at);
    await until(() => terminal.stderr.text.includes('Working on echo'));
    renew(other);
    await until(async () => (await new TestTerminal().run('task', 'list', ...at)).code === 0);
    const { stdout } = await new TestTerminal().run('task', 'publish', 'echo', 'hello', '--wait', ...at);
    expect(stdout).toBe('hello');
    terminal.interrupt();
    expect((await worked).code).toBe(0);
    await renewed.end('SIGTERM');
  });
});

describe('config', () => {
  test('config show gives the source of each value, and flags override variables, the file and defaults', async () => {
    const file = join(dir, 'hub.yaml');
    writeFileSync(
      file,
      'grpc: { port: 1111 }\nhttp: { port: 2222 }\nlimits: { sessions: 33 }\nauth: { tokens: secret-secret-secret }\n',
    );
    const env = { AGENTHUB_CONFIG: file, AGENTHUB_HTTP_PORT: '3333', AGENTHUB_GRPC_PORT: '4444' };
    const { stdout } = await new TestTerminal(env).run('config', 'show', '--port', '5555', '-o', 'json');
    const rows = new Map((JSON.parse(stdout) as { key: string }[]).map((row) => [row.key, row]));
    expect(rows.get('grpc.port')).toEqual({ key: 'grpc.port', value: '5555', source: 'flag --grpc-port' });
    expect(rows.get('http.port')).toEqual({
      key: 'http.port',
      value: '3333',
      source: 'env AGENTHUB_HTTP_PORT',
    });
    expect(rows.get('limits.sessions')).toEqual({
      key: 'limits.sessions',
      value: '33',
      source: `file ${file}`,
    });
    expect(rows.get('shards')).toEqual({ key: 'shards', value: '16', source: 'default' });
    expect(stdout).not.toContain('secret-secret');
    const set = await new TestTerminal(env).run('config', 'show', '--set');
    expect(set.stdout).not.toContain('shards');
    expect(set.stdout).toContain('limits.sessions');
  });

  test('config path prints the path of the configuration file', async () => {
    expect((await new TestTerminal({ AGENTHUB_CONFIG: '/etc/hub.yaml' }).run('config', 'path')).stdout).toBe(
      '/etc/hub.yaml\n',
    );
    expect((await new TestTerminal().run('config', 'path', '-o', 'json')).stdout).toBe(
      '{\n  "path": null\n}\n',
    );
  });

  test('clients find the broker by the variables of the Go AgentHub', async () => {
    const [host = '', port = ''] = serve.grpc.split(':');
    const env = { AGENTHUB_BROKER_ADDR: host, AGENTHUB_BROKER_PORT: port };
    expect((await new TestTerminal(env).run('task', 'list')).code).toBe(0);
  });
});

test('task publish --wait shows what the task is waiting for, and its progress', async () => {
  const terminal = new TestTerminal();
  const waiting = terminal.run('task', 'publish', 'deserted', 'x', '--wait', '--broker', serve.grpc);
  await until(() => terminal.stderr.text.includes('deserted has no workers'));
  const worker = await connect({ address: serve.grpc });
  await worker.work('deserted', async (_task, context) => {
    context.progress(40, 'almost\u001b[2J');
    await until(() => terminal.stderr.text.includes('40 % almost [2J\n'));
    return 'done';
  });
  expect(await waiting).toMatchObject({ code: 0, stdout: 'done' });
  await worker.close();
});

test('task list omits undelivered results', async () => {
  await json('task', 'publish', 'taken', 'x', '--id', 't1', '--requester', 'absent');
  await json('task', 'cancel', 't1');
  await until(async () => (await json<object[]>('mailboxes', 'reply:absent')).length > 0);
  expect(await json('task', 'list', '--requester', 'absent')).toEqual([]);
});

test('list and ls are synonyms, as are get and show', async () => {
  for (const noun of ['task', 'dead', 'shards'])
    for (const verb of ['ls', 'list']) expect((await hub(noun, verb)).code).toBe(0);
  expect(await json('task', 'publish', 'fay', 'hello', '--id', 'shown')).toMatchObject({ id: 'shown' });
  expect(await json('task', 'show', 'shown')).toMatchObject({ id: 'shown', payload: 'hello' });
  const { stdout } = await hub('task', 'ls', '--help');
  expect(stdout).toMatch(/^Usage: agenthub task list \[options\]/);
});

test('help accepts a subcommand', async () => {
  expect((await hub('help', 'task', 'publish')).stdout).toContain('Usage: agenthub task publish');
});

describe('serve', () => {
  test('serve prints how to connect, and its process and a client process exit with the right codes', async () => {
    const dataDir = join(dir, 'spoken');
    const process = new CliProcess(['serve', '--data-dir', dataDir, '--port', '0', '--http-port', '0']);
    const banner = await process.waitForOutput('--wait');
    expect(banner).toMatch(/gRPC +127\.0\.0\.1:\d+/);
    expect(banner).toMatch(/API +http:\/\/127\.0\.0\.1:\d+\/v1\/ .*openapi\.json/);
    const port = /gRPC +127\.0\.0\.1:(\d+)/.exec(banner)?.[1];
    const get = await new CliProcess(['task', 'get', 'nothing', '--broker', `localhost:${port}`]).ended;
    expect(get).toMatchObject({ code: 4, stdout: '' });
    const { code, stderr } = await process.end('SIGINT');
    expect(code).toBe(0);
    expect(stderr).toContain('the broker has stopped');
  });

  test('serve with mutual TLS prints that clients need a certificate', async () => {
    const authority = new Authority();
    const secret = new MountedSecret(authority.issue(), authority.cert);
    const { certFile, keyFile, clientCaFile } = secret;
    const files = [
      '--tls-cert-file',
      certFile,
      '--tls-key-file',
      keyFile,
      '--tls-client-ca-file',
      clientCaFile,
      '--auth-certificates=cn',
    ];
    const ports = ['--port', '0', '--http-port', '0'];
    const process = new CliProcess(['serve', '--data-log', 'memory', ...ports, ...files]);
    expect(await process.waitForOutput('--wait')).toContain(
      '--cert-file <a certificate> --key-file <its key>',
    );
    await process.end('SIGINT');
    secret.remove();
  });

  test('a command reads its CA from a pipe', async () => {
    const authority = new Authority();
    const secret = new MountedSecret(authority.issue(), authority.cert);
    const tls = ['--tls-cert-file', secret.certFile, '--tls-key-file', secret.keyFile];
    const broker = await ServeProcess.start(join(dir, 'piped'), ['--data-log', 'memory', ...tls]);
    const script = `"${process.execPath}" src/cli/main.ts agents --broker ${broker.grpc} --ca-file <(cat "${secret.clientCaFile}")`;
    const { code, stderr } = await new CliProcess([], {}, ['bash', '-c', script]).ended;
    await broker.end('SIGKILL');
    secret.remove();
    expect({ code, stderr }).toMatchObject({ code: 0 });
  });

  test('a second signal stops serve immediately', async () => {
    const stubborn = await ServeProcess.start(join(dir, 'stubborn'), ['--stop-deadline-ms', '10m']);
    const client = await connect({ address: stubborn.grpc });
    const begun = Promise.withResolvers<void>();
    await client.work('forever', () => {
      begun.resolve();
      return new Promise(() => {});
    });
    await client.publish({ to: 'forever', type: 'x' });
    await begun.promise;
    void stubborn.end('SIGTERM');
    await until(() => stubborn.stderr.includes('a second signal stops at once'));
    expect((await stubborn.end('SIGTERM')).code).toBe(143);
    await client.close({ graceMs: 0 });
  });

  test('serve exits on SIGTERM while it is waiting for NATS', async () => {
    using closed = await closedPort();
    const nowhere = ['--data-log', 'jetstream', '--nats-servers', closed.address];
    const waiting = new ServeProcess(join(dir, 'waiting'), nowhere);
    await until(() => waiting.stderr.includes('trying again'));
    expect((await waiting.end('SIGTERM')).code).toBe(0);
  });

  test('serve refuses a data folder that another broker has locked', async () => {
    const { code, stderr } = await new CliProcess([
      'serve',
      '--data-dir',
      join(dir, 'main'),
      '--port',
      '0',
      '--http-port',
      '0',
    ]).ended;
    expect(code).toBe(5);
    expect(stderr).toMatch(/error: .*another/);
  });

  test('serve refuses a port that is in use, and names it', async () => {
    const free = { '--port': '0', '--http-port': '0' };
    for (const taken of [{ '--port': serve.grpc }, { '--http-port': serve.http }]) {
      const ports = Object.entries({ ...free, ...taken }).flatMap(([flag, at]) => [
        flag,
        at.split(':').at(-1)!,
      ]);
      const { code, stderr } = await new CliProcess(['serve', '--data-log', 'memory', ...ports]).ended;
      expect(code).toBe(5);
      expect(stderr).toContain(Object.values(taken)[0]);
      expect(stderr).not.toMatch(/\n +at /);
    }
  });

  test('serve refuses to listen beyond loopback without authentication', async () => {
    const { code, stderr } = await new ServeProcess(join(dir, 'exposed'), ['--grpc-host', '0.0.0.0']).ended;
    expect(code).toBe(2);
    expect(stderr).toContain('--insecure');
  });

  test('serve exits with 0 on SIGTERM under load, and loses no acknowledged task', async () => {
    const folder = join(dir, 'stopped');
    const flags = ['--stop-deadline-ms', '5s'];
    const first = await ServeProcess.start(folder, flags);
    const publisher = await connect({ address: first.grpc, publishTimeoutMs: 2_000 });
    const worker = await connect({ address: first.grpc });
    const completed = new Set<string>();
    await worker.work('load', async (task) => {
      await new Promise((resolve) => setTimeout(resolve, 1));
      completed.add(task.id);
    });
    const acknowledged: string[] = [];
    let next = 0;
    let open = true;
    const publishLoop = async (): Promise<void> => {
      while (open) {
        const id = `s${next++}`;
        const accepted = await publisher.publish({ to: 'load', type: 'x', id }, { retry: false }).then(
          () => true,
          () => false,
        );
        if (accepted) acknowledged.push(id);
      }
    };
    const loops = Array.from({ length: 50 }, publishLoop);
    await until(() => acknowledged.length > 2000);
    const { code } = await first.end('SIGTERM');
    expect(code).toBe(0);
    open = false;
    await Promise.all([...loops, publisher.close({ graceMs: 0 }), worker.close({ graceMs: 0 })]);

    const second = await ServeProcess.start(folder, flags);
    const client = await connect({ address: second.grpc });
    await client.work('load', (task) => {
      completed.add(task.id);
    });
    await until(() => acknowledged.every((id) => completed.has(id)));
    await client.close();
    expect((await second.end('SIGTERM')).code).toBe(0);
  });
});
