import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { significant } from '../src/cli/output/format.ts';
import { median } from '../test/bench/figures.ts';
import type { Figures as AgentFigures } from '../test/bench/many-agents/agents.ts';
import { SIZE } from '../test/bench/many-agents/agents.ts';
import { STEADY_RATE } from '../test/bench/many-agents/loads.ts';
import type { ManyAgentsData } from '../test/bench/many-agents/page.ts';
import type { RunInfo } from '../test/bench/report.ts';
import { grid } from '../test/bench/report.ts';
import type { Runs } from '../test/bench/rounds.ts';
import type { Row, ScaleOutData } from '../test/bench/scale-out/rows.ts';
import { findRow, LARGEST, LIMIT, speedups } from '../test/bench/scale-out/rows.ts';
import type { Figures } from '../test/bench/scale-out/samples.ts';

const CONVERSATIONS = [500, 2000, 10_000, 50_000];
const TURNS_PER_MINUTE = 2;
const FLEETS = [1000, 5000, 20_000, 50_000];
const SECONDS_PER_REQUEST = 10;
/** Leaves a broker with 1 GiB room for a backlog, and for the connections of a failed broker. */
const AGENTS_PER_BROKER = 5000;
/** The planned utilization of a core, which leaves room for bursts. */
const BUSY = 0.6;
const HEARTBEATS_PER_SECOND = 2;
/** The size of the cluster in the example for heartbeats. */
const BROKERS = 100;

async function resultsOf<Raw>(benchmark: string): Promise<RunInfo & { readonly raw: Raw }> {
  const file = new URL(`../docs/benchmarks/${benchmark}.json`, import.meta.url);
  return JSON.parse(await readFile(file, 'utf8')) as RunInfo & { readonly raw: Raw };
}

const { raw, machine, date } = await resultsOf<ScaleOutData>('scale-out');
const manyAgents = await resultsOf<ManyAgentsData>('many-agents');
const agentsScaleOut = await resultsOf<Runs<AgentFigures>>('agents-scale-out');
const { shape } = raw;

/** What one operation of a row costs. */
interface Cost {
  /** The operations per second for each core of the brokers. */
  readonly perBrokerCore: number;
  /** CPU time in milliseconds. */
  readonly natsMs: number;
  readonly clientsMs: number;
}

function costOf({ brokers, limit, runs }: Row): Cost {
  // The time that the brokers of a cluster leave unused is a cost of their imbalance. A whole core is not saturated.
  const perCore = ({ perSecond, brokersUs }: Figures): number =>
    limit > LIMIT ? 1e6 / brokersUs : perSecond / (brokers * limit);
  return {
    perBrokerCore: median(runs.map(perCore)),
    natsMs: median(runs.map(({ natsUs }) => natsUs)) / 1000,
    clientsMs: median(runs.map(({ clientsUs }) => clientsUs)) / 1000,
  };
}

function rowOf(name: string): Row {
  const row = findRow(raw.rows, name);
  if (row === undefined)
    throw new Error(`scale-out.json lacks the row "${name}"; run: make bench ONLY=scale-out`);
  return row;
}

const largest = rowOf(`turns on ${LARGEST}`);
const keyed = rowOf(`keyed-turns on ${LARGEST}`);
const oneReplica = costOf(largest);
const threeReplicas = costOf(rowOf(`turns on ${LARGEST} with three replicas`));
const singleBroker = costOf(rowOf('turns on 1 with a whole core'));
const requests = costOf(rowOf(`requests on ${LARGEST}`));

/** The share of a single broker's rate that each broker of a cluster reaches. */
function efficiencyOf(row: Row): number {
  return Math.min(1, median(speedups(raw.rows, row)) / LARGEST);
}

const efficiency = efficiencyOf(largest);
const replicaFactor = oneReplica.perBrokerCore / threeReplicas.perBrokerCore;
// A limited broker puts more tokens of a chat into each commit, so its costs are too low for sizing.
const replicated = {
  ...singleBroker,
  perBrokerCore: singleBroker.perBrokerCore / replicaFactor,
  natsMs: (singleBroker.natsMs * threeReplicas.natsMs) / oneReplica.natsMs,
};
const cluster = { ...replicated, perBrokerCore: replicated.perBrokerCore * efficiency };
const keyedCluster = { ...replicated, perBrokerCore: replicated.perBrokerCore * efficiencyOf(keyed) };

