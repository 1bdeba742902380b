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

  test('pending publishes are sent before exit, and refusals are logged', async () => {
    const address = `127.0.0.1:${(await start({ limits: { taskBytes: '1KiB' } })).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    const { stderr } = await python.evaluate(`
from agenthub import Hub

hub = Hub("${address}", "hasty")
hub.publish("notebook", b"x" * 2000)
hub.publish("notebook", "a note")
`);
    expect(stderr).toContain('limits.taskBytes');
    const notes: string[] = [];
    for await (const { task } of hub.listTasks({ mailbox: 'notebook', includeTask: true }))
      notes.push(task!.text());
    expect(notes).toEqual(['a note']);
    await hub.close();
  });

  test('a forked process is told to create its own Hub, and can exit', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import os
import sys
from agenthub import Hub

with Hub("${address}", "parent") as hub:
    hub.publish("notebook").result(timeout=20)
    if not (child := os.fork()):
        try:
            hub.request("notebook")
        except RuntimeError as error:
            sys.exit("create a Hub after the fork" not in str(error))
    print(os.waitpid(child, 0)[1])
`);
    expect(stdout).toBe('0\n');
  });

  test('watch reports task events with and without asyncio, also across a reconnect', async () => {
    const { grpcPort } = (await start()).embedded;
    const proxy = await startProxy(grpcPort);
    const hub = await connect({ address: `127.0.0.1:${grpcPort}`, agent: 'reviewer' });
    const watching = python.evaluate(`
import asyncio
from agenthub import Hub

def tell(event):
    print(event.state, event.executor, event.task and event.task.text(), flush=True)
    return event.state == "succeeded"

async def main(hub):
    async for event in hub.watch("type:review", types=["review"]):
        if tell(event):
            return

with Hub("${proxy.address}", "spy") as hub:
    events = hub.watch("type:review", types=["review"])
    hub.publish("type:review", "no review", type="other")
    hub.publish("type:review", "a text")
    any(map(tell, events))
    asyncio.run(main(hub))
print(list(events))
try:
    Hub("${proxy.address}", "spy").watch("*")
except Exception as error:
    print(error.code().name)
`);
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

  test('a hub skips an unreachable address, requires a durability, filters by type, and cancels tasks', async () => {
    const port = (await start({ data: { log: 'memory' } })).embedded.grpcPort;
    const address = `127.0.0.1:${port}`;
    const down = await startProxy(port);
    down.shut(true);
    const { stdout } = await python
      .evaluate(
        `
from agenthub import Hub

with Hub("${down.address}, ${address}", "reviewer", durability="memory") as hub:
    hub.work("type:review", lambda task, job: f"reviewed {task.type}", types=["text"])
    hub.work("type:review", lambda task, job: f"seen {task.type}", types=["image", "film"])
    hub.publish("type:review", type="song", id="17").result(timeout=20)
    print([hub.request("type:review", type=type).result(timeout=20).text() for type in ("text", "film")])
    print([hub.cancel("type:review", id).result(timeout=20) for id in ("17", "17", "18")])
    print(hub.cancel("", "17").exception(timeout=20))
with Hub("${address}", durability="synced") as hub:
    print(hub.publish("type:review").exception(timeout=20))
`,
      )
      .finally(() => down.close());
    expect(stdout.split('\n')).toEqual([
      "['reviewed text', 'seen film']",
      "['cancelled', 'too_late', 'not_found']",
      expect.stringContaining('mailbox'),
      expect.stringContaining('durability of this broker is "memory"'),
      '',
    ]);
  });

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
    expect((await request('say too much')).text()).toMatch(/grpc\.maxMessageBytes .*; connections: 1$/);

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
    const answer = python.evaluate(`
from agenthub import Hub

hub = Hub("127.0.0.1:${broker.embedded.grpcPort}", "asker")
print(hub.request("old", id="t1", type="chat").result(timeout=20).outcome)
hub.close()
`);
    await tasks.next();
    for (const status of [TaskStatus.IN_PROGRESS, TaskStatus.COMPLETED])
      await bus.result({ taskId: 't1', status, executorAgentId: 'old' });
    expect((await answer).stdout).toBe('succeeded\n');
  });

  test('a HubError has the details of the refusal', async () => {
    const { embedded } = await start({
      auth: { tokens: ['a-token-that-is-known'] },
      limits: { taskBytes: '1KiB' },
    });
    const { stdout } = await python.evaluate(`
import pickle
from agenthub import Hub, HubError

def refused(token, mailbox, payload):
    hub = Hub("127.0.0.1:${embedded.grpcPort}", "asker", token)
    try:
        hub.publish(mailbox, payload).result(timeout=20)
    except HubError as error:
        error = pickle.loads(pickle.dumps(error))
        print(error.code.name, error.field, error.limit, error, sep="|")
    hub.close()

refused("a-token-that-is-known", "tool", "x" * 2000)
refused("a-token-that-is-known", "type:", "")
refused("a-token-that-is-not-known", "tool", "")
`);
    expect(stdout.split('\n')).toEqual([
      expect.stringMatching(/^RESOURCE_EXHAUSTED[|].*[|]limits.taskBytes[|]the task has/),
      expect.stringMatching(/^INVALID_ARGUMENT[|]task.to[|][|].*capability/),
      expect.stringMatching(/^UNAUTHENTICATED[|]{3}the token is not known/),
      '',
    ]);
  });

  test('a hub retries while a proxy has no backend, and logs that once', async () => {
    let asked = 0;
    const proxy = createServer((_request, response) => {
      asked++;
      response.writeHead(404).end();
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const worker = python.evaluate(`
from agenthub import Hub

Hub("127.0.0.1:${(proxy.address() as AddressInfo).port}", "patient").wait()
`);
    await Promise.race([worker, until(() => asked > 2)]);
    worker.child.kill('SIGKILL');
    await expect(worker).rejects.toMatchObject({
      signal: 'SIGKILL',
      stderr: expect.stringMatching(/^the connection to .*404.*\n$/),
    });
    proxy.close();
  });

  test('Ctrl-C closes the hub gracefully', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import signal
import sys
import threading
import traceback
from agenthub import Hub

def interrupt(main=threading.main_thread().ident):
    while "join" not in [frame.name for frame in traceback.extract_stack(sys._current_frames()[main])]:
        pass
    signal.pthread_kill(main, signal.SIGINT)

hub = Hub("${address}", "patient")
threading.Thread(target=interrupt).start()
hub.wait()
print("ended")
`);
    expect(stdout).toBe('ended\n');
  });

  test('the session ends if no handler thread can be started, and the task is redelivered', async () => {
    const address = `127.0.0.1:${(await start({ session: { graceMs: '500ms' } })).embedded.grpcPort}`;
    const worker = python.evaluate(`
import threading
from agenthub import Hub

def exhausted(thread):
    raise RuntimeError("can't start new thread")

hub = Hub("${address}", "exhausted")
hub.publish("somebody").result()
threading.Thread.start = exhausted
hub.work("type:think", lambda task, job: task.payload)
hub.wait()
`);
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
    const worker = python.evaluate(`
from agenthub import Hub
from agenthub._connection import session

session.DENIED_RETRY_MS = 100
hub = Hub("${address}", "thinker")
hub.work("type:think", lambda task, job: "thought")
hub.wait()
`);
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

  test('a hub ends with its event loop, and raises a refusal in wait_closed', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import asyncio
import signal
from agenthub import Hub

async def main():
    hub = Hub("${address}", "nosy")
    hub.work("dead:planner", print)
    try:
        await hub.wait_closed()
    except RuntimeError as error:
        print(error)
    asyncio.get_running_loop().call_soon(signal.raise_signal, signal.SIGINT)
    await Hub("${address}", "patient").wait_closed()

try:
    asyncio.run(main())
except KeyboardInterrupt:
    print("ended")
`);
    expect(stdout).toMatch(/^dead:planner was refused: .*\nended\n$/);
  });

  test('a worker leaves a draining broker, and returns when it serves again', async () => {
    const broker = await start({ session: { heartbeatMs: '1s' } });
    const address = `127.0.0.1:${broker.embedded.grpcPort}`;
    const worker = python.evaluate(`
from agenthub import Hub

hub = Hub("${address}", "thinker")
hub.work("type:think", lambda task, job: "thought")
hub.wait()
`);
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
    const address = `127.0.0.1:${(await start({ auth: { tokensFile }, session })).embedded.grpcPort}`;
    const worker = python.evaluate(`
import threading
from agenthub import Hub

renewed = threading.Event()

failures = iter([OSError("it is being replaced")])

def token():
    token = open("${tokensFile}").read()
    if token == "the-current-token":
        for failure in failures:
            raise failure
        renewed.set()
    return token + "\\n"

def think(task, job):
    job.progress(1)
    renewed.wait()
    return "thought"

hub = Hub("${address}", "thinker", token)
hub.work("type:think", think)
hub.wait()
`);
    const hub = await connect({ address, agent: 'asker' });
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
