import { setTimeout as sleep } from 'node:timers/promises';
import type { NatsServer } from '../../support/nats-server.ts';
import { median, short } from '../figures.ts';
import type { Done } from '../load/meter.ts';
import { agents, usual } from '../load/shapes.ts';
import { onReplicas, withNats, withThreeNats } from '../nats.ts';
import { cpuOf } from '../processes.ts';
import type { Report } from '../report.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import type { Usage } from '../usage.ts';
import { sampled } from '../watch.ts';

const TASK_BYTES = 150;
const BATCH = 100;
const OUTSTANDING = 128;
const CANDIDATES = Array.from({ length: 64 }, (_, index) => `planner-${index}`);
const MAILBOXES = 16;

/** Sizes of clusters whose brokers share all mailboxes. */
const SPREAD = [1, 2, 4, 8];

/** As many processes without a cluster, to see what so many of them cost on this machine. */
const APART = '8 clusters of one broker each';

/** What idle brokers cost per second, all of them together. */
interface Rest {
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
  readonly rest?: Rest;
}

type Span = { readonly warmMs: number; readonly measureMs: number };

const TEXT = `
The load of [native sessions](native.md), batches of ${BATCH} tasks of ${TASK_BYTES} bytes to the acknowledged completion,
through brokers whose log is in NATS JetStream (one server, file storage, \`sync_interval: 1s\`). Everything shares the
processors of this machine, so the CPU time of a task says more than the rate.

- **one broker**: publisher, worker and owner at the same one.
- **three brokers**: all mailboxes are owned by the first, the publisher is connected to the second, the worker to the
  third: every task crosses NATS twice.
- **spread over n brokers**: each owns as many of the mailboxes, and who publishes to them and works on them is connected to
  it, as brokers tell sessions to be (\`cluster.sessions\`). Each broker more brings as much load more.
- **${APART}**: as many processes and as much load, but the brokers know nothing of each other. What a task costs
  more there than with one broker is what so many processes cost that take turns on few cores, and find their caches cold. What
  it costs more in a cluster than there is what clustering costs.
- **work queue**: no broker, but a work queue of JetStream with one message per task, published with its acknowledgement and
  acknowledged one by one (\`nats\` for Node): what one would use instead.
- **replicated**, **synced**: one broker, on three servers with a replica each, and on one server with \`sync_interval: always\`.
`;