/** The conversations that a broker with one core serves at the planned utilization. */
function conversationsPerBroker({ perBrokerCore }: Cost): number {
  return (perBrokerCore * BUSY * 60) / TURNS_PER_MINUTE;
}

function percent(share: number): string {
  return `${Math.round(share * 100)} %`;
}

/** Costs vary by a third between runs, so a measured cost gets two digits, and an estimate from it only one. */
function rounded(value: number, digits: 1 | 2): string {
  return significant(Number(value.toPrecision(digits)));
}

/** The brokers or cores to provide: a whole number, in coarser steps as it grows. */
function roundedUp(count: number): number {
  let step = 1;
  if (count > 10) step = 5;
  if (count > 50) step = 10;
  return Math.ceil(count / step) * step;
}

/** The cores to provide for this usage. */
function coresFor(usedCores: number): string {
  return `${roundedUp(usedCores / BUSY)}`;
}

function conversationTable(): string {
  const rows = CONVERSATIONS.map((conversations) => {
    const turnsPerSecond = (conversations * TURNS_PER_MINUTE) / 60;
    const fitsOne = conversations <= conversationsPerBroker(replicated);
    return [
      significant(conversations),
      rounded(turnsPerSecond, 2),
      ...[cluster, keyedCluster].map(
        (cost) => `${fitsOne ? 1 : roundedUp(conversations / conversationsPerBroker(cost))}`,
      ),
      coresFor((turnsPerSecond * cluster.natsMs) / 1000),
    ];
  });
  return grid(['conversations', 'turns/s', 'brokers', 'brokers, with serial keys', 'NATS cores'], rows);
}

/** What agents and their requests cost, with three replicas. */
function agentCosts() {
  const { agents, runs, curve } = manyAgents.raw;
  const replicatedRuns = runs['AgentHub, three replicas']!;
  const [single, several] = [1, LARGEST].map(
    (brokers) => agentsScaleOut.raw[`150 agents for each broker on ${brokers}`]!,
  );
  const [empty, large] = [curve[0]!, curve.at(-1)!];
  const usual = curve.filter((point) => point.agents === agents);
  const steadyBroker = usual.find(({ offered }) => offered === STEADY_RATE)!;
  const steadyCores = median(replicatedRuns.map(({ steady }) => steady!.cores));
  const speedup = median(several!.map(({ perSecond }, round) => perSecond / single![round]!.perSecond));
  return {
    rate: median(replicatedRuns.map(({ saturation }) => saturation!.perSecond)),
    share: Math.min(1, speedup / LARGEST),
    natsMs: ((steadyCores - steadyBroker.cores) * 1000) / STEADY_RATE,
    coresPerAgent: (large.cores - empty.cores) / large.agents,
    mibPerAgent: (large.rssMib - empty.rssMib) / large.agents,
    emptyMib: empty.rssMib,
    trafficMib: Math.max(...usual.map(({ rssMib }) => rssMib)) - usual[0]!.rssMib,
    idleAgents: large.agents,
  };
}

const fleet = agentCosts();

function fleetTable(): string {
  const rows = FLEETS.map((agents) => {
    const perSecond = agents / SECONDS_PER_REQUEST;
    const cores = perSecond / fleet.share / fleet.rate + agents * fleet.coresPerAgent;
    const brokers = Math.max(2, Math.ceil(cores / BUSY), Math.ceil(agents / AGENTS_PER_BROKER));
    const mib = fleet.emptyMib + fleet.trafficMib + (agents / brokers) * fleet.mibPerAgent;
    return [
      ...[agents, perSecond, brokers, Math.ceil(mib / 50) * 50].map((value) => significant(value)),
      coresFor(((perSecond / fleet.share) * fleet.natsMs) / 1000),
    ];
  });
  return grid(['agents', 'requests/s', 'brokers', 'RSS of a broker, MiB', 'NATS cores'], rows);
}

function costTable(): string {
  const costs: readonly (readonly [string, Cost])[] = [
    ['a turn on a single broker with a whole core', singleBroker],
    ['a turn, one replica', oneReplica],
    ['a turn, three replicas', threeReplicas],
    ['a turn with a serial key, one replica', costOf(keyed)],
    ['a request without steps, sub-tasks and tokens', requests],
  ];
  return grid(
    ['operation', 'per second and broker core', 'CPU of NATS, ms', 'CPU of TypeScript clients, ms'],
    costs.map(([name, { perBrokerCore, natsMs, clientsMs }]) => [
      name,
      ...[perBrokerCore, natsMs, clientsMs].map((value) => rounded(value, 2)),
    ]),
  );
}

