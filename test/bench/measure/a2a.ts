import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from '../../support/network/ports.ts';
import type { A2ACalls } from '../a2a/main.ts';
import { Child } from '../child.ts';
import { median, short } from '../figures.ts';
import type { Span } from '../load/meter.ts';
import { cpuOf } from '../processes.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import { HEAP_OPTION } from '../rig.ts';
import { sampled } from '../watch.ts';

const PYTHON = join(import.meta.dirname, '../../../.tools/a2a-1/bin/python');
const SERVER = join(import.meta.dirname, '../a2a/server.py');
const MAILBOX = 'type:echo';
const TEXT_BYTES = 100;
const MANY = 32;
/** The many callers come first, because they warm a server up sooner. */
const CALLERS = [MANY, 1];

/** A running agent. */
interface Target {
  readonly url: string;
  /** The CPU time of all its processes so far, in microseconds. */
  cpuUs(): Promise<number>;
}

interface Contender {
  readonly name: string;
  run(rig: Rig, use: (target: Target) => Promise<void>): Promise<void>;
}

interface Run {
  readonly name: string;
  readonly callers: number;
  readonly perSecond: number;
  readonly p50: number;
  readonly p99: number;
  readonly agentCpuUs: number;
  readonly loadCpuUs: number;
}

const FIGURES = ['perSecond', 'p50', 'p99', 'agentCpuUs', 'loadCpuUs'] as const;

const AGENTHUB: Contender = { name: 'AgentHub, file log', run: withBroker };
const IN_MEMORY: Contender = { name: 'Python SDK, in memory', run: (_, use) => withPython([], use) };
const SQLITE: Contender = { name: 'Python SDK, SQLite', run: withSqlite };

const method = (versions: string): string => `
Each caller sends a blocking JSON-RPC \`SendMessage\` with ${TEXT_BYTES} bytes of text over a kept-alive connection, checks that the
response is a completed task with that text as its artifact, and sends the next. The load generator is the same for all agents, and
they alternate. _Agent CPU_ is per task; for AgentHub it is the sum of the broker and the worker.

- **AgentHub** runs with its defaults, so the task and its result are each synced to the file log before the response, and the
  history keeps the task. The worker is a separate process that uses the TypeScript SDK.
- **Python SDK**: one process with ${versions}, uvloop and httptools, without an access log. The executor runs inside the
  server, and reports three events: the task, the artifact and the end. The stores are \`InMemoryTaskStore\`, and
  \`DatabaseTaskStore\` with the default journal and sync settings of SQLite, on the same disk as the file log.
`;

/** Measures A2A's SendMessage beside the server of the official Python SDK. */
export async function a2a(rig: Rig): Promise<Report> {
  const turns = rig.quick ? 1 : 3;
  const span = rig.quick ? { warmMs: 1_000, measureMs: 1_000 } : { warmMs: 1_500, measureMs: 2_500 };
  const contenders = [AGENTHUB, IN_MEMORY, SQLITE].filter(({ name }) => name.includes(rig.match));
  const runs: Run[] = [];
  for (let turn = 1; turn <= turns; turn++) {
    for (const { name, run } of contenders) {
      rig.showProgress(`turn ${turn} of ${turns}: ${name}`);
      await run(rig, (target) =>
        withChild(async (load) => {
          for (const callers of CALLERS) runs.push({ name, ...(await measure(load, target, callers, span)) });
        }),
      );
    }
  }
  const of = ({ name }: Contender, callers: number, figure: (typeof FIGURES)[number]): number =>
    median(runs.filter((run) => run.name === name && run.callers === callers).map((run) => run[figure]));
  const result = (callers: number) => {
    const rate = of(AGENTHUB, callers, 'perSecond');
    const ratio = (other: Contender): string => (rate / of(other, callers, 'perSecond')).toFixed(2);
    return {
      name: `SendMessage to a completed task, durable, ${callersText(callers)}`,
      value: `${short(rate)} tasks/s (${ratio(IN_MEMORY)} × the Python SDK in memory, ${ratio(SQLITE)} × with SQLite)`,
    };
  };
  return {
    text: method(pythonVersions()) + timing(turns, span),
    results: CALLERS.map(result),
    tables: CALLERS.map((callers) => ({
      title: callersText(callers),
      columns: ['', 'tasks/s', 'p50 ms', 'p99 ms', 'agent CPU µs', 'caller CPU µs'],
      rows: contenders.map((one) => [one.name, ...FIGURES.map((figure) => short(of(one, callers, figure)))]),
    })),
    charts: [],
    raw: runs,
  };
}

async function measure(load: Child<A2ACalls>, target: Target, callers: number, span: Span) {
  const { output, grown } = await sampled(
    async () => ({ cpuUs: await target.cpuUs() }),
    () => load.call('send', { ...span, url: target.url, callers, textBytes: TEXT_BYTES }),
  );
  const { tasks, ms, from, to, p50, p99, loadCpuUs } = output;
  const cpu = { agentCpuUs: grown(from, to).cpuUs / tasks, loadCpuUs: loadCpuUs / tasks };
  return { callers, perSecond: (tasks / ms) * 1000, p50, p99, ...cpu };
}

function withBroker(rig: Rig, use: (target: Target) => Promise<void>): Promise<void> {
  return rig.broker({}, ({ child, port, httpPort }) =>
    withChild(async (worker) => {
      const pid = await worker.call('work', { port, mailbox: MAILBOX, concurrency: MANY });
      await use({
        url: `http://127.0.0.1:${httpPort}/a2a/${MAILBOX}/`,
        cpuUs: async () => (await child.call('usage', { collect: false })).cpuUs + cpuOf(pid),
      });
    }),
  );
}

async function withSqlite(rig: Rig, use: (target: Target) => Promise<void>): Promise<void> {
  const dir = mkdtempSync(join(rig.folder, 'sqlite-'));
  try {
    await withPython([join(dir, 'tasks.db')], use);
  } finally {
    rmSync(dir, { recursive: true });
  }
}

async function withPython(args: readonly string[], use: (target: Target) => Promise<void>): Promise<void> {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}/`;
  const server = spawn(PYTHON, [SERVER, `${port}`, ...args], { stdio: ['ignore', 'ignore', 'inherit'] });
  const ended = once(server, 'exit');
  try {
    while (!(await fetch(url).catch(() => false))) {
      if (server.exitCode !== null) throw new Error(`${SERVER} has ended with code ${server.exitCode}`);
      await sleep(50);
    }
    await use({ url, cpuUs: () => Promise.resolve(cpuOf(server.pid!)) });
  } finally {
    server.kill('SIGKILL');
    await ended;
  }
}

async function withChild(use: (child: Child<A2ACalls>) => Promise<void>): Promise<void> {
  const child = new Child<A2ACalls>('a2a/main.ts', [HEAP_OPTION]);
  try {
    await use(child);
  } finally {
    await child.end();
  }
}

function callersText(callers: number): string {
  return callers === 1 ? '1 caller' : `${callers} callers`;
}

function pythonVersions(): string {
  const program = `from importlib.metadata import version; import platform
print(f"Python {platform.python_version()}, a2a-sdk {version('a2a-sdk')}, uvicorn {version('uvicorn')}")`;
  return execFileSync(PYTHON, ['-c', program], { encoding: 'utf8' }).trim();
}