/** Measures what a cluster costs, compared with one broker, and with NATS alone. */
export async function cluster(rig: Rig): Promise<Report> {
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 2500, measureMs: 5000 };
  const turns = rig.quick ? 1 : 3;
  const contenders: Readonly<Record<string, () => Promise<Run>>> = {
    'one broker, one NATS': () => brokers(rig, span, 1, 'the first'),
    'three brokers, one NATS': () => brokers(rig, span, 3, 'the first'),
    'work queue of JetStream': () => queue(rig, span),
    ...Object.fromEntries(SPREAD.map((count) => [spreadName(count), () => brokers(rig, span, count, 'all')])),
    [APART]: () => brokers(rig, span, 8, 'each, apart'),
  };
  const runs = new Map<string, Run[]>();
  const safer = { replicated: [] as number[], synced: [] as number[] };
  for (let turn = 1; turn <= turns; turn++) {
    for (const [name, run] of Object.entries(contenders)) {
      if (!name.includes(rig.match)) continue;
      rig.tell(`turn ${turn} of ${turns}: ${name}`);
      runs.set(name, [...(runs.get(name) ?? []), await run()]);
    }
    for (const level of ['replicated', 'synced'] as const) {
      if (!level.includes(rig.match)) continue;
      rig.tell(`turn ${turn} of ${turns}: ${level}`);
      safer[level].push(await rateAt(rig, span, level));
    }
  }
  const of = (name: string, figure: Exclude<keyof Run, 'rest'>): number =>
    median((runs.get(name) ?? []).map((run) => run[figure]));
  const all = (name: string): number => of(name, 'brokersUs') + of(name, 'natsUs') + of(name, 'loadUs');
  const [one, three, alone] = Object.keys(contenders) as [string, string, string];
  const speed = of(one, 'perSecond') / of(alone, 'perSecond');
  const cost = all(three) / all(one);
  const growth = all(spreadName(8)) / all(APART);
  const crowding = all(APART) / all(spreadName(1));
  return {
    text: TEXT,
    targets: [
      {
        measure: 'one broker on NATS, durable, to the completion',
        reach: '≥ 250,000 tasks/s, and ≥ 10 × a work queue of JetStream',
        got: `${short(of(one, 'perSecond'))} tasks/s, ${speed.toFixed(1)} ×`,
        reached: of(one, 'perSecond') >= 250_000 && speed >= 10,
      },
      {
        measure: 'the same with NATS synced to disk; and with three replicas',
        reach: '≥ 50,000 tasks/s; reported',
        got: `${short(median(safer.synced))} tasks/s; ${short(median(safer.replicated))} tasks/s`,
        reached: median(safer.synced) >= 50_000,
      },
      {
        measure: 'CPU of a task through three brokers, requester and worker not at its owner',
        reach: '≤ 1.6 × one broker',
        got: `${cost.toFixed(2)} ×`,
        reached: cost <= 1.6,
      },
      {
        measure: 'CPU of a task in a cluster of 8 brokers, beside 8 brokers that know nothing of each other',
        reach: '≤ 1.15 ×',
        got: `${growth.toFixed(2)} × (${(growth * crowding).toFixed(2)} × one broker, which has the machine to itself)`,
        reached: growth <= 1.15,
      },
      {
        measure: 'messages on NATS per task',
        reach: '≤ 0.05',
        got: `${short(of(one, 'messages'))}; three brokers: ${short(of(three, 'messages'))}`,
        reached: Math.max(of(one, 'messages'), of(three, 'messages')) <= 0.05,
      },
    ],
    tables: [
      {
        title: 'Throughput and cost',
        columns: [
          '',
          'tasks/s',
          'brokers, µs a task',
          'NATS, µs a task',
          'load, µs a task',
          'NATS messages a task',
        ],
        rows: [...runs.keys()].map((name) => [
          name,
          ...(['perSecond', 'brokersUs', 'natsUs', 'loadUs', 'messages'] as const).map((figure) =>
            short(of(name, figure)),
          ),
        ]),
      },
      {
        title: 'At rest: what it costs that brokers are there, all together, in a second',
        columns: [
          'brokers',
          'messages to NATS',
          'messages from NATS',
          'CPU brokers, ms',
          'CPU NATS, ms',
          'memory of one, MiB',
        ],
        rows: SPREAD.map((count) => {
          const rest = restOf(runs.get(spreadName(count)) ?? []);
          return [
            `${count}`,
            ...(['received', 'sent', 'brokersMs', 'natsMs'] as const).map((figure) =>
              short(rest?.[figure] ?? NaN),
            ),
            short((rest?.rssBytes ?? NaN) / 2 ** 20),
          ];
        }),
      },
    ],
    charts: [
      {
        title: 'CPU of a task by number of brokers',
        x: 'brokers',
        y: 'µs',
        series: (['brokersUs', 'natsUs'] as const).map((figure) => ({
          name: figure === 'brokersUs' ? 'brokers' : 'NATS',
          points: SPREAD.map((count) => [count, of(spreadName(count), figure)] as const),
        })),
      },
    ],
    raw: {
      ...Object.fromEntries(runs),
      ...safer,
      spread: SPREAD.map((count) => ({
        brokers: count,
        brokersUs: of(spreadName(count), 'brokersUs'),
        natsUs: of(spreadName(count), 'natsUs'),
        messages: of(spreadName(count), 'messages'),
        perSecond: of(spreadName(count), 'perSecond'),
        rest: restOf(runs.get(spreadName(count)) ?? []),
      })),
    },
  };
}

function spreadName(count: number): string {
  return count === 1 ? 'spread over 1 broker' : `spread over ${count} brokers`;
}

