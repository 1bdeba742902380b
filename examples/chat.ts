/** `make chat`: starts a broker, the back end of a chat page, and a worker with the support agent. */
import type { ChildProcessByStdio } from 'node:child_process';
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { startBroker } from '../src/client/testing/index.ts';
import { scriptedModel } from './chat/scripted-model.ts';
import { run, say, UsageError } from './crew/program.ts';

const BACKEND = ['uvicorn', 'backend:api', '--port=0', '--no-access-log'];
const WORKER = ['agenthub', 'run', 'agent:app', '--log-level=warning'];

type Child = ChildProcessByStdio<null, null, Readable>;

async function main(python = '.tools/chat/bin/python'): Promise<void> {
  await using open = new AsyncDisposableStack();
  const stop = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stop.abort());
  const stopped = once(stop.signal, 'abort');

  const model = await modelVariables(open);
  // The user of the console is a clerk. The back end has its own token, so a customer can't approve a refund.
  const [clerkToken, backendToken, workerToken] = [randomUUID(), randomUUID(), randomUUID()];
  const folder = await mkdtemp(join(tmpdir(), 'agenthub-chat-'));
  open.defer(() => rm(folder, { recursive: true }));
  const admins = join(folder, 'admin-tokens');
  await writeFile(admins, `${clerkToken} clerk clerks\n`);
  const access = [`--auth-admin-tokens-file=${admins}`, `--auth-tokens=${backendToken},${workerToken}`];
  // With a short grace period, the task of a killed worker is soon delivered again.
  const broker = open.use(await startBroker({ flags: ['--session-grace-ms=500ms', ...access] }));
  open.defer(() => stop.abort());

  // The user's own AGENTHUB_* variables describe another broker.
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('AGENTHUB_'));
  const env = { ...Object.fromEntries(inherited), ...model, AGENTHUB_BROKER_ADDR: broker.address };
  const start = (module: string[], token: string): Child =>
    spawn(resolve(python), ['-m', ...module], {
      cwd: join(import.meta.dirname, 'chat'),
      env: { ...env, AGENTHUB_CLIENT_TOKEN: token, PYTHONPATH: join(import.meta.dirname, 'support') },
      stdio: ['ignore', 'ignore', 'pipe'],
      signal: stop.signal,
      // The tasks end with the broker, so a graceful stop would only delay the exit.
      killSignal: 'SIGKILL',
    });

  say(
    `Console at ${broker.url} where you approve refunds under Questions. Sign in as a clerk with the token ${clerkToken}`,
  );
  await Promise.race([
    stopped,
    broker.failed,
    runBackend(start(BACKEND, backendToken)),
    keepWorkerRunning(() => start(WORKER, workerToken)),
  ]);
}

/** The environment variables that select the agent's model: the one at LLM_URL, or else a scripted one. */
async function modelVariables(open: AsyncDisposableStack): Promise<NodeJS.ProcessEnv> {
  const { LLM_URL, LLM_MODEL, LLM_KEY } = process.env;
  if (LLM_URL && !LLM_MODEL) throw new UsageError('With LLM_URL, also set LLM_MODEL to the name of a model.');
  // The client requires a key, although local servers ignore it.
  if (LLM_URL) return { OPENAI_BASE_URL: LLM_URL, OPENAI_API_KEY: LLM_KEY || 'none' };

  const server = createServer(scriptedModel).listen(0, '127.0.0.1');
  open.defer(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1`;
  return { OPENAI_BASE_URL: url, OPENAI_API_KEY: 'none', LLM_MODEL: 'scripted', no_proxy: '127.0.0.1' };
}

/** Prints the URL of the page, which Uvicorn logs. Rejects when the back end exits. */
async function runBackend(backend: Child): Promise<never> {
  createInterface(backend.stderr).on('line', (line) => {
    const url = /running on (http\S+)/.exec(line)?.[1];
    if (url) say(`Chat at ${url} and reload the page during an answer. Ctrl-C ends the demo.`);
    else if (!line.startsWith('INFO:')) process.stderr.write(`${line}\n`);
  });
  await once(backend, 'close');
  throw new Error('The back end has exited; see its error above.');
}

/** Starts a new worker whenever the last one is killed or stopped. Rejects if a worker fails. */
async function keepWorkerRunning(start: () => Child): Promise<never> {
  for (;;) {
    const worker = start();
    worker.stderr.pipe(process.stderr, { end: false });
    await once(worker, 'spawn');
    say(`Started a worker. Kill it during an answer, and another one continues: kill -9 ${worker.pid!}`);
    const [code] = (await once(worker, 'close')) as [number | null];
    if (code) throw new Error(`The worker has exited with code ${code}; see its error above.`);
  }
}

await run(() => main(...process.argv.slice(2)));
