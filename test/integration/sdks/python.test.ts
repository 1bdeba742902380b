import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { describe, expect, test } from '@jest/globals';
import { Admin, connect } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TaskStatus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { Program } from '../../support/clients/program.ts';
import { startProxy } from '../../support/network/proxy.ts';
import { until } from '../../support/inbox.ts';
import { preparePython } from '../../support/clients/python.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const python = await preparePython();
const { start } = brokers();

const startProgram = (file: string, ...args: string[]) =>
  python.start(`test/integration/sdks/python/${file}`, ...args);

describe('the Python SDK', () => {
  test('the example agents use the event bus and the native session', async () => {
    const broker = await start();
    const output = await python.run('examples/python/agent.py', `127.0.0.1:${broker.embedded.grpcPort}`);
    expect(output).toBe('event bus: HELLO FROM PYTHON\nnative session: 4 words\n');
  });

  test('a worker keeps its tasks across reconnects, publishes once, sees a cancellation, and reports failures', async () => {
    const { grpcPort } = (await start()).embedded;
    const proxy = await startProxy(grpcPort);
    const hub = await connect({ address: `127.0.0.1:${grpcPort}`, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', proxy.address);
    const request = (payload: string, onProgress = (): void => {}) =>
      hub.request({ to: 'patient', payload, backoffMs: 1 }, { onProgress });

    expect((await request('outlast the connection', proxy.cut)).text()).toBe('outlast the connection: done');
    expect((await request('fail once')).attempts).toBe(2);
    await request('publish', proxy.cut);
    const notes: string[] = [];
    for await (const { task } of hub.listTasks({ mailbox: 'notebook', includeTask: true }))
      notes.push(task!.text());
    expect(notes.sort((a, b) => Number(a) - Number(b))).toEqual(
      Array.from({ length: 300 }, (_, n) => `${n}`),
    );

    const abandon = new AbortController();
    const endless = hub.request(
      { to: 'patient', payload: 'wait for the end' },
      { signal: abandon.signal, onProgress: () => abandon.abort() },
    );
    await expect(endless).rejects.toMatchObject({ code: 'cancelled' });

    await hub.publish({ to: 'patient', payload: 'end', requester: '' });
    const orders = [
      'outlast the connection',
      'fail once',
      'fail once',
      'publish',
      'wait for the end',
      'aborted',
      'end',
    ];
    // The last two lines are printed by separate threads.
    expect((await worker).trimEnd().split('\n').sort()).toEqual(orders.sort());
    await hub.close();
    await proxy.close();
  });

  test('after an outage longer than the grace period, a worker continues a task that was not redelivered', async () => {
    const { broker, embedded } = await start({ session: { graceMs: '50ms' } });
    const proxy = await startProxy(embedded.grpcPort);
    const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', proxy.address);
    const sleep = async (): Promise<void> => {
      proxy.shut(true);
      await until(() => broker.sessions.size === 1);
      proxy.shut(false);
    };
    const asked = hub.request(
      { to: 'patient', payload: 'outlast the connection' },
      { onProgress: () => void sleep() },
    );
    expect(await asked).toMatchObject({ attempts: 1 });
    await hub.publish({ to: 'patient', payload: 'end', requester: '' });
    expect(await worker).toBe('outlast the connection\nend\n');
    await hub.close();
    await proxy.close();
  });

  test('watch reports task events with and without asyncio, also across a reconnect', async () => {
    const { grpcPort } = (await start()).embedded;
    const proxy = await startProxy(grpcPort);
    const hub = await connect({ address: `127.0.0.1:${grpcPort}`, agent: 'reviewer' });
    const watching = startProgram('watcher.py', proxy.address);
    const lines = createInterface(watching.child.stdout!)[Symbol.asyncIterator]();
    const next = async (): Promise<unknown> => (await lines.next()).value;
    expect(await next()).toBe('queued  a text');
    proxy.cut();
    await hub.work({ capability: 'review' }, () => 'fine');
    expect([await next(), await next()]).toEqual(['running reviewer None', 'succeeded reviewer None']);
    const aborter = new AbortController();
    const request = async (): Promise<void> => {
      while (!aborter.signal.aborted) await hub.request({ capability: 'review', payload: 'another' });
    };
    const asked = request();
    expect(await next()).toMatch(/^(queued|running|succeeded) /);
    aborter.abort();
    await asked;
    expect((await watching).stdout).toMatch(/\n\[\]\nINVALID_ARGUMENT\n$/);
    await hub.close();
    await proxy.close();
  });

  test.each(['cut', 'stall'] as const)(
    'a writer and a reader lose and repeat nothing when a proxy %ss their connections',
    async (fault) => {
      const { grpcPort } = (await start({ session: { heartbeatMs: '500ms' } })).embedded;
      const proxy = await startProxy(grpcPort);
      const program = startProgram('counter.py', proxy.address);
      await once(program.child.stdout!, 'data');
      proxy[fault](true);
      program.child.stdin!.end('\n');
      expect((await program).stdout).toBe('halfway\nTrue succeeded\n');
      await proxy.close();
    },
  );

  test("oversized results, progress reports and batches don't end the session", async () => {
    const broker = await start({ limits: { taskBytes: '1KiB' }, grpc: { maxMessageBytes: '128KiB' } });
    const address = `127.0.0.1:${broker.embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', address);
    const request = (payload: string) => hub.request({ to: 'patient', payload, backoffMs: 1 });

    // The broker refuses the first size, and would end the connection for the second.
    for (const bytes of [2_000, 200_000]) {
      await expect(request(`answer with ${bytes} bytes`)).rejects.toMatchObject({
        message: expect.stringContaining('limits.taskBytes'),
        result: { attempts: 1 },
      });
    }
    expect((await request('say too much')).text()).toMatch(/limits\.taskBytes.*; connections: 1$/);

    await hub.publish({ to: 'patient', payload: 'end', requester: '' });
    await worker;
    await hub.close();
  });

  test('a hub reconnects after a silent connection failure', async () => {
    const { grpcPort } = (await start({ session: { heartbeatMs: '500ms' } })).embedded;
    const proxy = await startProxy(grpcPort);
    const hub = await connect({ address: `127.0.0.1:${grpcPort}`, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', proxy.address);
    const stall = (): void => proxy.stall(true);
    const result = await hub.request(
      { to: 'patient', payload: 'outlast the connection' },
      { onProgress: stall },
    );
    expect(result).toMatchObject({ attempts: 1 });

    await hub.publish({ to: 'patient', payload: 'end', requester: '' });
    await worker;
    await hub.close();
    await proxy.close();
  });

  test('a worker survives whatever its handlers raise, and exits with them', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', address);
    const request = (payload: string) => hub.request({ to: 'patient', payload, backoffMs: 1 });
    expect((await request('exit once')).attempts).toBe(2);
    await request('publish one message twice');
    const notes: string[] = [];
    for await (const { task } of hub.listTasks({ mailbox: 'notebook', includeTask: true }))
      notes.push(task!.text());
    expect(notes).toEqual(['one', 'two']);

    await hub.publish({ to: 'patient', payload: 'wait for the end', requester: '' });
    await hub.publish({ to: 'patient', payload: 'end', requester: '' });
    expect(await worker).toMatch(/aborted\n$/);
    await hub.close();
  });

  test('requests receive progress and outcomes, and can be cancelled', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const former = await connect({ address, agent: 'planner' });
    await former.publish({ id: 'order-17', to: 'tool', payload: 'array' });
    await former.close();

    const output = await python.run('test/support/programs/crew.py', address);
    expect(output.trimEnd().split('\n').sort()).toEqual(
      [
        'busy 1 tool text/plain free',
        'array 1 tool application/json {"vector": [0.5, 1]}',
        'data 1 tool application/json {"model": {"dumped": "json"}, "vector": [0.5, 1]}',
        'set 1 result is not JSON-serializable',
        'nan 1 result is not JSON-serializable',
        'mute 2 Mute',
        'never 1 no such tool',
        'not JSON 1 json.decoder.JSONDecodeError',
        'model without JSON 2 json.decoder.JSONDecodeError',
        'refused',
        'a broadcast has many results: publish it with a requester, and read its `results`',
        'order-17',
        '33 attempt 1 {"so far": "wait"}',
        'aborted',
        'thinker pondered as ponder',
        'timeout',
        'cancelled',
      ].sort(),
    );
  });

  test('a request ignores the interim results of an event bus agent', async () => {
    const broker = await start();
    const bus = new Program(broker);
    const tasks = await bus.tasks('old', ['chat']);
    const answer = startProgram('requester.py', `127.0.0.1:${broker.embedded.grpcPort}`);
    await tasks.next();
    for (const status of [TaskStatus.IN_PROGRESS, TaskStatus.COMPLETED])
      await bus.result({ taskId: 't1', status, executorAgentId: 'old' });
    expect((await answer).stdout).toBe('succeeded\n');
  });

  test('a hub retries while a proxy has no backend, and logs that once', async () => {
    let asked = 0;
    const proxy = createServer((_request, response) => {
      asked++;
      response.writeHead(404).end();
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const worker = startProgram('idle.py', `127.0.0.1:${(proxy.address() as AddressInfo).port}`);
    await Promise.race([worker, until(() => asked > 2)]);
    worker.child.kill('SIGKILL');
    await expect(worker).rejects.toMatchObject({
      signal: 'SIGKILL',
      stderr: expect.stringMatching(/^the connection to .*404.*\n$/),
    });
    proxy.close();
  });

  test('the session ends if no handler thread can be started, and the task is redelivered', async () => {
    const address = `127.0.0.1:${(await start({ session: { graceMs: '500ms' } })).embedded.grpcPort}`;
    const worker = startProgram('without_threads.py', address);
    const hub = await connect({ address, agent: 'asker' });
    const thought = hub.request({ capability: 'think', payload: 'deeply' });
    await expect(worker).rejects.toMatchObject({ stderr: expect.stringContaining('new thread') });
    await hub.work({ capability: 'think' }, (task) => task.text());
    expect((await thought).text()).toBe('deeply');
    await hub.close();
  });

  test('a worker waits while a policy denies its mailbox, and then resumes', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'agenthub-python-'));
    const allow = (work: string): string =>
      replacedFile(
        dir,
        'policy.yaml',
        `rules: [{ who: [loopback], be: ['*'], publish: ['*'], work: [${work}] }]`,
      );
    const broker = await start({ auth: { policyFile: allow('type:think') } });
    const address = `127.0.0.1:${broker.embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    const worker = startProgram('thinker.py', address);
    const detached = new Promise<void>((resolve) => {
      worker.child.stderr!.on('data', (text) => String(text).includes('may not work') && resolve());
    });
    await hub.request({ capability: 'think' });
    allow('');
    await Promise.race([worker, detached]);
    allow('type:think');
    expect((await hub.request({ capability: 'think' })).text()).toBe('thought');
    worker.child.kill('SIGKILL');
    await expect(worker).rejects.toMatchObject({ signal: 'SIGKILL' });
    await hub.close();
    rmSync(dir, { recursive: true });
  });

  test('a worker leaves a draining broker, and returns when it serves again', async () => {
    const broker = await start({ session: { heartbeatMs: '1s' } });
    const address = `127.0.0.1:${broker.embedded.grpcPort}`;
    const worker = startProgram('thinker.py', address);
    const request = async (): Promise<void> => {
      const hub = await connect({ address, agent: 'asker' });
      expect((await hub.request({ capability: 'think' })).text()).toBe('thought');
      await hub.close();
    };
    await request();
    await broker.call(Admin.method.drain, {});
    await until(async () => (await broker.call(Admin.method.drain, { status: true })).sessionsLeft === 0);
    await broker.call(Admin.method.drain, { cancel: true });
    await request();
    worker.child.kill('SIGKILL');
    await expect(worker).rejects.toMatchObject({ signal: 'SIGKILL' });
  });

  test('the session continues with a new token when its token is revoked', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'agenthub-python-'));
    const tokensFile = replacedFile(dir, 'tokens', 'the-former-token');
    const session = { heartbeatMs: '100ms', graceMs: '2s' };
    const token = 'the-token-of-the-asker';
    const address = `127.0.0.1:${(await start({ auth: { tokensFile, tokens: token }, session })).embedded.grpcPort}`;
    const worker = startProgram('renewed_token.py', address, tokensFile);
    const hub = await connect({ address, agent: 'asker', token });
    const renew = (): unknown => replacedFile(dir, 'tokens', 'the-current-token');
    const thought = await hub.request({ capability: 'think' }, { onProgress: renew });
    expect(thought).toMatchObject({ attempts: 1, executor: 'thinker' });
    expect((await hub.request({ capability: 'think' })).text()).toBe('thought');
    await hub.close();
    worker.child.kill('SIGKILL');
    await expect(worker).rejects.toMatchObject({ signal: 'SIGKILL' });
    rmSync(dir, { recursive: true });
  });

  test('a temporarily refused publish is retried', async () => {
    const address = `127.0.0.1:${(await start({ limits: { mailboxDepth: 20 } })).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', address);
    const notes = new Set<string>();
    const published = hub.request(
      { to: 'patient', payload: 'publish' },
      { onProgress: () => hub.work('notebook', (note) => void notes.add(note.text())) },
    );
    expect((await published).attempts).toBe(1);
    await hub.publish({ to: 'patient', payload: 'end', requester: '' });
    await worker;
    await hub.close();
    expect(notes.size).toBe(300);
  });

  test('a hung handler does not block the exit', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', address);
    const hang = { to: 'patient', payload: 'hang', maxRunMs: 500, maxAttempts: 1 };
    await expect(hub.request(hang)).rejects.toMatchObject({ result: { attempts: 1 } });
    await hub.publish({ to: 'patient', payload: 'end', requester: '' });
    expect(await worker).toMatch(/end\n$/);
    await hub.close();
  });

  test('the example fails with an error if there is no broker', async () => {
    const broker = await start();
    const address = `127.0.0.1:${broker.embedded.grpcPort}`;
    await broker.stop();
    await expect(python.run('examples/python/agent.py', address)).rejects.toMatchObject({
      stderr: expect.stringContaining('UNAVAILABLE'),
    });
  });
});
