import { setTimeout as sleep } from 'node:timers/promises';
import type { NatsServer } from '../../support/nats/server.ts';
import { median, short } from '../figures.ts';
import type { LoadResult } from '../load/meter.ts';
import { agents, standardShape } from '../load/shapes.ts';
import { onReplicas, withNats, withThreeNats } from '../nats.ts';
import { cpuOf } from '../processes.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import type { Usage } from '../usage.ts';
import { sampled } from '../watch.ts';

const TASK_BYTES = 150;
const BATCH = 100;
const OUTSTANDING = 128;
const CANDIDATES = Array.from({ length: 64 }, (_, index) => `planner-${index}`);
const MAILBOXES = 16;

/** Sizes of the clusters over which the mailboxes are spread. */
const SPREAD = [1, 4];
const LARGEST = SPREAD.at(-1)!;

/** As many processes as the largest cluster, to separate the cost of sharing cores from the cost of clustering. */
const INDEPENDENT = `${LARGEST} independent brokers`;
const RELAYED = 'three brokers, relayed';
const WORK_QUEUE = 'JetStream work queue';

/** The total cost per second of all idle brokers. */
interface IdleCost {
  /** Messages to NATS and from NATS. */
  readonly received: number;
  readonly sent: number;
  /** CPU time, in milliseconds. */
  readonly brokersMs: number;
  readonly natsMs: number;
  /** The memory of one broker. */
  readonly rssBytes: number;
}

/** A run, with the CPU time of a task in microseconds, by process. */
interface Run {
  readonly perSecond: number;
  readonly brokersUs: number;
  readonly natsUs: number;
  readonly loadUs: number;
  /** Messages to NATS, per task. */
  readonly messages: number;
  readonly rest?: IdleCost;
}

type Span = { readonly warmMs: number; readonly measureMs: number };

const TEXT = `
The load of [session throughput](native.md), batches of ${BATCH} tasks of ${TASK_BYTES} bytes counted at their acknowledged completion,
through brokers on JetStream (one server, file storage, \`sync_interval: 1s\`). All processes share the cores of one machine,
so CPU time per task is more meaningful than the rate.

- **Spread over n brokers**: each broker owns an equal share of the mailboxes, and their publishers and workers connect to
  it, as \`cluster.sessions\` would direct them. The load grows with the number of brokers.
- **${INDEPENDENT}**: the same processes and load without a cluster. Their extra cost over one broker comes from sharing
  few cores and caches. The extra cost of the cluster over them is the cost of clustering.
- **Three brokers, relayed**: the first broker owns all mailboxes, the publisher connects to the second and the worker to the
  third, so every task crosses NATS twice.
- **JetStream work queue**: no broker. Each task is one message, acknowledged on publish and on consumption (\`nats\` for Node).
- **Replicated**: one broker on three servers with three replicas. **Synced**: one broker on one server with
  \`sync_interval: always\`.

Each broker extends the warm-up by the same time again, because V8 compiles more slowly on shared cores.
`;