function restOf(runs: readonly Run[]): Rest | undefined {
  const all = runs.flatMap(({ rest }) => rest ?? []);
  if (all.length === 0) return undefined;
  const middle = (figure: keyof Rest): number => median(all.map((rest) => rest[figure]));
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
  const apart = mailboxesOf === 'each, apart';
  return withNats(async (nats, monitor) => {
    const flags = (name: string) => ({
      'data-log': 'jetstream',
      'nats-servers': nats.url,
      'nats-stream-prefix': apart ? name : 'agenthub',
      'cluster-sessions': 'stay',
      'cluster-dead-after-ms': '20s',
    });
    return rig.brokers(flags, count, async (all) => {
      while (!(await settled(all, apart))) await sleep(100);
      const owners = spread ? all : all.slice(0, 1);
      const owned = await Promise.all(owners.map(({ child }) => child.ask('owned', CANDIDATES)));
      const each = MAILBOXES / owners.length;
      const mailboxes = owned.flatMap((own, index) => own.slice(apart ? index * each : 0).slice(0, each));
      const rest = spread ? await resting(nats, monitor, all, rig.quick ? 1000 : 4000) : undefined;
      const ports = all.map(({ port }) => port);
      const publisherPorts = spread ? ports : [ports[1 % count]!];
      const workerPorts = spread ? ports : [ports[2 % count]!];
      const run = await rig.load((load) =>
        counted(nats, monitor, all, () =>
          load.ask('nativeLoad', {
            // Under load, V8 compiles for five seconds, and longer if brokers share the processors.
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

/** The tasks per second of one broker whose log is as durable as that. */
function rateAt(rig: Rig, span: Span, level: 'replicated' | 'synced'): Promise<number> {
  const measure = (flags: Readonly<Record<string, string>>): Promise<number> =>
    rig.broker(flags, async ({ port }) => {
      const load = { ...usual(agents(MAILBOXES)), ...span, port, outstanding: OUTSTANDING };
      const { tasks, ms } = await rig.load((child) => child.ask('nativeLoad', load));
      return (tasks / ms) * 1000;
    });
  if (level === 'replicated') return withThreeNats((servers) => measure(onReplicas(servers)));
  return withNats((nats) => measure({ ...onReplicas([nats]), 'nats-sync': 'always' }), { sync: 'always' });
}

/** Measures what idle brokers cost. */
async function resting(
  nats: NatsServer,
  monitor: string,
  all: readonly RunningBroker[],
  ms: number,
): Promise<Rest> {
  const look = async () => {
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
  const before = await look();
  await sleep(ms);
  const after = await look();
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
        load.ask('queueLoad', { ...span, server: nats.url, taskBytes: TASK_BYTES, outstanding: 4096 }),
      ),
    ),
  );
}

/** Whether the shards are spread evenly, or, if the brokers are apart, each serves all of its own. */
async function settled(all: readonly RunningBroker[], apart: boolean): Promise<boolean> {
  const shards = await Promise.all(all.map(({ child }) => child.ask('shards', undefined)));
  if (apart) return Math.min(...shards) === 16;
  const sum = shards.reduce((total, some) => total + some, 0);
  return sum === 16 && Math.max(...shards) - Math.min(...shards) <= 1;
}

/**
 * Runs a load, and counts what it costs in the measured time. The warm-up would cost more, the more brokers there are.
 */
async function counted(
  nats: NatsServer,
  monitor: string,
  all: readonly RunningBroker[],
  run: () => Promise<Done>,
): Promise<Run> {
  const look = async () => ({
    brokersUs: (await usagesOf(all)).reduce((sum, { cpuUs }) => sum + cpuUs, 0),
    natsUs: cpuOf(nats.pid!),
    messages: (await messagesOf(monitor)).received,
  });
  const { output, grown } = await sampled(look, run);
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
  return Promise.all(all.map(({ child }) => child.ask('usage', { collect: false })));
}

async function messagesOf(monitor: string): Promise<{ received: number; sent: number }> {
  const answer = (await (await fetch(monitor)).json()) as { in_msgs: number; out_msgs: number };
  return { received: answer.in_msgs, sent: answer.out_msgs };
}
