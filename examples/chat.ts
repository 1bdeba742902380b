/** `make chat`: a chat page whose answers come token by token from a Python agent with a language model. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startBroker } from '../src/client/testing/index.ts';
import { chatBackend } from './chat/backend.ts';
import { run, say } from './crew/program.ts';

const WORKER = join(import.meta.dirname, 'python/chat.py');

async function main(python = 'python3'): Promise<void> {
  await using open = new AsyncDisposableStack();
  const stop = new AbortController();
  open.defer(() => stop.abort());
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stop.abort());
  const stopped = once(stop.signal, 'abort');

  // The backend listens first, because the broker must be told the origin of the page.
  const server = createServer().listen(0, '127.0.0.1');
  open.defer(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

  const data = await mkdtemp(join(tmpdir(), 'agenthub-chat-'));
  open.defer(() => rm(data, { recursive: true, force: true }));
  // With a short grace period, the task of a killed worker is soon delivered again.
  const broker = await startBroker({
    dataDir: data,
    flags: ['--http-cors-origins', origin, '--session-grace-ms', '500ms'],
  });
  // `failed` has the error of a broker that has ended early.
  open.defer(() => broker.stop().catch(() => {}));
  server.on('request', chatBackend(origin, broker.url));

  say(`Chat at ${origin} and reload the page during an answer. Ctrl-C ends the demo.`);
  if (!process.env['LLM_URL']) say('On the first run, the worker downloads its model (270 MB).');
  await Promise.race([stopped, broker.failed, keepWorkerRunning(python, broker.address, stop.signal)]);
}

/** Starts a new worker whenever the last one is killed. Rejects if a worker exits by itself. */
async function keepWorkerRunning(python: string, address: string, stop: AbortSignal): Promise<void> {
  for (let number = 1; !stop.aborted; number++) {
    const name = `worker-${number}`;
    const worker = spawn(python, [WORKER, address, name], {
      stdio: ['ignore', 'ignore', 'inherit'],
      signal: stop,
    });
    await once(worker, 'spawn');
    say(`Started ${name}. Kill it during an answer, and the answer starts over: kill -9 ${worker.pid!}`);
    const [code] = (await once(worker, 'exit')) as [number | null];
    if (code !== null) throw new Error(`${name} has exited with code ${code}; see its error above.`);
  }
}

await run(() => main(...process.argv.slice(2)));