/** Measures what a cluster costs, compared with one broker, and with NATS alone. */
export async function cluster(rig: Rig): Promise<Report> {
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 2000, measureMs: 2000 };
  const turns = rig.quick ? 1 : 3;
  const contenders: Readonly<Record<string, () => Promise<Run>>> = {
    ...Object.fromEntries(SPREAD.map((count) => [spreadName(count), () => brokers(rig, span, count, 'all')])),
    [INDEPENDENT]: () => brokers(rig, span, LARGEST, 'each, apart'),
    [RELAYED]: () => brokers(rig, span, 3, 'the first'),
    [WORK_QUEUE]: () => queue(rig, span),
  };
  const runs = new Map<string, Run[]>();
  const safer = { replicated: [] as number[], synced: [] as number[] };
  for (let turn = 1; turn <= turns; turn++) {
    for (const [name, run] of Object.entries(contenders)) {
      if (!name.includes(rig.match)) continue;
      rig.showProgress(`turn ${turn} of ${turns}: ${name}`);
      runs.set(name, [...(runs.get(name) ?? []), await run()]);
    }
    for (const level of ['replicated', 'synced'] as const) {
      if (!level.includes(rig.match)) continue;
      rig.showProgress(`turn ${turn} of ${turns}: ${level}`);
      safer[level].push(await rateAt(rig, span, level));
    }
  }
  const of = (name: string, metric: Exclude<keyof Run, 'rest'>): number =>
    median((runs.get(name) ?? []).map((run) => run[metric]));
  const all = (name: string): number => of(name, 'brokersUs') + of(name, 'natsUs') + of(name, 'loadUs');
  const one = spreadName(1);
  const speedup = of(one, 'perSecond') / of(WORK_QUEUE, 'perSecond');
  return {
    text: TEXT + timing(turns, span),
    results: [
      {
        name: 'Session throughput, one broker on JetStream',
        value: `${short(of(one, 'perSecond'))} tasks/s, ${speedup.toFixed(1)} × a JetStream work queue`,
      },
      {
        name: 'Session throughput, JetStream syncing every write',
        value: `${short(median(safer.synced))} tasks/s`,
      },
      {
        name: 'Session throughput, JetStream with three replicas',
        value: `${short(median(safer.replicated))} tasks/s`,
      },
      {
        name: 'CPU per task relayed through three brokers',
        value: `${(all(RELAYED) / all(one)).toFixed(2)} × one broker`,
      },
      {
        name: `CPU per task in a cluster of ${LARGEST} brokers`,
        value: `${(all(spreadName(LARGEST)) / all(INDEPENDENT)).toFixed(2)} × ${INDEPENDENT}`,
      },
    ],
    tables: [
      {
        title: 'Throughput and cost',
        columns: [
          '',
          'tasks/s',
          'brokers, µs/task',
          'NATS, µs/task',
          'clients, µs/task',
          'NATS messages/task',
        ],
        rows: [...runs.keys()].map((name) => [
          name,
          ...(['perSecond', 'brokersUs', 'natsUs', 'loadUs', 'messages'] as const).map((metric) =>
            short(of(name, metric)),
          ),
        ]),
      },
      {
        title: 'Idle cost per second, all brokers together',
        columns: [
          'brokers',
          'messages to NATS',
          'messages from NATS',
          'CPU brokers, ms',
          'CPU NATS, ms',
          'memory per broker, MiB',
        ],
        rows: SPREAD.map((count) => {
          const rest = medianIdleCost(runs.get(spreadName(count)) ?? []);
          return [
            `${count}`,
            ...(['received', 'sent', 'brokersMs', 'natsMs'] as const).map((metric) =>
              short(rest?.[metric] ?? NaN),
            ),
            short((rest?.rssBytes ?? NaN) / 2 ** 20),
          ];
        }),
      },
    ],
    charts: [
      {
        title: 'CPU per task by number of brokers',
        x: 'brokers',
        y: 'µs',
        series: (['brokersUs', 'natsUs'] as const).map((metric) => ({
          name: metric === 'brokersUs' ? 'brokers' : 'NATS',
          points: SPREAD.map((count) => [count, of(spreadName(count), metric)] as const),
        })),
      },
    ],
    raw: { ...Object.fromEntries(runs), ...safer },
  };
}

function spreadName(count: number): string {
  return count === 1 ? 'spread over 1 broker' : `spread over ${count} brokers`;
}

function medianIdleCost(runs: readonly Run[]): IdleCost | undefined {
  const all = runs.flatMap(({ rest }) => rest ?? []);
  if (all.length === 0) return undefined;
  const middle = (metric: keyof IdleCost): number => median(all.map((rest) => rest[metric]));
  return {
    received: middle('received'),
    sent: middle('sent'),
    brokersMs: middle('brokersMs'),
    natsMs: middle('natsMs'),
    rssBytes: middle('rssBytes'),
  };
}

async function brokers(
  rig: Rig,
  span: Span,
  count: number,
  mailboxesOf: 'the first' | 'all' | 'each, apart',
): Promise<Run> {
  const spread = mailboxesOf !== 'the first';
  const independent = mailboxesOf === 'each, apart';
  return withNats(async (nats, monitor) => {
    const flags = (name: string) => ({
      'data-log': 'jetstream',
      'nats-servers': nats.url,
      'nats-stream-prefix': independent ? name : 'agenthub',
      'cluster-sessions': 'stay',
      'cluster-dead-after-ms': '20s',
    });
    return rig.brokers(flags, count, async (all) => {
      while (!(await settled(all, independent))) await sleep(100);
      const owners = spread ? all : all.slice(0, 1);
      const owned = await Promise.all(owners.map(({ child }) => child.call('owned', CANDIDATES)));
      const each = MAILBOXES / owners.length;
      const mailboxes = owned.flatMap((own, index) =>
        own.slice(independent ? index * each : 0).slice(0, each),
      );
      const rest =
        mailboxesOf === 'all'
          ? await measureIdleCost(nats, monitor, all, rig.quick ? 1000 : 2000)
          : undefined;
      const ports = all.map(({ port }) => port);
      const publisherPorts = spread ? ports : [ports[1 % count]!];
      const workerPorts = spread ? ports : [ports[2 % count]!];
      const run = await rig.load((load) =>
        counted(nats, monitor, all, () =>
          load.call('nativeLoad', {
            warmMs: span.warmMs * (count + 1),
            measureMs: span.measureMs,
            batch: BATCH,
            taskBytes: TASK_BYTES,
            outstanding: OUTSTANDING * (spread ? count : 1),
            spread: 'batch',
            port: ports[0]!,
            publisherPorts,
            workerPorts,
            mailboxes,
            results: false,
          }),
        ),
      );
      return { ...run, ...(rest === undefined ? {} : { rest }) };
    });
  });
}

