import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { describe, expect, test } from '@jest/globals';
import { Admin, connect, PermanentError } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { CERTIFICATE, KEY } from '../../support/access/certificate.ts';
import { TaskStatus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { Program } from '../../support/clients/program.ts';
import { startProxy } from '../../support/network/proxy.ts';
import { until } from '../../support/inbox.ts';
import { preparePython } from '../../support/clients/python.ts';
import { replacedFile } from '../../support/replaced-file.ts';

/** The time limit of tests that download packages or a model. */
const DOWNLOAD_MS = 300_000;

const python = await preparePython();
const { start } = brokers();

describe('the Python SDK', () => {
  test('the example agents use the event bus and the native session', async () => {
    const broker = await start();
    const output = await python.run('examples/python/agent.py', `127.0.0.1:${broker.embedded.grpcPort}`);
    expect(output).toBe('event bus: HELLO FROM PYTHON\nnative session: 4 words\n');
  });

  test(
    "the wheel has the broker's version, and runs the example in the README",
    async () => {
      const folder = mkdtempSync(join(tmpdir(), 'agenthub-wheel-'));
      const build = ['-m', 'pip', 'wheel', '--quiet', '--no-deps', '--wheel-dir', folder, 'packages/python'];
      await promisify(execFile)(python.path, build);
      const { version } = JSON.parse(readFileSync('package.json', 'utf8')) as { version: string };
      const [wheel = ''] = readdirSync(folder);
      expect(wheel).toBe(`agenthub_broker_client-${version}-py3-none-any.whl`);
      expect(readFileSync(join(folder, wheel), 'latin1')).toContain('.dist-info/licenses/LICENSE');

      const address = `localhost:${(await start()).embedded.grpcPort}`;
      const hub = await connect({ address, agent: 'reader' });
      await hub.work({ capability: 'summarize' }, (task) => ({ summary: task.text().split('. ')[0] }));
      const [, example = ''] = /^```python\n([\s\S]*?)^```/m.exec(readFileSync('README.md', 'utf8')) ?? [];
      // Takes precedence over the installed package.
      const found = `import sys; sys.path.insert(0, "${join(folder, wheel)}")\n`;
      const { stdout } = await python.evaluate(found + example.replace('localhost:50051', address));
      expect(stdout).toBe("{'summary': 'Agents send each other tasks.'}\n");
      await hub.close();
      rmSync(folder, { recursive: true });
    },
    DOWNLOAD_MS,
  );

  test('a worker keeps its tasks across reconnects, publishes once, sees a cancellation, and reports failures', async () => {
    const { grpcPort } = (await start()).embedded;
    const proxy = await startProxy(grpcPort);
    const hub = await connect({ address: `127.0.0.1:${grpcPort}`, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', proxy.address);
    const request = (payload: string, onProgress = (): void => {}) =>
      hub.request({ to: 'patient', payload, backoffMs: 1 }, { onProgress });

    expect((await request('take your time', proxy.cut)).text()).toBe('take your time: done');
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
      'take your time',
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
      { to: 'patient', payload: 'take your time' },
      { onProgress: () => void sleep() },
    );
    expect(await asked).toMatchObject({ attempts: 1 });
    await hub.publish({ to: 'patient', payload: 'end', requester: '' });
    expect(await worker).toBe('take your time\nend\n');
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

  test('publish_batch accepts a batch above the message size limit', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
from agenthub import Hub, task

with Hub("${address}", "reader") as hub:
    hub.work("reader", lambda task, job: None)
    pages = [task("notebook", "x" * 10_000) for _ in range(1000)]
    ack = hub.publish_batch([*pages, task("*")]).result(timeout=20)
    print([each.index for each in ack.recipients])
`);
    expect(stdout).toBe('[1000]\n');
    const hub = await connect({ address, agent: 'asker' });
    let pages = 0;
    for await (const _ of hub.listTasks({ mailbox: 'notebook' })) pages++;
    expect(pages).toBe(1000);
    await hub.close();
  });

  test('a second work() for the same mailbox replaces the handler', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
from agenthub import Hub

with Hub("${address}", "notebook") as hub:
    hub.work("type:think", lambda task, job: "former", concurrency=1)
    print(hub.request("type:think").result(timeout=20).text())
    hub.work("type:think", lambda task, job: "current", concurrency=20)
    print({hub.request("type:think").result(timeout=20).text() for _ in range(20)})
`);
    expect(stdout).toBe("former\n{'current'}\n");
  });

  test('a schedule runs repeatedly, each time with another id', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import queue
from agenthub import Hub

ids = queue.Queue()
with Hub("${address}", "clock") as hub:
    hub.work("clock", lambda task, job: ids.put(task.id))
    hub.publish("clock", id="tick", repeat={"cron": "* * * * * *", "time_zone": "Asia/Tokyo"}).result(timeout=20)
    first, second = ids.get(timeout=20), ids.get(timeout=20)
    print(first < second, first.startswith("tick@"))
`);
    expect(stdout).toBe('True True\n');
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

  test('a request without a worker logs a warning', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import logging
import queue
from logging.handlers import QueueHandler
from agenthub import Hub

said = queue.Queue()
logging.getLogger("agenthub").addHandler(QueueHandler(said))
with Hub("${address}", "novice") as hub:
    hub.request("summarize", "a text", id="a")
    print(said.get(timeout=20).getMessage())
`);
    expect(stdout).toBe('a request for task a is waiting, because there is no worker for summarize\n');
  });

  test('invalid arguments raise at once', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import datetime
from agenthub import Hub

def attempt(call, *arguments):
    try:
        call(*arguments)
    except Exception as error:
        print(error)

async def think(task, job):
    return "thought"

hub = Hub("${address}", "novice")
attempt(hub.work, "novice", lambda task: task.text())
attempt(hub.work, "novice", think)
attempt(hub.publish, "novice", {"since": datetime.timedelta(1)})
attempt(lambda: hub.request("novice", keep_result=True))
attempt(lambda: hub.request("novice", repeat={"cron": "0 7 * * *"}))
attempt(lambda: hub.request("novice", id=17))
attempt(hub.work, "reply:novice", print)
hub.results("novice", print)
attempt(hub.request, "novice")
attempt(hub.request, "novice")
hub.close()
attempt(hub.work, "novice", print)
`);
    const taken =
      'reply:novice already has a reader, perhaps for requests: use another agent for one of them';
    expect(stdout.trimEnd().split('\n')).toEqual([
      'a handler is called with a task and a job: too many positional arguments',
      'an async handler runs on the event loop: call `work` in a coroutine',
      'payload.since is not JSON-serializable: unsupported type timedelta',
      'keep_result needs an explicit id, to request the result again',
      'a task that repeats has many results: publish it with a requester, and read its `results`',
      expect.stringMatching(/^id=17: /),
      'reply:novice has no tasks: use `results`',
      taken,
      taken,
      'the session has ended',
    ]);
  });

  test('result() raises instead of blocking the event loop of the async handlers', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import asyncio
from agenthub import Hub

async def think(task, job):
    return "thought"

async def main():
    async with Hub("${address}", "thinker") as hub:
        hub.work("type:think", think)
        request = hub.request("type:think")
        try:
            request.result(timeout=1)
        except RuntimeError as error:
            print(error)
        print((await request).text(), request.result().text())

asyncio.run(main())
`);
    expect(stdout).toMatch(/^await the request: .*\nthought thought\n$/);
  });

  test('closing never blocks the event loop of the async handlers', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import asyncio
from agenthub import Hub

async def main():
    begun, left = asyncio.Event(), asyncio.Event()

    async def think(task, job):
        begun.set()
        await left.wait()
        return "thought"

    async with Hub("${address}", "asker") as asker:
        with Hub("${address}", "thinker") as hub:
            hub.work("type:think", think)
            request = asker.request("type:think")
            await begun.wait()
            try:
                hub.wait()
            except RuntimeError as error:
                print(error)
        left.set()
        print((await asyncio.wait_for(request, 20)).text())

asyncio.run(main())
`);
    expect(stdout).toMatch(/^`await hub.wait_closed\(\)`: .*\nthought\n$/);
  });

  test('a task is requeued without using an attempt if its event loop has ended', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const worker = python.evaluate(`
import asyncio
import logging
import queue
from logging.handlers import QueueHandler
from agenthub import Hub

said = queue.Queue()
logging.getLogger("agenthub").addHandler(QueueHandler(said))
hub = Hub("${address}", "careless")

async def think(task, job):
    return "thought"

async def main():
    hub.work("type:think", think)

asyncio.run(main())
print("the loop has ended", flush=True)
print(said.get(timeout=20).getMessage())
hub.close()
`);
    // An earlier task could still run on the loop.
    await once(worker.child.stdout!, 'data');
    const hub = await connect({ address, agent: 'asker' });
    const thought = hub.request({ capability: 'think' });
    expect((await worker).stdout).toMatch(/^the loop has ended\ncan't work on type:think, /);
    await hub.work({ capability: 'think' }, () => 'thought');
    expect(await thought).toMatchObject({ attempts: 1, executor: 'asker' });
    await hub.close();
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

  test('a hub trusts the CA that it is given', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'agenthub-python-'));
    const [certFile, keyFile] = [join(dir, 'cert.pem'), join(dir, 'key.pem')];
    writeFileSync(certFile, CERTIFICATE);
    writeFileSync(keyFile, KEY);
    const address = `localhost:${(await start({ tls: { certFile, keyFile } })).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import grpc
from agenthub import Hub

trusted = grpc.ssl_channel_credentials(open("${certFile}", "rb").read())
with Hub("${address}", tls=trusted) as hub:
    hub.work("type:shout", lambda task, job: task.text().upper())
    print(hub.request("type:shout", "hello").result(timeout=20).text())
`);
    expect(stdout).toBe('HELLO\n');
    rmSync(dir, { recursive: true });
  });

  test('a hub reconnects after a silent connection failure', async () => {
    const { grpcPort } = (await start({ session: { heartbeatMs: '500ms' } })).embedded;
    const proxy = await startProxy(grpcPort);
    const hub = await connect({ address: `127.0.0.1:${grpcPort}`, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', proxy.address);
    const stall = (): void => proxy.stall(true);
    const result = await hub.request({ to: 'patient', payload: 'take your time' }, { onProgress: stall });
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

  test('a request fails if its result was already delivered', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'tool' });
    await hub.work('tool', () => 'done');
    const { stdout } = await python.evaluate(`
from agenthub import Hub
from agenthub._requests import requester

requester.GRACE_S = 1
hub = Hub("${address}", "asker")
print(hub.request("tool", id="order-17").result(timeout=20).payload)
print(hub.request("tool", id="order-17").exception(timeout=20))
hub.close()
`);
    expect(stdout).toBe(
      "b'done'\ntask order-17 for tool has ended, and its result was already delivered: choose another id\n",
    );
    await hub.close();
  });

  test('a kept result, including that of a dead letter, can be requested repeatedly with bounded memory', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'tool', logger: false });
    let done = 0;
    await hub.work('tool', (task) => {
      if (task.text() === 'nonsense') throw new PermanentError('no way');
      return `done ${++done}`;
    });
    const { stdout } = await python.evaluate(`
from agenthub import Hub
from agenthub._requests import requester

requester.MAX_REMEMBERED = 1
for _ in range(2):
    hub = Hub("${address}", "asker")
    for _ in range(2):
        print(hub.request("tool", id="order-17", keep_result=True).result(timeout=20).payload)
        print(hub.request("tool", "nonsense", id="order-18", keep_result=True).exception(timeout=20))
    print(len(hub._sender.requester._kept), "remembered")
    hub.close()
`);
    expect(stdout).toBe(`${"b'done 1'\nno way\n".repeat(2)}1 remembered\n`.repeat(2));
    await hub.close();
  });

  test('many kept results are looked up with a few threads', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import threading
from agenthub import Hub, task
from agenthub._requests.requester import Requester

looks = threading.Semaphore(0)
look_up = Requester._look_up
Requester._look_up = lambda *arguments: looks.acquire() and look_up(*arguments)

with Hub("${address}", "asker") as hub:
    hub.publish_batch(task("tool", id=str(number), keep_result=True, requester="first") for number in range(100)).result()
    requests = [hub.request("tool", id=str(number), keep_result=True) for number in range(100)]
    while not all(request.accepted for request in requests):
        pass
    print(threading.active_count() < 50)
    looks.release(100_000)
    hub.work("tool", lambda task, job: task.id)
    print(sum(int(request.result(timeout=20).text()) for request in requests))
`);
    expect(stdout).toBe('True\n4950\n');
  });

  test('handler threads are reused, and end when they are idle', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import threading
import time
from agenthub import Hub
from agenthub._base import threads

threads.IDLE_S = 0.5
with Hub("${address}", "tool") as hub:
    hub.work("tool", lambda task, job: threading.current_thread().name)
    print(len({hub.request("tool").result(timeout=20).text() for _ in range(100)}) < 20)
while any("_work" in thread.name for thread in threading.enumerate()):
    time.sleep(0.1)
`);
    expect(stdout).toBe('True\n');
  });

  test('cancel ends a task whose result is kept', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
from agenthub import Hub, TaskFailedError

with Hub("${address}", "chooser") as hub:
    begun = hub.request("type:search", id="source-9", keep_result=True)
    print(hub.cancel("type:search", "source-9").result(timeout=20))
    for request in begun, hub.request("type:search", id="source-9", keep_result=True):
        try:
            request.result(timeout=20)
        except TaskFailedError as error:
            print(error)
    print(hub.cancel("type:search", "source-9").result(timeout=20))
    print(hub.cancel("type:", "source-9").exception(timeout=20).code)
`);
    expect(stdout).toBe(
      `cancelled\n${'cancelled by chooser\n'.repeat(2)}too_late\nStatusCode.INVALID_ARGUMENT\n`,
    );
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

  test('a handler is not retried when its sub-task has used up its attempts', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker', logger: false });
    await hub.work('inner', () => {
      throw new PermanentError('no idea');
    });
    const { stdout } = await python.evaluate(`
from agenthub import Hub

hub = Hub("${address}", "outer")
hub.work("outer", lambda task, job: hub.request("inner").result(timeout=20).payload)
error = hub.request("outer").exception(timeout=20)
print(error.result.attempts, error.result.error)
hub.close()
`);
    expect(stdout).toMatch(/^1 .*no idea\n$/);
  });

  test('a request gets a result that arrived long before it was made', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    await hub.work('tool', () => 'done');
    await hub.publish({ id: 'order-17', to: 'tool' });
    await hub.close();
    const { stdout } = await python.evaluate(`
import threading
from agenthub import Hub
from agenthub._requests import requester

requester.GRACE_S = 1
returned = threading.Semaphore(0)

hub = Hub("${address}", "asker")
settle = hub._session.settle
hub._session.settle = lambda settlement: settle(settlement) or returned.release()
hub.request("nobody")
for _ in range(4):
    returned.acquire()
print(hub.request("tool", id="order-17").result(timeout=20).payload)
hub.close()
`);
    expect(stdout).toBe("b'done'\n");
  });

  test('a slow token function does not cause a heartbeat timeout', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const { stdout } = await python.evaluate(`
import threading
import time
from agenthub import Hub

def token():
    time.sleep(4)  # longer than between two heartbeats
    return ""

threading.excepthook = lambda failure: print(failure.thread.name, failure.exc_value)
hub = Hub("${address}", "patient", token)
hub.publish("somebody").result(timeout=20)
hub.close()
`);
    expect(stdout).toBe('');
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

  test('close lets running handlers finish', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', address);
    const end = (): unknown => hub.publish({ to: 'patient', payload: 'end', requester: '' });
    const result = await hub.request({ to: 'patient', payload: 'take your time' }, { onProgress: end });
    expect(result.attempts).toBe(1);
    await worker;
    await hub.close();
  });

  test('close lets handlers finish that wait for sub-tasks', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    await hub.work('inner', async () => {
      const isAttached = async (): Promise<boolean> =>
        (await hub.call(Admin.method.listAgents, {})).agents.some(({ mailbox }) => mailbox === 'outer');
      while (await isAttached());
      return 'done';
    });
    const worker = python.evaluate(`
import threading
from agenthub import Hub

hub = Hub("${address}", "outer")

def delegate(task, job):
    request = hub.request("inner")
    threading.Thread(target=hub.close).start()
    return request.result().text()

hub.work("outer", delegate)
hub.wait()
`);
    const result = await hub.request({ to: 'outer' }, { timeoutMs: 30_000 });
    expect([result.text(), result.attempts]).toEqual(['done', 1]);
    await worker;
    await hub.close();
  });

  test('the return value of an aborted handler is discarded, and its task is redelivered', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    const worker = python.evaluate(`
from agenthub import Hub

hub = Hub("${address}", "hasty")

def write(task, job):
    job.progress(1, "begun")
    job.aborted.wait()
    return "half a text"

hub.work("type:write", write)
while not hub._session.held:
    pass
hub.close(grace_s=1)
`);
    const text = hub.request({ capability: 'write' });
    await worker;
    await hub.work({ capability: 'write' }, () => 'a whole text');
    expect(await text).toMatchObject({ attempts: 1, executor: 'asker' });
    expect((await text).text()).toBe('a whole text');
    await hub.close();
  });

  test('aborting a handler cancels its requests', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    const [begun, stopped] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    await hub.work('researcher', (_task, { signal }) => {
      signal.addEventListener('abort', () => stopped.resolve());
      begun.resolve();
      return stopped.promise;
    });
    const worker = python.evaluate(`
import threading
from concurrent.futures import CancelledError
from agenthub import Hub

ended = threading.Event()

def write(task, job):
    try:
        return hub.request("researcher").result()
    except CancelledError:
        ended.set()

with Hub("${address}", "writer") as hub:
    hub.work("writer", write)
    ended.wait()
`);
    const cancelled = new AbortController();
    const asked = hub.request({ to: 'writer' }, { signal: cancelled.signal });
    await begun.promise;
    cancelled.abort();
    await expect(asked).rejects.toMatchObject({ code: 'cancelled' });
    await stopped.promise;
    await worker;
    await hub.close();
  });

  test('the session ends if no handler thread can be started, and the task is redelivered', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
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

  test('the session ends with the refusal if its mailbox is denied', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const worker = python.evaluate(`
from agenthub import Hub

hub = Hub("${address}", "nosy")
hub.work("dead:planner", print)
hub.wait()
`);
    await expect(worker).rejects.toMatchObject({
      stderr: expect.stringContaining('dead:planner was refused'),
    });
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

  test('a handler can extend its time limit, and a hung handler blocks neither other tasks nor the exit', async () => {
    const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
    const hub = await connect({ address, agent: 'asker' });
    const worker = python.run('test/support/programs/worker.py', address);
    // As many as its concurrency.
    const hang = { to: 'patient', payload: 'hang', maxRunMs: 1000, maxAttempts: 1 };
    const hanging = Array.from({ length: 10 }, () => hub.request(hang));
    for (const { status } of await Promise.allSettled(hanging)) expect(status).toBe('rejected');
    expect((await hub.request({ to: 'patient', payload: 'take longer', maxRunMs: 3000 })).attempts).toBe(1);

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

  test(
    'the embedding agent finds an answer that uses other words',
    async () => {
      await python.evaluate('import embedder as e; e.hf_hub_download(e.MODEL, "onnx/model_quantized.onnx")');
      const folder = mkdtempSync(join(tmpdir(), 'agenthub-texts-'));
      writeFileSync(
        join(folder, 'cat.txt'),
        'Our cat sleeps on the sofa most of the day, and hunts at night.',
      );
      writeFileSync(
        join(folder, 'flat.txt'),
        'The landlord has the stairs swept once a week, at his own expense.',
      );
      const args = ['examples/ask.ts', python.path, 'Who pays for the cleaning?', folder];
      const { stdout } = await promisify(execFile)(process.execPath, args);
      expect(stdout).toMatch(/Who pays for the cleaning\?\n\nflat\.txt \(0\.\d\d\): The landlord/);
      rmSync(folder, { recursive: true });
    },
    DOWNLOAD_MS,
  );
});
