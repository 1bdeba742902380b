import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import { freePort } from '../../support/network/ports.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';
import { median, short } from '../figures.ts';
import type { BatchLoad } from '../load/batches.ts';
import { withNats } from '../nats.ts';
import { childrenOf, cpuOf, residentOf } from '../processes.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import { sampled } from '../watch.ts';

const TASK_BYTES = 150;
const BATCH = 100;
const OUTSTANDING = 128;
const SHARDS = 16;
const MAILBOXES = Array.from({ length: 16 }, (_, index) => `planner-${index}`);
const WORKERS = [1, 2];

/** A run, with the CPU time of a task in microseconds, by process. */
interface Run {
  readonly perSecond: number;
  /** The pod: its broker processes and their supervisor. */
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

interface Scenario {
  readonly title: string;
  /** Whether sessions are redirected to the process that owns their mailbox. */
  readonly pointed: boolean;
  readonly load: 'nativeLoad' | 'sdkLoad';
}

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  shared: { title: 'Shared port', pointed: false, load: 'nativeLoad' },
  pointed: { title: 'Clients at the owners', pointed: true, load: 'sdkLoad' },
};

const TEXT = `
One pod, \`agenthub serve --workers n\`, on JetStream (one server, file storage, \`sync_interval: 1s\`). Batches of ${BATCH} tasks of
${TASK_BYTES} bytes go to ${MAILBOXES.length} mailboxes in ${SHARDS} shards, at most ${OUTSTANDING} batches at a time. A task counts when its completion is
acknowledged. With \`--workers 1\` the broker is a single process without a supervisor.

- **Shared port**: one publisher and four worker sessions send prepared frames. Their connections are distributed round-robin
  over the processes. \`cluster.address\` is not set, so no session is redirected, and most tasks are relayed over NATS.
- **Clients at the owners**: the same load through the SDK, with one connection per mailbox to the process that owns it. With
  \`cluster.address\`, a connection with one busy mailbox is redirected there automatically. The SDK costs more CPU, because it
  generates ids, and encodes and validates tasks.

The pod, NATS and the clients share the cores of one machine. Where _cores in use_ approaches their number, more processes cannot
raise the rate here. CPU per task then shows what they cost, and _busiest process_ what they gain: one process uses at most about
one core. The CPU time of the pod includes the supervisor.
`;

/** Measures the cost and the gain of several broker processes behind one port. */
export async function workers(rig: Rig): Promise<Report> {
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 3000, measureMs: 2000 };
  const turns = rig.quick ? 1 : 3;
  const runs = new Map<string, Run[]>();
  for (let turn = 1; turn <= turns; turn++) {
    for (const scenario of Object.keys(SCENARIOS)) {
      for (const count of WORKERS) {
        const name = nameOf(scenario, count);
        if (!name.includes(rig.match)) continue;
        rig.showProgress(`turn ${turn} of ${turns}: ${name}`);
        runs.set(name, [...(runs.get(name) ?? []), await measure(rig, span, SCENARIOS[scenario]!, count)]);
      }
    }
  }
  const of = (scenario: string, count: number, metric: keyof Run): number =>
    median((runs.get(nameOf(scenario, count)) ?? []).map((run) => run[metric]));
  return {
    text: TEXT + timing(turns, span),
    results: Object.entries(SCENARIOS).map(([scenario, { title }]) => ({
      name: `CPU per task with two processes: ${title.toLowerCase()}`,
      value: `${(of(scenario, 2, 'podUs') / of(scenario, 1, 'podUs')).toFixed(2)} × one process`,
    })),
    tables: Object.entries(SCENARIOS).map(([scenario, { title }]) => ({
      title,
      columns: [
        'processes',
        'tasks/s',
        'pod, µs/task',
        'NATS, µs/task',
        'clients, µs/task',
        'busiest process of the pod, cores',
        'cores in use',
        'memory of the pod, MiB',
      ],
      rows: WORKERS.map((count) => [
        `${count}`,
        ...(['perSecond', 'podUs', 'natsUs', 'loadUs', 'busiest', 'cores'] as const).map((metric) =>
          short(of(scenario, count, metric)),
        ),
        short(of(scenario, count, 'rssBytes') / 2 ** 20),
      ]),
    })),
    charts: Object.entries(SCENARIOS).map(([scenario, { title }]) => ({
      title: `${title}: CPU per task`,
      x: 'processes',
      y: 'µs',
      series: (['podUs', 'natsUs', 'loadUs'] as const).map((metric) => ({
        name: { podUs: 'pod', natsUs: 'NATS', loadUs: 'clients' }[metric],
        points: WORKERS.map((count) => [count, of(scenario, count, metric)] as const),
      })),
    })),
    raw: Object.fromEntries(runs),
  };
}

function nameOf(scenario: string, count: number): string {
  return `${scenario}, --workers ${count}`;
}

function measure(rig: Rig, span: Span, { pointed, load }: Scenario, count: number): Promise<Run> {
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
      return await rig.load(async (generator) => {
        const { output, grown } = await sampled(
          () => Promise.resolve(cpuTimes([...processes, server])),
          () => generator.call(load, { ...loadOf(port), ...span }),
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

/** Whether the shards are spread evenly over the processes. */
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
