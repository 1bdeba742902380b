import { Child } from '../child.ts';
import type { ClientSpec } from '../compare/load/client.ts';
import { WINDOW } from '../compare/load/client.ts';
import type { CompareCalls } from '../compare/load/main.ts';
import type { Running, Start } from '../compare/servers.ts';
import { agentHub, cpuOfServers, jetStream, rabbitMq, redis, withServers } from '../compare/servers.ts';
import { natsVersions, peerVersions } from '../compare/versions.ts';
import { short } from '../figures.ts';
import type { Span } from '../load/meter.ts';
import type { Part } from '../part.ts';
import { durations } from '../report.ts';
import type { Rig } from '../rig.ts';
import { HEAP_OPTION } from '../rig.ts';
import { alternateRows, HEADLINE_MS, tableOf } from '../rounds.ts';
import type { Run } from '../run.ts';
import { measured } from '../run.ts';

const LOAD = { payloadBytes: 256, outstanding: 4000 };
const BATCHES = { client: 'agenthub', batch: 100 } as const;

/** Servers, and the rows that are measured on them. */
const CONTENDERS: readonly (readonly [Start, Readonly<Record<string, ClientSpec>>])[] = [
  [agentHub(), { AgentHub: { client: 'agenthub', batch: 1 } }],
  [agentHub(), { 'AgentHub, batches': BATCHES }],
  [agentHub({ 'history-enabled': 'false' }), { 'AgentHub, batches, no history': BATCHES }],
  [
    rabbitMq(),
    {
      'RabbitMQ, quorum queue': { client: 'rabbitmq', queueType: 'quorum' },
      'RabbitMQ, classic queue': { client: 'rabbitmq', queueType: 'classic' },
    },
  ],
  [redis('everysec'), { BullMQ: { client: 'bullmq' } }],
  [redis('always'), { 'BullMQ, flushed': { client: 'bullmq' } }],
  [jetStream(1, '1s'), { JetStream: { client: 'jetstream' } }],
  [agentHub({}, 3), { 'AgentHub, batches, three replicas': BATCHES }],
];

/** The rows that the README shows. Either queue of RabbitMQ may be the faster one. */
const HEADLINES = ['AgentHub', 'RabbitMQ, quorum queue', 'RabbitMQ, classic queue', 'JetStream'];

const method = (span: Span): string => `
**Small tasks.** One Node process publishes tasks of ${LOAD.payloadBytes} bytes to one queue, and completes them without a result. The
publisher and the worker have a connection each. Up to
${short(LOAD.outstanding)} tasks are unfinished. Except in BullMQ, the worker's window or prefetch is ${WINDOW.toLocaleString('en')}. ${durations(span)}
The first row, RabbitMQ and JetStream are measured for ${HEADLINE_MS / 1000} s instead.

- AgentHub's broker has its default settings: it flushes each task before its acknowledgement, and keeps a [history](../guides/history.md). The first row uses
  \`publish\` and \`work\`, and _batches_ are \`publishBatch\` and \`workBatch\` with ${BATCHES.batch} tasks. The history never makes a task wait, so a
  saturated broker skips tasks and reports a [gap](../guides/history.md#gaps). _In the history_ is the share that it kept, including the warm-up; a longer run keeps less. The peers keep no completed tasks.
- RabbitMQ has publisher confirms and cumulative acknowledgements. Only the quorum queue promises a flush. The two queues share a server.
- BullMQ has bulks of 100 and a concurrency of 200. Redis flushes once a second, or, in the row _flushed_, before each acknowledgement.
- JetStream is a work queue with one message per task, published asynchronously. NATS flushes once a second.
- With _three replicas_, the broker's log is on three NATS servers, whose CPU time is included. The history's indexer does not run.

A peer whose client needs more CPU time than its server may be faster with a client in another language.
Versions: ${[...natsVersions(), ...peerVersions()].join(', ')}.`;

interface Indexed extends Run {
  /** The percentage of the tasks that the history kept. */
  readonly indexed: number | undefined;
}

/** Compares the throughput of small tasks with RabbitMQ, BullMQ and JetStream. */
export async function smallTasks(rig: Rig): Promise<Part> {
  const span = rig.quick ? { warmMs: 300, measureMs: 700 } : { warmMs: 2000, measureMs: 1500 };
  const contenders = CONTENDERS.map(([start, specs]) => {
    const measure = async (running: Running): Promise<Record<string, Indexed>> => {
      const rows: Record<string, Indexed> = {};
      for (const [name, spec] of Object.entries(specs)) {
        const measureMs = HEADLINES.includes(name) && !rig.quick ? HEADLINE_MS : span.measureMs;
        rows[name] = await saturate(running, spec, { ...span, measureMs });
      }
      return rows;
    };
    return [Object.keys(specs).join('; '), () => withServers(rig.folder, start, measure)] as const;
  });
  const runs = await alternateRows(rig, Object.fromEntries(contenders));
  const table = tableOf('Small tasks', runs, {
    'tasks/s': ({ perSecond }) => perSecond,
    'server CPU, µs/task': ({ serversUs }) => serversUs,
    'client CPU, µs/task': ({ clientsUs }) => clientsUs,
    'in the history, %': ({ indexed }) => indexed,
  });
  return { text: method(span), tables: [table], raw: runs };
}

async function saturate(running: Running, spec: ClientSpec, span: Span): Promise<Indexed> {
  const { daemons, httpPort } = running;
  const load = new Child<CompareCalls>('compare/load/main.ts', [HEAP_OPTION]);
  try {
    const options = { ...LOAD, ...span, spec, port: daemons[0].options.port };
    const run = await measured(
      () => cpuOfServers(running),
      () => load.call('saturate', options),
    );
    const hasIndex = httpPort !== undefined && daemons.length === 1;
    return { ...run, indexed: hasIndex ? await indexedAt(httpPort) : undefined };
  } finally {
    load.kill();
  }
}

async function indexedAt(httpPort: number): Promise<number | undefined> {
  const metrics = await (await fetch(`http://127.0.0.1:${httpPort}/metrics`)).text();
  const [added = 0, skipped = 0] = ['added', 'skipped'].map((result) =>
    Number(
      new RegExp(`^agenthub_history_summaries_total{result="${result}"} (\\S+)`, 'm').exec(metrics)?.[1] ?? 0,
    ),
  );
  return added + skipped === 0 ? undefined : (100 * added) / (added + skipped);
}
