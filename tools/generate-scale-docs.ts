import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { significant } from '../src/cli/output/format.ts';
import { churns } from '../test/support/fixtures/churn.ts';

const BROKERS = 100;
const AGENTS = 1_000_000;
const TASKS_PER_SECOND = 1_000_000;
const HEARTBEATS_PER_SECOND = 2;
/** The maximum utilization of a core, which leaves room for bursts. */
const BUSY = 0.6;
const MIB = 2 ** 20;

/** The inputs of the model, and their sources. */
interface Costs {
  /** The brokers' CPU time for a task, in microseconds. */
  readonly taskUs: number;
  /** The CPU time of NATS for a task, in microseconds. */
  readonly natsUs: number;
  /** Messages to NATS per task. */
  readonly messages: number;
  /** Memory of an attached agent, and of an idle broker. */
  readonly agentBytes: number;
  readonly brokerBytes: number;
  /** CPU time for a heartbeat from another broker, at the broker and at NATS, in microseconds. */
  readonly heartbeatUs: number;
  readonly heartbeatNatsUs: number;
  readonly from: readonly string[];
}

interface Spread {
  readonly brokers: number;
  readonly brokersUs: number;
  readonly natsUs: number;
  readonly messages: number;
  readonly rest: {
    readonly received: number;
    readonly sent: number;
    readonly brokersMs: number;
    readonly natsMs: number;
    readonly rssBytes: number;
  };
}

async function measured<T>(name: string): Promise<{ raw: T; date: string; machine: string }> {
  const file = new URL(`../docs/benchmarks/${name}.json`, import.meta.url);
  return JSON.parse(await readFile(file, 'utf8')) as { raw: T; date: string; machine: string };
}

const cluster = await measured<{ readonly spread: readonly Spread[] }>('cluster');
const memory = await measured<{ readonly agent: { readonly rss: number } }>('memory');
const { spread } = cluster.raw;
const largest = spread.at(-1)!;

const costs: Costs = {
  taskUs: largest.brokersUs,
  natsUs: largest.natsUs,
  messages: largest.messages,
  agentBytes: memory.raw.agent.rss,
  brokerBytes: largest.rest.rssBytes,
  heartbeatUs: 50,
  heartbeatNatsUs: 5,
  from: [
    `CPU time and messages per task, and the memory of a broker: [measured](../benchmarks/cluster.md) with ${largest.brokers} brokers on ${cluster.machine}, ${cluster.date}`,
    `Resident memory per agent in a shared session: [measured](../benchmarks/memory.md), ${memory.date}`,
    'A heartbeat from another broker: 50 µs at the receiving broker and 5 µs at NATS, **assumed** from the cost of a few kB of JSON',
  ],
};