const natsCoresPerBroker = (cluster.perBrokerCore * cluster.natsMs) / 1000;

const page = `# Scalability

<!-- Written by tools/generate-scale-docs.ts from docs/benchmarks and the code; make generate writes it again. -->

The brokers and NATS cores for a number of agents or conversations, and what limits a cluster first. [Size brokers](../operating/tuning.md) shows how to use these estimates.
The estimates come from benchmarks whose largest cluster has ${LARGEST} brokers. Larger clusters have only been simulated.

**All estimates are for three replicas**, as in production. Each broker has one core. Brokers and NATS run at up to ${percent(BUSY)} of their highest rate.
NATS cores are the sum over all servers. The counts are rounded up, and include no spare broker.

## Requests between agents

Each agent has its own connection, and sends a request of ${SIZE} bytes to another agent every ${SECONDS_PER_REQUEST} seconds. The table has at least two brokers. It gives each
at most ${significant(AGENTS_PER_BROKER)} agents, because 1 GiB of memory [limits the connections](../operating/tuning.md#many-agents). The RSS excludes a backlog.

${fleetTable()}

The inputs are from the benchmark [Many agents](../benchmarks/many-agents.md), which ran on ${manyAgents.machine}, on ${manyAgents.date}.

| input | source |
| --- | --- |
| A single broker serves ${rounded(fleet.rate, 2)} requests a second. | The [saturated broker with three replicas](../benchmarks/many-agents.md#saturation). NATS and the agents shared its cores, so the rate is a cautious estimate. |
| A request takes ${rounded(fleet.natsMs, 2)} ms of CPU time in NATS. | The servers of that row at ${STEADY_RATE} requests a second, minus a broker's own usage at that rate. |
| In a cluster, a broker reaches ${percent(fleet.share)} of that rate. The cost in NATS is divided by the same share. | [Requests between agents on ${LARGEST} brokers](../benchmarks/agents-scale-out.md), with one replica. Conversations have [their own share](#costs). |
| A thousand idle agents take ${(fleet.coresPerAgent * 1000).toFixed(2)} cores and ${Math.round(fleet.mibPerAgent * 1000)} MiB. | [A broker with ${significant(fleet.idleAgents)} idle agents](../benchmarks/many-agents.md#cpu-and-memory-of-a-broker-on-nats). It had one replica, but idle agents send no tasks to replicate. |
| A broker takes ${rounded(fleet.emptyMib, 2)} MiB without agents, and traffic adds up to ${rounded(fleet.trafficMib, 1)} MiB. | The same table. |

The estimates assume that a broker's highest rate is independent of its number of agents. The largest fleet under load had ${significant(manyAgents.raw.agents)} agents.

## Conversations

A conversation has ${TURNS_PER_MINUTE} turns a minute. A turn is a task with a prompt of ${shape.promptKb} KB, ${shape.steps} [steps](../guides/steps.md), ${shape.subtasks}
[sub-tasks](../guides/subtasks.md), and ${shape.tokens} tokens, ${shape.gapMs} ms apart, which a web server [reads](../guides/streams.md). Each token is a chunk, as the
adapters of the frameworks emit it. The capabilities have
[\`spread: auto\`](placement.md#partitions).

${conversationTable()}

**These estimates can be wrong by a factor of two**, because they multiply several measured [costs](#costs). Confirm a size with your own load.

A [chat route](../guides/chat.md) gives each turn a serial key. The NATS cores are for turns without keys. Keys raise that [cost](#costs) too.

Up to about ${rounded(conversationsPerBroker(replicated), 1)} conversations, a single broker without partitions is enough. Partitions cost CPU time, because
fewer tasks share a commit, and more of them are relayed between brokers.

### Costs

These medians of the [scale-out benchmark](../benchmarks/scale-out.md) were measured on ${machine}, on ${date}. Unless a row says otherwise, the cluster had ${LARGEST} brokers with ${LIMIT} cores each.
Such limited brokers commit more tokens at once, so the estimates begin with the first row, which has one replica. Two factors apply to that row:

- **Three replicas** multiply the cost of brokers by ${replicaFactor.toFixed(1)}, and that of NATS by ${(threeReplicas.natsMs / oneReplica.natsMs).toFixed(1)}, as in the next two rows.
- **In a cluster**, a broker reaches ${percent(efficiency)} of a single broker's turns, or ${percent(efficiencyOf(keyed))} with serial keys. These shares are only for turns.

${costTable()}

- **For other work**, compare the turn with the request. The difference is the cost of the steps, sub-tasks and tokens.
- **The estimates are linear.** The benchmark shows how the cost of a turn grows with the cluster.
- **The costs vary by a third or more between runs** on one virtual machine.
- **Not included:** TLS, the network, the indexer, and \`sync_interval: always\`.

## What limits first

| limit | where it applies | sign | remedy |
| --- | --- | --- | --- |
| the core of one broker | A capability without partitions has one owner, however many brokers there are. | \`agenthub_event_loop_utilization\` is high on one broker | [\`spread: auto\`](placement.md#partitions) |
| the cores of all brokers | Each broker of a cluster adds about ${rounded(conversationsPerBroker(cluster), 1)} conversations without serial keys. | the same, on all brokers | more brokers |
| the number of shards | Each broker needs a shard. The default of 16 shards is enough for about ${rounded(16 * conversationsPerBroker(cluster), 2)} conversations, or ${rounded(16 * conversationsPerBroker(keyedCluster), 2)} with serial keys. | brokers without shards | more [\`shards\`](../operating/tuning.md#the-number-of-shards), or another [pool](placement.md#pools) |
| the cores of NATS | NATS needs up to ${natsCoresPerBroker.toFixed(1)} cores for each broker that conversations saturate. | latency rises while brokers are not busy | more cores or servers for NATS |
| the disks of NATS | Every replica stores each prompt, step, chunk and result. Three servers with three replicas each write everything. | the same | faster [volumes](nats.md#disk-space), or more servers |
| heartbeats | N brokers receive ${HEARTBEATS_PER_SECOND} N² heartbeats a second: ${significant(HEARTBEATS_PER_SECOND * BROKERS ** 2)} with ${BROKERS} brokers. | CPU time of idle brokers | raise \`cluster.pulseMs\` and \`cluster.deadAfterMs\` together |

## Tuning

Change one setting at a time, and measure its effect.

### Batches and windows

- **Batches** lower the cost per task, and unary calls cost far more than sessions. Publish in batches, and give workers batches or a
  concurrency above 1. Raise \`limits.batchTasks\` and \`grpc.maxMessageBytes\` together.
- **Windows** limit how many tasks a worker has leased. The SDK adapts its window to fast handlers. If you set one, use about
  rate × processing time + 10. A larger window only takes tasks away from other workers.
- **Filters** (\`types\`) are evaluated worker by worker. So give thousands of workers with distinct types a capability each.

### Requests and streams

- A single request waits for two flushes. \`data.sync: interval\` avoids them, but may lose tasks in a power failure.
- The [history](../guides/history.md) costs CPU time for each task, unless it is off.
- A [Python process](../benchmarks/streams.md) reaches its limit before a broker does. Keep many requests in flight, and use more processes.
- JSON takes most of a Go client's CPU time. A payload of bytes is sent without encoding.
- The SDKs send the tokens of all streams together, so a handler need not join them.
- An open console [scans](../internals/events.md#queries) all mailboxes or unfinished tasks every five seconds, so a large backlog slows it.

### Unreliable networks

- If clients are disconnected for longer, as on mobile networks, raise \`session.graceMs\`. Redeliveries then wait as long.
- If nodes freeze, as in a live migration, raise \`cluster.deadAfterMs\`. Failovers then wait as long.
- Keep \`grpc.keepaliveMs\` below the idle timeout of every NAT and proxy on the path.

### Garbage collection

The broker needs no Node options. A busy TypeScript client runs fewer full collections with \`node --initial-old-space-size=256\`.

NATS delays tasks while it collects garbage on cores that it shares with a broker. With \`GOGC=400\` it collects a
quarter as often, and needs up to two and a half times the memory. Set \`GOMEMLIMIT\` with it.
`;

const folder = join(process.argv[2] ?? '.', 'docs/reference');
await mkdir(folder, { recursive: true });
await writeFile(join(folder, 'scale.md'), page);
