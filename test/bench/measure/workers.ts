import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import { freePort } from '../../support/nats-server.ts';
import { ServeProcess } from '../../support/serve.ts';
import { median, short } from '../figures.ts';
import type { BatchLoad } from '../load/batches.ts';
import { withNats } from '../nats.ts';
import { childrenOf, cpuOf, residentOf } from '../processes.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { sampled } from '../watch.ts';

const TASK_BYTES = 150;
const BATCH = 100;
const OUTSTANDING = 128;
const SHARDS = 16;
const MAILBOXES = Array.from({ length: 16 }, (_, index) => `planner-${index}`);
const WORKERS = [1, 2, 4];

/** A run, with the CPU time of a task in microseconds, by process. */
interface Run {
  readonly perSecond: number;
  /** The pod: its workers, and the process that supervises them. */
  readonly podUs: number;
  readonly natsUs: number;
  readonly loadUs: number;
  /** How many cores the busiest process of the pod used. */
  readonly busiest: number;
  /** How many cores everything together used, including the clients and NATS. */
  readonly cores: number;
  /** The memory of the pod after the load. */
  readonly rssBytes: number;
}

type Span = { readonly warmMs: number; readonly measureMs: number };

interface Way {
  readonly title: string;
  /** Whether sessions are told to connect to the workers that own their mailboxes. */
  readonly pointed: boolean;
  readonly load: 'nativeLoad' | 'sdkLoad';
}

const WAYS: Readonly<Record<string, Way>> = {
  shared: { title: 'All through the shared port', pointed: false, load: 'nativeLoad' },
  pointed: { title: 'Clients at the owners', pointed: true, load: 'sdkLoad' },
};

const TEXT = `
One pod, \`agenthub serve --workers n\`, whose log is in NATS JetStream (one server, file storage, \`sync_interval: 1s\`). Batches of
${BATCH} tasks of ${TASK_BYTES} bytes go to ${MAILBOXES.length} mailboxes in ${SHARDS} shards; a task counts when its completion is acknowledged. At most
${OUTSTANDING} batches are on their way. One worker is \`agenthub serve\` as it always is: one process.

- **All through the shared port**: a publisher and four sessions that work, at the level of frames, each with a connection, which
  workers get in turn. Nobody is pointed anywhere (\`cluster.address\` is not set), so most tasks go from worker to worker over NATS.
- **Clients at the owners**: the same through the SDK, with a \`connect\` for each mailbox, to the worker that owns it. With
  \`cluster.address\` a connection is pointed there by itself, if it has one busy mailbox. The client costs more, because it
  makes ids, encodes and checks.

**Read it so.** Pod, NATS and clients share the processors of this machine. Where _cores in use_ is close to their number, more
workers can't make it faster here, whatever they would do elsewhere: then the CPU time of a task says what they cost, and _busiest process_
what they win. One worker can't use more than about one core for tasks; workers are for pods where that one is full and other
cores are not. CPU is that of all processes, the one that looks after the workers included; figures are medians of the turns.
`;

/** Measures what it costs, and gains, if several brokers share a port. */
export async function workers(rig: Rig): Promise<Report> {
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 2500, measureMs: 5000 };
  const turns = rig.quick ? 1 : 3;
  const runs = new Map<string, Run[]>();
  for (let turn = 1; turn <= turns; turn++) {
    for (const way of Object.keys(WAYS)) {
      for (const count of WORKERS) {
        const name = nameOf(way, count);
        if (!name.includes(rig.match)) continue;
        rig.tell(`turn ${turn} of ${turns}: ${name}`);
        runs.set(name, [...(runs.get(name) ?? []), await measure(rig, span, WAYS[way]!, count)]);
      }
    }
  }
  const of = (way: string, count: number, figure: keyof Run): number =>
    median((runs.get(nameOf(way, count)) ?? []).map((run) => run[figure]));
  return {
    text: TEXT,
    targets: [],
    tables: Object.entries(WAYS).map(([way, { title }]) => ({
      title,
      columns: [
        'workers',
        'tasks/s',
        'pod, µs a task',
        'NATS, µs a task',
        'clients, µs a task',
        'busiest process of the pod, cores',
        'cores in use',
        'memory of the pod, MiB',
      ],
      rows: WORKERS.map((count) => [
        `${count}`,
        ...(['perSecond', 'podUs', 'natsUs', 'loadUs', 'busiest', 'cores'] as const).map((figure) =>
          short(of(way, count, figure)),
        ),
        short(of(way, count, 'rssBytes') / 2 ** 20),
      ]),
    })),
    charts: Object.entries(WAYS).map(([way, { title }]) => ({
      title: `${title}: CPU of a task`,
      x: 'workers',
      y: 'µs',
      series: (['podUs', 'natsUs', 'loadUs'] as const).map((figure) => ({
        name: { podUs: 'pod', natsUs: 'NATS', loadUs: 'clients' }[figure],
        points: WORKERS.map((count) => [count, of(way, count, figure)] as const),
      })),
    })),
    raw: Object.fromEntries(runs),
  };
}

