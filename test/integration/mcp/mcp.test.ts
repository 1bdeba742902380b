import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Client } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import type { Hub } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { until } from '../../support/inbox.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';

const AGENTHUB = join(import.meta.dirname, '../../../agenthub');

let dir: string;
let broker: ServeProcess;
let hub: Hub;
let app: Client;

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-mcp-'));
  broker = await new ServeProcess(join(dir, 'data')).ready();
  hub = await connect({ address: broker.grpc, logger: false });
  app = await started();
});

afterAll(async () => {
  await app.close();
  await hub.close({ graceMs: 0 });
  await broker.end('SIGKILL');
  rmSync(dir, { recursive: true, force: true });
});

/** Starts an MCP client that runs `agenthub mcp`. */
async function started(...flags: readonly string[]): Promise<Client> {
  const client = new Client({ name: 'test', version: '1' });
  const args = ['mcp', '--broker', broker.grpc, '--wait', '1s', ...flags];
  await client.connect(new StdioClientTransport({ command: AGENTHUB, args }));
  return client;
}

/** The id of the first task that is listed for an agent, once it is listed. */
async function idOfTaskFor(agent: string): Promise<string> {
  let id: string | undefined;
  await until(async () => (id = /^(\w+) for /.exec(await call('list_tasks', { agent }))?.[1]) !== undefined);
  return id!;
}

/** Calls a tool, and then get_result until the task is done. */
async function finished(tool: string, input: Record<string, unknown>, by = app): Promise<string> {
  const answer = await call(tool, input, {}, by);
  const id = /^Task (\w+) (is not done yet|has an unknown state)/.exec(answer)?.[1];
  return id === undefined ? answer : finished('get_result', { task_id: id }, by);
}

/** Calls a tool, and returns its text, prefixed with `error: ` if it has failed. */
async function call(
  tool: string,
  input: Record<string, unknown> = {},
  options: Parameters<Client['callTool']>[1] = {},
  by = app,
): Promise<string> {
  const { content, isError } = await by.callTool({ name: tool, arguments: input }, options);
  const text = content.map((part) => (part.type === 'text' ? part.text : `${part.type}`)).join();
  return isError === true ? `error: ${text}` : text;
}

test('list_agents shows the workers, and ask_agent reports progress and returns the result', async () => {
  const notifications: unknown[] = [];
  await hub.work({ capability: 'shout' }, async (task, context) => {
    context.progress(50, 'half of it');
    await until(() => notifications.length > 0);
    return task.text().toUpperCase();
  });
  expect(await call('list_agents')).toContain('type:shout (1 free, 0 busy)');
  const onprogress = (progress: unknown): unknown => notifications.push(progress);
  expect(await call('ask_agent', { agent: 'type:shout', task: 'hello' }, { onprogress })).toBe('HELLO');
  expect(notifications).toContainEqual({ progress: 50, total: 100, message: 'half of it' });
});

test('list_agents tells a model without permission how to proceed', async () => {
  const token = 'planner-token-0123456789';
  const policy = join(dir, 'policy.yaml');
  writeFileSync(policy, `rules: [{ who: ['token:*'], be: ['*'], publish: ['*'] }]`);
  const flags = ['--auth-tokens', token, '--auth-policy-file', policy];
  const guarded = await new ServeProcess(join(dir, 'guarded'), flags).ready();
  const other = await started('--broker', guarded.grpc, '--token', token);
  expect(await call('list_agents', {}, {}, other)).toMatch(/^You are not allowed.*ask the user.*listAgents/);
  expect(await call('list_tasks', {}, {}, other)).toMatch(/^error: /);
  await other.close();
  await guarded.end('SIGKILL');
});

test('list_tasks shows each task with its state and the reason for it', async () => {
  await hub.work('clumsy', () => {
    throw new PermanentError('dropped it');
  });
  await hub.request({ to: 'clumsy', id: 'vase' }).catch(() => {});
  await hub.publish({ to: 'absent', id: 'letter' });
  const all = await call('list_tasks');
  expect(all).toMatch(/^letter for absent: queued, .* old, no workers$/m);
  expect(all).toMatch(/^vase for dead:clumsy: dead, .* old, .*dropped it$/m);
  expect(await call('list_tasks', { agent: 'clumsy' })).toMatch(/^vase .*$/);
  expect(await call('list_tasks', { agent: 'absent', state: 'dead' })).toBe('There are no such tasks.');
});