/** What a cluster of `brokers` needs, according to the model. */
function model(brokers: number, agents: number, tasksPerSecond: number) {
  const received = HEARTBEATS_PER_SECOND * brokers;
  const heartbeatShare = (received * costs.heartbeatUs) / 1e6;
  return {
    coreShare: (tasksPerSecond * costs.taskUs) / 1e6 / brokers + heartbeatShare,
    heartbeatShare,
    natsCores: (tasksPerSecond * costs.natsUs) / 1e6 + (received * brokers * costs.heartbeatNatsUs) / 1e6,
    natsMessages: tasksPerSecond * costs.messages,
    heartbeatMessages: received * brokers,
    memoryMiB: (costs.brokerBytes + (agents / brokers) * costs.agentBytes) / MIB,
  };
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`;
  return [line(head), line(head.map(() => '---')), ...rows.map(line)].join('\n');
}

function modelTable(): string {
  const rows = [1, 8, 25, BROKERS, 200].map((brokers) => {
    const tasks = (TASKS_PER_SECOND / BROKERS) * brokers;
    const agents = (AGENTS / BROKERS) * brokers;
    const { coreShare, heartbeatShare, natsCores, natsMessages, heartbeatMessages, memoryMiB } = model(
      brokers,
      agents,
      tasks,
    );
    return [
      `${brokers}`,
      significant(agents),
      significant(tasks),
      `${significant(coreShare * 100)} %`,
      `${significant(heartbeatShare * 100)} %`,
      significant(natsCores),
      significant(natsMessages),
      significant(heartbeatMessages),
      significant(memoryMiB),
    ];
  });
  return table(
    [
      'brokers',
      'agents',
      'tasks/s',
      'CPU per broker',
      'of which heartbeats',
      'NATS cores',
      'NATS messages/s for tasks',
      'NATS messages/s for heartbeats',
      'memory per broker, MiB',
    ],
    rows,
  );
}

/** Compares the model with the measurements of small idle clusters. */
function checkTable(): string {
  return table(
    [
      'brokers',
      'messages/s from NATS, measured',
      'heartbeats/s, model',
      'CPU per broker, ms/s, measured',
      'CPU for heartbeats, ms/s, model',
    ],
    spread.map(({ brokers, rest }) => [
      `${brokers}`,
      significant(rest.sent),
      significant(HEARTBEATS_PER_SECOND * brokers * brokers),
      significant(rest.brokersMs / brokers),
      significant(model(brokers, 0, 0).heartbeatShare * 1000),
    ]),
  );
}

function churnTable(shards: number): string {
  const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);
  const rows = churns(BROKERS, shards).map(({ name, steps }) => [
    name,
    `${steps.length}`,
    significant(sum(steps.map(({ moved }) => moved))),
    significant(sum(steps.map(({ least }) => least))),
    `${Math.max(...steps.map(({ moved }) => moved))}`,
    `${Math.max(...steps.map(({ got }) => got))}`,
    `${Math.max(...steps.map(({ uneven }) => uneven))}`,
  ]);
  return table(
    [`${shards} shards`, 'changes', 'shards moved', 'minimum', 'max at once', 'max per broker', 'imbalance'],
    rows,
  );
}

const { coreShare, memoryMiB } = model(BROKERS, AGENTS, TASKS_PER_SECOND);
const needed = Math.ceil(
  (TASKS_PER_SECOND * costs.taskUs) / 1e6 / (BUSY - model(BROKERS, 0, 0).heartbeatShare),
);

const page = `# Scalability

<!-- Written by tools/generate-scale-docs.ts from docs/benchmarks and the code; make generate writes it again. -->

No cluster of ${BROKERS} brokers has been run. This page estimates its resources with a simple model, based on measurements of
small clusters, and shows how the shard assignment code behaves at that size.

## Model

- **CPU.** A task has a fixed cost, wherever its publisher's gateway broker, its shard owner and its worker's gateway broker run.
  A broker is one process and uses one core, which should be at most ${BUSY * 100} % busy.
- **NATS.** Tasks travel in batches, so messages per task fall as load rises. Every broker receives the heartbeats of every
  broker ${HEARTBEATS_PER_SECOND} times per second (\`cluster.pulseMs\`), which makes ${HEARTBEATS_PER_SECOND} N² messages per second.
- **Memory.** Agents are spread evenly over the brokers. Queued tasks need additional memory, up to
  \`limits.memoryHighWaterBytes\`.
- **Shards.** A shard has one owner, and can use at most one core. Configure at least as many shards as brokers, preferably four
  times as many. Partition a capability that needs more than one core with \`spread\` in its placement rule.
- **Not modelled:** TLS, large payloads, the network, cores shared with other programs, and JetStream replicas. Each replica
  repeats the cost of a record for NATS, and three servers are not enough for more than a few hundred streams.

Inputs:

${costs.from.map((line) => `- ${line}.`).join('\n')}

## Estimates

${modelTable()}

With ${significant(AGENTS)} agents and ${significant(TASKS_PER_SECOND)} tasks per second, each of ${BROKERS} brokers is ${significant(coreShare * 100)} % busy and uses ${significant(memoryMiB)} MiB without a
backlog. At ${BUSY * 100} % utilization, ${needed} brokers would carry the same tasks. Heartbeat traffic grows with the square of the number of
brokers. Beyond 300 brokers, raise \`cluster.pulseMs\` and \`cluster.deadAfterMs\` together, at the price of slower failure detection.

## Comparison with measurements

The measurements include all work of idle brokers, and the model only their heartbeats, so the model must not exceed them.

${checkTable()}

## Shard assignment with ${BROKERS} brokers

The tables are computed by \`assign\`, the function that assigns shards in every cluster. Its guarantees in these scenarios are
asserted by \`test/unit/core/placement/churn.test.ts\`.

- **Minimum**: the shards whose broker has left or is draining, plus those that must move to keep the shard counts of any two
  brokers within one of each other. **Imbalance** is the largest such difference.
- **Max at once**: how many logs are replayed at the same time. **Max per broker**: how many of them by one broker.

${churnTable(256)}

${churnTable(1024)}

No shard moves unnecessarily. When a zone fails, its shards are spread over all remaining brokers, so each replays only a few
logs. When the zone returns, shards move back in planned handovers, each with a [short pause](../benchmarks/moves.md) for one
shard. In a rolling update a shard moves about twice: away from the draining broker, and to a new one, because \`assign\` prefers
newer versions.
`;

const folder = join(process.argv[2] ?? '.', 'docs/operating');
await mkdir(folder, { recursive: true });
await writeFile(join(folder, 'scale.md'), page);
