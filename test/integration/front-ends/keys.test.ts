/** The keys of tasks through the command line, the HTTP API and A2A. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub, ReceivedTask } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import type { Agent } from '../../support/a2a/server.ts';
import { TestA2aServer } from '../../support/a2a/server.ts';
import { next, ServedMailbox } from '../../support/a2a/sidecar.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import type { CommandResult } from '../../support/brokers/terminal.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { WebhookReceiver, webhookSecret } from '../../support/clients/webhook-receiver.ts';

const KEYS = {
  serialKey: 'k',
  ifBusy: 'replace',
  fairnessKey: 'acme',
  fairnessWeight: 3,
  affinityKey: 'gpu',
};

const receiver = new WebhookReceiver();
let broker: TestBroker;
let hub: Hub;
let http: HttpClient;
let address: string;

beforeAll(async () => {
  await receiver.start();
  broker = new TestBroker({
    a2a: { serialMailboxes: 'planner, type:serial-*' },
    webhooks: { allow: [receiver.origin], secrets: webhookSecret() },
  });
  await broker.start();
  address = `127.0.0.1:${broker.embedded.grpcPort}`;
  hub = await connect({ address, env: {}, logger: false });
  http = new HttpClient(broker.embedded.httpPort);
});

afterAll(async () => {
  await hub.close({ graceMs: 0 });
  await broker.remove();
  receiver.close();
});

/** Starts a worker whose handlers run until the test ends them, even if they are aborted. */
async function holdingWorker(mailbox: string) {
  const started: { task: ReceivedTask; signal: AbortSignal; end: () => void }[] = [];
  await hub.work(
    mailbox,
    (task, { signal }) => new Promise<void>((end) => started.push({ task, signal, end })),
  );
  return {
    started,
    async handler(index: number) {
      await until(() => started.length > index);
      return started[index]!;
    },
  };
}

describe('the command line', () => {
  const run = (...args: readonly string[]): Promise<CommandResult> =>
    new TestTerminal().run('task', ...args, '--broker', address);

  async function json(...args: readonly string[]) {
    const { code, stdout, stderr } = await run(...args, '-o', 'json');
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    return JSON.parse(stdout);
  }

  test('task get shows the keys of a waiting task, and of its record in the history', async () => {
    const serial = ['--serial-key', 'k', '--if-busy', 'replace', '--affinity-key', 'gpu'];
    const fair = ['--fairness-key', 'acme', '--fairness-weight', '3'];
    await json('publish', 'shown', 'x', '--id', 'a', ...serial, ...fair);
    const get = ['get', 'a', '--mailbox', 'shown'];
    const rows =
      /serial key +k\nif busy +replace\nfairness key +acme\nfairness weight +3\naffinity key +gpu\n/;
    expect(await json(...get)).toMatchObject({ state: 'queued', ...KEYS });
    expect((await run(...get)).stdout).toMatch(rows);
    await hub.work('shown', () => {});
    await until(async () => 'finishedAt' in (await json(...get)));
    expect(await json(...get)).toMatchObject({ state: 'succeeded', ...KEYS });
    expect((await run(...get)).stdout).toMatch(rows);
  });

  test('task why names the serial key and the task that has it, without control characters', async () => {
    const worker = await holdingWorker('blocked');
    for (const id of ['a', 'b']) await json('publish', 'blocked', 'x', '--id', id, '--key', 'k\u001b[2J');
    await worker.handler(0);
    const why = ['why', 'b', '--mailbox', 'blocked'];
    expect(await json(...why)).toMatchObject({
      serialKey: 'k\u001b[2J',
      wait: { cause: 'serial-key', blockedBy: 'a' },
    });
    const { stdout } = await run(...why);
    expect(stdout).toMatch(/its serial key k.+ is busy: task a has not ended/);
    expect(stdout).toMatch(/blocked by +a\n/);
    expect(stdout).not.toContain('\u001b');
    expect((await run('list', 'blocked')).stdout).toContain('its serial key is busy');
  });

  test('an interrupting task waits for the aborted handler, and starts when that returns', async () => {
    const worker = await holdingWorker('interrupted');
    const waiting = run('publish', 'interrupted', 'x', '--key', 'k', '--wait');
    const first = await worker.handler(0);
    await json('publish', 'interrupted', 'x', '--id', 'b', '--key', 'k', '--if-busy', 'interrupt');
    expect(await waiting).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('interrupted by task b'),
    });
    await until(() => first.signal.aborted);
    expect((await json('why', 'b', '--mailbox', 'interrupted')).why).toContain('handler of an aborted task');
    first.end();
    expect((await worker.handler(1)).task.id).toBe('b');
  });

  test.each([[[]], [['--wait']]])('a rejected task exits with code 5: %j', async (flags) => {
    await json('publish', 'rejecting', 'x', '--key', 'k');
    const result = await run('publish', 'rejecting', 'x', '--key', 'k', '--if-busy', 'reject', ...flags);
    expect(result).toMatchObject({ code: 5, stdout: '' });
  });

  test('all tasks of --lines have the keys', async () => {
    const terminal = new TestTerminal({}, 'one\ntwo\n');
    await terminal.run('task', 'publish', 'lines', '--lines', '--key', 'k', '--broker', address);
    const tasks = await Array.fromAsync(hub.listTasks({ mailbox: 'lines' }));
    expect(tasks.map(({ serialKey }) => serialKey)).toEqual(['k', 'k']);
  });

  test('the runs of a schedule have its keys', async () => {
    const worker = await holdingWorker('repeated');
    await json('publish', 'repeated', 'x', '--id', 's', '--repeat', '* * * * * *', '--key', 'k');
    expect((await worker.handler(0)).task.serialKey).toBe('k');
    await json('cancel', 's', '--mailbox', 'repeated');
  });

  test.each([
    [['--if-busy', 'reject'], '--if-busy requires --serial-key'],
    [['--fairness-weight', '2'], '--fairness-weight requires --fairness-key'],
    [['--key', 'k', '--if-busy', 'drop'], 'queue, replace, interrupt, reject'],
    [['--fairness-key', 'k', '--fairness-weight', '1001'], '--fairness-weight'],
    [['--key', ''], 'must not be empty'],
  ])('task publish refuses %j', async (flags, message) => {
    const { code, stderr } = await run('publish', 'refused', 'x', ...flags);
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining(message) });
  });
});