/** The tasks per second of one broker at that durability level. */
function rateAt(rig: Rig, span: Span, level: 'replicated' | 'synced'): Promise<number> {
  const measure = (flags: Readonly<Record<string, string>>): Promise<number> =>
    rig.broker(flags, async ({ port }) => {
      const load = { ...standardShape(agents(MAILBOXES)), ...span, port, outstanding: OUTSTANDING };
      const { tasks, ms } = await rig.load((child) => child.call('nativeLoad', load));
      return (tasks / ms) * 1000;
    });
  if (level === 'replicated') return withThreeNats((servers) => measure(onReplicas(servers)));
  return withNats((nats) => measure({ ...onReplicas([nats]), 'nats-sync': 'always' }), { sync: 'always' });
}

/** Measures what idle brokers cost. */
async function measureIdleCost(
  nats: NatsServer,
  monitor: string,
  all: readonly RunningBroker[],
  ms: number,
): Promise<IdleCost> {
  const readCounters = async () => {
    const usages = await usagesOf(all);
    const cpuUs = usages.reduce((sum, usage) => sum + usage.cpuUs, 0);
    const { rssBytes } = usages[0]!;
    return {
      ...(await messagesOf(monitor)),
      natsUs: cpuOf(nats.pid!),
      cpuUs,
      rssBytes,
      at: performance.now(),
    };
  };
  const before = await readCounters();
  await sleep(ms);
  const after = await readCounters();
  const seconds = (after.at - before.at) / 1000;
  return {
    received: (after.received - before.received) / seconds,
    sent: (after.sent - before.sent) / seconds,
    brokersMs: (after.cpuUs - before.cpuUs) / 1000 / seconds,
    natsMs: (after.natsUs - before.natsUs) / 1000 / seconds,
    rssBytes: after.rssBytes,
  };
}

function queue(rig: Rig, span: Span): Promise<Run> {
  return withNats((nats, monitor) =>
    rig.load((load) =>
      counted(nats, monitor, [], () =>
        load.call('queueLoad', { ...span, server: nats.url, taskBytes: TASK_BYTES, outstanding: 4096 }),
      ),
    ),
  );
}

/** Whether the shards are spread evenly or, for independent brokers, each serves all of its own. */
async function settled(all: readonly RunningBroker[], independent: boolean): Promise<boolean> {
  const shards = await Promise.all(all.map(({ child }) => child.call('shards', undefined)));
  if (independent) return Math.min(...shards) === 16;
  const sum = shards.reduce((total, some) => total + some, 0);
  return sum === 16 && Math.max(...shards) - Math.min(...shards) <= 1;
}

/** Runs a load and counts its cost. The warm-up is excluded, because its cost grows with the number of brokers. */
async function counted(
  nats: NatsServer,
  monitor: string,
  all: readonly RunningBroker[],
  run: () => Promise<LoadResult>,
): Promise<Run> {
  const readCounters = async () => ({
    brokersUs: (await usagesOf(all)).reduce((sum, { cpuUs }) => sum + cpuUs, 0),
    natsUs: cpuOf(nats.pid!),
    messages: (await messagesOf(monitor)).received,
  });
  const { output, grown } = await sampled(readCounters, run);
  const { tasks, ms, loadCpuUs, from, to } = output;
  const { brokersUs, natsUs, messages } = grown(from, to);
  return {
    perSecond: (tasks / ms) * 1000,
    brokersUs: brokersUs / tasks,
    natsUs: natsUs / tasks,
    loadUs: loadCpuUs / tasks,
    messages: messages / tasks,
  };
}

function usagesOf(all: readonly RunningBroker[]): Promise<Usage[]> {
  return Promise.all(all.map(({ child }) => child.call('usage', { collect: false })));
}

async function messagesOf(monitor: string): Promise<{ received: number; sent: number }> {
  const answer = (await (await fetch(monitor)).json()) as { in_msgs: number; out_msgs: number };
  return { received: answer.in_msgs, sent: answer.out_msgs };
}