function nameOf(way: string, count: number): string {
  return `${way}, ${count === 1 ? '1 worker' : `${count} workers`}`;
}

function measure(rig: Rig, span: Span, { pointed, load }: Way, count: number): Promise<Run> {
  return withNats(async (nats) => {
    const port = await freePort();
    const dir = mkdtempSync(join(rig.folder, 'pod-'));
    const flags = {
      'data-log': 'jetstream',
      'nats-servers': nats.url,
      shards: `${SHARDS}`,
      workers: `${count}`,
      'grpc-port': `${port}`,
      'cluster-dead-after-ms': '20s',
      'log-level': 'error',
      ...(pointed ? { 'cluster-address': `127.0.0.1:${port}` } : {}),
    };
    const pod = new ServeProcess(
      dir,
      Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
    );
    try {
      await pod.ready();
      while (!(await settled(pod, count))) await sleep(100);
      const { pid } = JSON.parse(pod.stdout) as { pid: number };
      const processes = [pid, ...childrenOf(pid)];
      const server = nats.pid!;
      return await rig.load(async (maker) => {
        const { output, grown } = await sampled(
          () => Promise.resolve(cpuTimes([...processes, server])),
          () => maker.ask(load, { ...loadOf(port), ...span }),
        );
        const { tasks, ms, loadCpuUs, from, to } = output;
        const used = grown(from, to);
        const each = processes.map((process) => used[process]!);
        const podUs = each.reduce((sum, us) => sum + us, 0);
        const natsUs = used[server]!;
        return {
          perSecond: (tasks / ms) * 1000,
          podUs: podUs / tasks,
          natsUs: natsUs / tasks,
          loadUs: loadCpuUs / tasks,
          busiest: Math.max(...each) / 1000 / ms,
          cores: (podUs + natsUs + loadCpuUs) / 1000 / ms,
          rssBytes: processes.reduce((sum, process) => sum + residentOf(process), 0),
        };
      });
    } finally {
      await pod.end('SIGKILL');
      rmSync(dir, { recursive: true, force: true });
    }
  });
}

function loadOf(port: number): Omit<BatchLoad, keyof Span> {
  return {
    port,
    batch: BATCH,
    taskBytes: TASK_BYTES,
    outstanding: OUTSTANDING,
    mailboxes: MAILBOXES,
    spread: 'batch',
    results: false,
    workers: 4,
    atOwners: true,
  };
}

/** The CPU time of each process. */
function cpuTimes(pids: readonly number[]): Readonly<Record<number, number>> {
  return Object.fromEntries(pids.map((pid) => [pid, cpuOf(pid)]));
}

/** Whether the shards are spread evenly over the workers. */
async function settled(pod: ServeProcess, count: number): Promise<boolean> {
  const response = await fetch(`http://${pod.http}/capacity`);
  const text = await response.text();
  if (!response.ok) return false;
  const { shards } = readCapacity(text);
  const shares = Array.from(
    { length: count },
    (_, index) => shards.filter(({ worker = 1 }) => worker === index + 1).length,
  );
  return shards.length === SHARDS && Math.max(...shares) - Math.min(...shares) <= 1;
}