test('repeat_task schedules a task, which another server process can list and cancel', async () => {
  const done: string[] = [];
  await hub.work('herald', (task) => void done.push(task.text()));
  const task = { agent: 'herald', task: 'the news', task_id: 'news', time_zone: 'Europe/Berlin' };
  expect(await call('repeat_task', { ...task, cron: 'daily' })).toMatch(/^error: .*five fields/);
  expect(await call('repeat_task', { ...task, cron: '0 7 * * *', time_zone: 'BST' })).toMatch(
    /BST is ambiguous/,
  );
  expect(await call('repeat_task', { ...task, cron: '* * * * * *' })).toMatch(/^Task news is scheduled/);
  await until(() => done.length > 1);
  expect(done.slice(0, 2)).toEqual(['the news', 'the news']);
  const other = await started();
  const listed = (): Promise<string> => call('list_tasks', { agent: 'herald', state: 'delayed' }, {}, other);
  expect(await listed()).toMatch(/^news for herald: .* repeats \* \* \* \* \* \* Europe\/Berlin, next /);
  expect(await call('cancel_task', { task_id: 'news' }, {}, other)).toBe('Task news is cancelled.');
  expect(await listed()).toBe('There are no such tasks.');
  expect(await call('cancel_task', { task_id: 'news' }, {}, other)).toMatch(/^error: .*no open task news/);
  await other.close();
});

test('repeat_task accepts the same schedule twice, but not the id of an ordinary task', async () => {
  const task = { agent: 'crier', task: 'the news', cron: '0 7 1 1 *', time_zone: 'UTC' };
  await call('repeat_task', { ...task, task_id: 'yearly' });
  expect(await call('repeat_task', { ...task, task_id: 'yearly' })).toMatch(/^Task yearly is scheduled/);
  await hub.publish({ to: 'crier', id: 'taken' });
  expect(await call('repeat_task', { ...task, task_id: 'taken' })).toMatch(
    /^error: task taken in crier is not a schedule/,
  );
});

test('get_result returns the result of a slow task, any number of times', async () => {
  const gate = Promise.withResolvers<string>();
  await hub.work('sleepy', (_task, context) => {
    context.progress(20, 'yawning');
    return gate.promise;
  });
  const answer = await call('ask_agent', { agent: 'sleepy', task: 'wake up' });
  expect(answer).toMatch(/^Task \w+ is not done yet. It is at 20 %: yawning. Call get_result/);
  const id = answer.split(' ')[1]!;
  const later = call('get_result', { task_id: id });
  gate.resolve('awake');
  expect(await later).toBe('awake');
  expect(await call('get_result', { task_id: id })).toBe('awake');
  expect(await call('cancel_task', { task_id: id })).toMatch(/^error: .*already ended$/);
});

test('ask_agent reports the error of a failed task, and a mailbox without workers', async () => {
  await hub.work('strict', () => {
    throw new PermanentError('no such file');
  });
  expect(await call('ask_agent', { agent: 'strict', task: 'read x' })).toMatch(/^error: .*no such file$/);
  const answer = await call('ask_agent', { agent: 'nobody', task: 'anything' });
  expect(answer).toContain('nobody has no workers.');
  const id = answer.split(' ')[1]!;
  expect(await call('cancel_task', { task_id: id })).toBe(`Task ${id} is cancelled.`);
  await until(async () => (await hub.getTask({ mailbox: 'nobody', id }))?.state === 'cancelled');
});

test('cancel_task stops the agent that works on the task', async () => {
  const stopped = Promise.withResolvers<void>();
  await hub.work('patient', (_task, { signal }) => {
    signal.addEventListener('abort', () => stopped.resolve());
    return stopped.promise;
  });
  const id = (await call('ask_agent', { agent: 'patient', task: 'wait' })).split(' ')[1]!;
  await until(async () => (await hub.getTask({ mailbox: 'patient', id }))?.state === 'running');
  expect(await call('cancel_task', { task_id: id })).toBe(`Task ${id} is cancelled.`);
  await stopped.promise;
  expect(await finished('get_result', { task_id: id })).toMatch(/^error: .*has been cancelled/);
});

test('a cancelled call leaves its task running, and both list_tasks and a retry lead to the result', async () => {
  const longWait = await started('--wait', '1m');
  const gate = Promise.withResolvers<void>();
  let runs = 0;
  await hub.work('slow', async () => {
    const run = ++runs;
    await gate.promise;
    return `run ${run}`;
  });
  const args = { agent: 'slow', task: 'think' };
  const stop = new AbortController();
  const pending = call('ask_agent', args, { signal: stop.signal }, longWait);
  await until(() => runs === 1);
  const id = await idOfTaskFor('slow');
  stop.abort();
  await expect(pending).rejects.toThrow('aborted');
  expect(await call('list_tasks', { agent: 'slow' }, {}, longWait)).toContain(`${id} for slow: running`);
  gate.resolve();
  const listed = (): Promise<string> => call('list_tasks', { agent: 'slow' }, {}, longWait);
  await until(async () => (await listed()) === `${id} for slow: ended, get_result has the result`);
  expect(await call('ask_agent', args, {}, longWait)).toBe('run 1');
  expect(await call('ask_agent', args, {}, longWait)).toBe('run 2');
  await longWait.close();
});