describe('the HTTP API', () => {
  const query = new URLSearchParams({ ...KEYS, fairnessWeight: '3' }).toString();

  test('a task has its keys while it waits, as a dead letter, and after a replay', async () => {
    const path = await http.publish('documented', 'x', query);
    expect((await http.get(path)).json).toMatchObject({ serialKey: 'k', fairnessKey: 'acme' });
    expect((await http.get(`${path}?payload=true`)).json).toMatchObject(KEYS);
    const failing = await hub.work('documented', () => Promise.reject(new PermanentError('no')));
    const deadLetters = '/v1/mailboxes/documented/dead-letters';
    await until(async () => (await http.get(deadLetters)).json.tasks.length > 0);
    expect((await http.get(`${deadLetters}?payload=true`)).json.tasks).toMatchObject([KEYS]);
    await failing.close();
    const worker = await holdingWorker('documented');
    await http.post(`${deadLetters}/replay`);
    const { task, end } = await worker.handler(0);
    expect(task).toMatchObject(KEYS);
    end();
    await until(async () => (await http.get(path)).json.state === 'succeeded');
    expect((await http.get(path)).json).toMatchObject(KEYS);
  });

  test.each<[string, () => string, Record<string, string>]>([
    ['plain', () => '', {}],
    ['wait', () => '&wait=30s', {}],
    ['events', () => '', { accept: 'text/event-stream' }],
    ['callback', () => `&callback=${receiver.origin}/rejected`, {}],
  ])('a rejected task is a 409, and its id stays free: %s', async (form, more, headers) => {
    const tasks = `/v1/mailboxes/busy-${form}/tasks`;
    const first = await http.publish(`busy-${form}`, 'x', 'serialKey=k');
    const rejecting = `${tasks}?serialKey=k&ifBusy=reject`;
    const id = { 'idempotency-key': `second-${form}` };
    const refused = await http.post(rejecting + more(), 'x', { ...headers, ...id });
    expect([refused.status, refused.json.code, refused.headers.location]).toEqual([
      409,
      'conflict',
      undefined,
    ]);
    await http.post(`${first}/cancel`);
    expect((await http.post(rejecting, 'x', id)).status).toBe(202);
    expect((await http.get(`${tasks}/second-${form}`)).json.state).toBe('queued');
  });

  test('the callback of a rejected task is removed at once', async () => {
    await http.publish('no-callback', 'x', 'serialKey=k');
    const path = `/v1/mailboxes/no-callback/tasks?serialKey=k&ifBusy=reject&callback=${receiver.origin}/none`;
    expect((await http.post(path, 'x', { 'idempotency-key': 'unreported' })).status).toBe(409);
    await using operator = await connect({ address, namespace: '_webhooks', env: {}, logger: false });
    const subscriptions = await Array.fromAsync(operator.listTasks({ includeTask: true }));
    expect(subscriptions.filter(({ task }) => task?.headers['task'] === 'unreported')).toEqual([]);
  });

  test('a repeated request with ifBusy=reject attaches to its own task', async () => {
    const post = () =>
      http.post('/v1/mailboxes/retried/tasks?serialKey=k&ifBusy=reject', 'x', { 'idempotency-key': 'a' });
    expect([(await post()).status, (await post()).status]).toEqual([202, 202]);
  });

  test('a wait for a replaced task returns it as cancelled', async () => {
    const tasks = '/v1/mailboxes/replaced/tasks';
    const waiting = http.post(`${tasks}?serialKey=k&wait=30s`, 'x', { 'idempotency-key': 'a' });
    await until(async () => (await http.get(`${tasks}/a`)).status === 200);
    await http.post(`${tasks}?serialKey=k&ifBusy=replace`, 'x', { 'idempotency-key': 'b' });
    expect((await waiting).json).toMatchObject({ state: 'cancelled', error: 'replaced by task b' });
  });

  test.each([
    ['serialKey=', 'serialKey'],
    ['ifBusy=reject', 'ifBusy'],
    ['serialKey=k&ifBusy=drop', 'ifBusy'],
    ['fairnessWeight=2', 'fairnessWeight'],
    ['fairnessKey=k&fairnessWeight=0', 'fairnessWeight'],
    ['fairnessKey=k&fairnessWeight=1001', 'fairnessWeight'],
  ])('%s is a 400 that names %s', async (parameters, field) => {
    const { status, json } = await http.post(`/v1/mailboxes/refused/tasks?${parameters}`);
    expect([status, json.field]).toEqual([400, field]);
  });

  test('OpenAPI has the keys as parameters and as fields of a task', async () => {
    const { paths, components } = (await http.get('/v1/openapi.json')).json;
    const parameters = paths['/v1/mailboxes/{mailbox}/tasks'].post.parameters.map(({ name }) => name);
    const keys = expect.arrayContaining(Object.keys(KEYS));
    expect([parameters, Object.keys(components.schemas.Task.properties)]).toEqual([keys, keys]);
  });
});