test('get_result gives the outcome of tasks that another server process has published', async () => {
  const gate = Promise.withResolvers<void>();
  await hub.work('type:later', async (task, context) => {
    context.progress(30, 'waiting');
    await gate.promise;
    if (task.text() === 'bad') throw new PermanentError('no way');
    return 'kept';
  });
  const former = await started('--wait', '0');
  const askAgent = async (task: string): Promise<string> => {
    const id = (await call('ask_agent', { agent: 'type:later', task }, {}, former)).split(' ')[1]!;
    await until(async () => (await hub.getTask({ mailbox: 'type:later', id })) !== undefined);
    return id;
  };
  const [good, bad] = [await askAgent('good'), await askAgent('bad')];
  await former.close();
  await until(async () => (await call('get_result', { task_id: good })).includes('It is at 30 %: waiting'));
  gate.resolve();
  expect(await finished('get_result', { task_id: good })).toBe('kept');
  expect(await finished('get_result', { task_id: good })).toBe('kept');
  expect(await finished('get_result', { task_id: bad })).toMatch(/^error: .*no way$/);
  expect(await call('list_tasks', { agent: 'type:later', state: 'succeeded' })).toContain(good);
});

test('get_result says why there is no result for an unknown task, or for one whose result is not stored whole', async () => {
  await hub.work('forgetful', (task) => (task.id === 'once' ? 'gone'.repeat(10_000) : 'indexed'));
  for (const id of ['once', 'short']) await hub.request({ to: 'forgetful', id });
  await until(async () => (await call('get_result', { task_id: 'short', agent: 'forgetful' })) === 'indexed');
  expect(await finished('get_result', { task_id: 'once' })).toMatch(/^error: .*no unfinished task once/);
  expect(await finished('get_result', { task_id: 'once', agent: 'forgetful' })).toMatch(
    /^error: task once has ended \(succeeded\).*not kept/,
  );
  expect(await finished('get_result', { task_id: 'never', agent: 'forgetful' })).toMatch(
    /^error: the broker knows no task never/,
  );
});

test('the server starts without a broker, and works once the broker is up', async () => {
  const data = join(dir, 'late');
  const first = await ServeProcess.start(data);
  await first.end('SIGKILL');
  const early = await started('--broker', first.grpc);
  expect(await call('list_agents', {}, {}, early)).toMatch(/^error: no broker at /);
  const second = await ServeProcess.start(data, ['--grpc-port', first.grpc.split(':')[1]!]);
  await until(async () => (await call('list_agents', {}, {}, early)).startsWith('No agents are connected'));
  await early.close();
  await second.end('SIGKILL');
});

test('an object or an array as the task reaches the agent as JSON', async () => {
  await hub.work('mirror', (task) => `${task.contentType} ${task.text()}`);
  const askAgent = (task: unknown): Promise<string> => finished('ask_agent', { agent: 'mirror', task });
  expect(await askAgent({ city: 'Köln', days: [1, 2] })).toBe(
    'application/json {"city":"Köln","days":[1,2]}',
  );
  expect(await askAgent(['a', {}])).toBe('application/json ["a",{}]');
  expect(await askAgent('{"a":1}')).toBe('text/plain {"a":1}');
});

test.each([
  ['that the broker keeps', 20_000],
  ['that is too large for the broker to keep', 400_000],
])('a long result %s is truncated, and can be read in full with get_result', async (_kind, repeats) => {
  const whole = 'aé€😀'.repeat(repeats);
  await hub.work(`verbose-${repeats}`, () => whole);
  const pages: string[] = [];
  let answer = await finished('ask_agent', { agent: `verbose-${repeats}`, task: 'tell all' });
  for (;;) {
    const [page = '', note] = answer.split(',[Truncated: ');
    expect(Buffer.byteLength(page)).toBeLessThanOrEqual(40_000);
    pages.push(page);
    if (note === undefined) break;
    answer = await call('get_result', JSON.parse(/{.*}/.exec(note)![0]) as Record<string, unknown>);
  }
  expect(pages.join('') === whole).toBe(true);
});

test.each(['1s', '1m'])(
  'a result that arrives after the MCP client has exited is kept for its agent (--wait %s)',
  async (wait) => {
    const gate = Promise.withResolvers<string>();
    const begun = Promise.withResolvers<void>();
    await hub.work(`thorough ${wait}`, () => {
      begun.resolve();
      return gate.promise;
    });
    const other = await started('--agent', 'reader', '--wait', wait);
    const pending = call('ask_agent', { agent: `thorough ${wait}`, task: 'all of it' }, {}, other);
    pending.catch(() => {});
    await begun.promise;
    // With the short wait the client exits after the call; with the long one, during the call.
    if (wait === '1s') expect(await pending).toContain('not done yet');
    await other.close();
    gate.resolve('done at last');
    for await (const result of hub.results('reader')) {
      expect(result.outcome).toBe('succeeded');
      expect(result.text()).toBe('done at last');
      break;
    }
  },
);