describe('A2A', () => {
  /** Sends a message without waiting, and returns the JSON-RPC response. */
  async function submit(mailbox: string, contextId?: string) {
    const message = { messageId: 'm', role: 'ROLE_USER', parts: [{ text: 'x' }], contextId };
    const params = { message, configuration: { returnImmediately: true } };
    const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'SendMessage', params });
    const headers = { 'content-type': 'application/json', 'a2a-version': '1.0' };
    return (await http.post(`/a2a/${mailbox}/`, body, headers)).json;
  }

  test('the tasks of a context run at the same time, with the context id as their affinity key', async () => {
    const worker = await holdingWorker('type:parallel');
    const { contextId } = (await submit('type:parallel')).result.task;
    await submit('type:parallel', contextId);
    await worker.handler(1);
    const keys = { affinityKey: contextId, serialKey: undefined };
    expect(worker.started.map(({ task }) => task)).toMatchObject([keys, keys]);
  });

  test('each context stays with one replica of work --a2a', async () => {
    const agent: Agent = (turn) => turn.reply('ok');
    await using first = await new ServedMailbox(address, hub, agent).start();
    await using second = await new TestA2aServer(agent).start();
    const sidecar = new TestTerminal();
    const ended = sidecar.run('work', first.name, '--a2a', second.url, '--grace', '0', '--broker', address);
    await until(() => (sidecar.stdout.text + sidecar.stderr.text).includes('Working on'));
    for (const contextId of 'abcabcaabbcc') {
      const { id } = (await submit(first.name, contextId)).result.task;
      await next(hub.events({ mailbox: first.name, id }), 'end');
    }
    sidecar.interrupt();
    await ended;
    const contexts = [first.server, second].map(({ executions }) => [
      ...new Set(executions.map(({ context }) => context.contextId)),
    ]);
    expect(contexts).not.toContainEqual([]);
    expect([contexts.flat().length, new Set(contexts.flat()).size]).toEqual([3, 3]);
  });

  test.each(['planner', 'type:serial-chat'])(
    'the tasks of a context run one at a time in %s, which a2a.serialMailboxes matches',
    async (mailbox) => {
      const worker = await holdingWorker(mailbox);
      await submit(mailbox, 'a');
      const { id } = (await submit(mailbox, 'a')).result.task;
      await submit(mailbox, 'b');
      await worker.handler(1);
      expect(worker.started.map(({ task }) => task.serialKey)).toEqual(['a', 'b']);
      expect((await hub.getTask({ mailbox, id }))?.waitsFor).toBe('serial-key');
      worker.started[0]!.end();
      expect((await worker.handler(2)).task.id).toBe(id);
    },
  );

  test('a context id that is too long is refused as such, and not as a key', async () => {
    await hub.work('type:long', () => {});
    expect((await submit('type:long', 'c'.repeat(1025))).error.message).toContain('context_id');
  });
});
