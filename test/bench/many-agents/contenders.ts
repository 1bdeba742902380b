import { join } from 'node:path';
import { checkRepeats } from '../../support/brokers/run-logs.ts';
import { COMPILED } from '../../support/brokers/serve.ts';
import { freePort } from '../../support/network/ports.ts';
import { Daemon } from '../compare/daemon.ts';
import { checkQueueMembers, checkStreamReplicas } from '../compare/replicas.ts';
import type { Start, Sync } from '../compare/servers.ts';
import { agentHub, jetStream, rabbitMq, redis, withServers } from '../compare/servers.ts';
import type { Client, Figures, Load, Streams } from './agents.ts';
import { runFleet } from './agents.ts';
import { programOf } from './build.ts';
import type { LoadName } from './loads.ts';
import { usageOf } from './loads.ts';

/** A row of the tables. */
export interface Contender {
  readonly name: string;
  readonly start: Start;
  readonly client: Client;
  readonly loads: readonly LoadName[];
  /** Whether its saturation is measured for longer. */
  readonly isHeadline: boolean;
  /** Runs after the loads. @throws Error if the servers don't have the replicas that the name states. */
  readonly check?: (server: Daemon, agents: number) => Promise<void>;
}

/** The figures of a contender in one round. */
export type Run = Readonly<Partial<Record<LoadName, Figures>>>;

/** The rows that the ratios compare. */
export const AGENTHUB = 'AgentHub';
export const REDIS = 'Redis Streams';
export const JETSTREAM = 'JetStream';
export const UNFLUSHED_JETSTREAM = `${JETSTREAM}, unflushed`;
export const BARE = 'bare grpc-js';

/** The rows on three servers have this in their names. */
export const REPLICATED = 'three replicas';
export const REPLICATED_AGENTHUB = `${AGENTHUB}, ${REPLICATED}`;
const REPLICAS = 3;

const ALL_LOADS: readonly LoadName[] = ['saturation', 'light', 'steady', 'slow'];
const FAST_HANDLERS: readonly LoadName[] = ['saturation', 'light', 'steady'];

/** The kinds of queues. The server's default is version 2 of classic queues, which have a store each. */
const QUEUES = {
  'classic queues': { start: rabbitMq(), queue: {} },
  'classic queues of version 1': { start: rabbitMq(), queue: { 'x-queue-version': 1 } },
  'classic queues with a shared store': { start: rabbitMq(['queue_index_embed_msgs_below = 0']), queue: {} },
  'quorum queues': { start: rabbitMq(), queue: { 'x-queue-type': 'quorum' } },
} as const;

type QueueKind = keyof typeof QUEUES;

/** The fastest design for JetStream that stores requests, answers and their acknowledgements. */
export const STREAMS: Streams = {
  agentsEach: 100,
  retention: 'workqueue',
  consumersInMemory: true,
  pulls: false,
  replicas: 1,
  consumerReplicas: 1,
  movesLeaders: false,
};

/** How the slower designs differ. With limits retention, only the consumer knows the acknowledgements. */
const OTHER_STREAMS: Readonly<Record<string, Partial<Streams>>> = {
  'a stream for each agent': { agentsEach: 1 },
  'a stream for 1,000 agents': { agentsEach: 1000 },
  'pull consumers': { pulls: true },
  'consumers in files': { consumersInMemory: false },
  'consumers in files, limits retention': { consumersInMemory: false, retention: 'limits' },
};

/** A design for JetStream on three servers. */
type Cluster = Streams & Pick<Client, 'spreads'>;

/** The fastest design with replicated consumers. */
export const REPLICATED_CONSUMERS: Cluster = {
  ...STREAMS,
  retention: 'limits',
  replicas: REPLICAS,
  consumerReplicas: REPLICAS,
  movesLeaders: true,
};

const CLUSTERS: Readonly<Record<string, Cluster>> = {
  [`${JETSTREAM}, ${REPLICATED}`]: REPLICATED_CONSUMERS,
  [`${JETSTREAM}, ${REPLICATED}, unreplicated consumers`]: { ...REPLICATED_CONSUMERS, consumerReplicas: 1 },
};

/** How the slower designs on three servers differ. */
const OTHER_CLUSTERS: Readonly<Record<string, Partial<Cluster>>> = {
  'a stream for 10 agents': { agentsEach: 10 },
  'a stream for 1,000 agents': { agentsEach: 1000 },
  'consumers in files': { consumersInMemory: false },
  'balanced leaders': { spreads: true },
  'elected leaders': { spreads: true, movesLeaders: false },
};

/** The rows of the page. RabbitMQ has its fastest configuration with stored answers, and its fastest of all. */
export const CONTENDERS: readonly Contender[] = [
  { name: AGENTHUB, start: agentHub(), client: { system: 'agenthub' }, loads: ALL_LOADS, isHeadline: true },
  { name: REDIS, start: redis('always'), client: { system: 'redis' }, loads: ALL_LOADS, isHeadline: true },
  onJetStream(JETSTREAM, STREAMS),
  { ...onJetStream(UNFLUSHED_JETSTREAM, STREAMS, '1s'), loads: ['saturation'], isHeadline: false },
  onRabbitMq('quorum queues', true),
  { ...onRabbitMq('quorum queues', false), loads: ['saturation'], isHeadline: false },
  {
    name: BARE,
    start: bareRelay,
    client: { system: 'bare' },
    // Only the requests in flight would limit its rate with slow handlers.
    loads: FAST_HANDLERS,
    isHeadline: false,
  },
  {
    name: REPLICATED_AGENTHUB,
    start: agentHub({}, REPLICAS),
    client: { system: 'agenthub' },
    loads: FAST_HANDLERS,
    isHeadline: false,
  },
  ...Object.entries(CLUSTERS).map(([name, cluster]) => onJetStreamCluster(name, cluster)),
  {
    ...onJetStreamCluster(`${JETSTREAM}, ${REPLICATED}, unflushed`, REPLICATED_CONSUMERS, '1s'),
    loads: ['saturation'],
  },
  onRabbitMqCluster(true),
];

/** The rows of the page, and the other configurations of JetStream and RabbitMQ. */
export const VARIANTS: readonly Contender[] = [
  ...CONTENDERS.filter(({ client }) => client.system !== 'rabbitmq'),
  ...Object.entries(OTHER_STREAMS).map(([name, other]) =>
    onJetStream(`${JETSTREAM}, ${name}`, { ...STREAMS, ...other }),
  ),
  ...(Object.keys(QUEUES) as QueueKind[]).flatMap((kind) => [
    onRabbitMq(kind, true),
    onRabbitMq(kind, false),
  ]),
  ...Object.entries(CLUSTERS).flatMap(([row, cluster]) =>
    Object.entries(OTHER_CLUSTERS).map(([name, other]) =>
      onJetStreamCluster(`${row}, ${name}`, { ...cluster, ...other }),
    ),
  ),
  // A work queue refuses consumers that have fewer replicas than the stream.
  onJetStreamCluster(`${JETSTREAM}, ${REPLICATED}, work queues`, {
    ...REPLICATED_CONSUMERS,
    retention: 'workqueue',
  }),
  onRabbitMqCluster(true),
  onRabbitMqCluster(false),
];

/** Measures loads of a contender on new servers, which keep their data below `folder`. */
export async function runContender(
  folder: string,
  { start, client, check }: Contender,
  agents: number,
  loads: readonly (readonly [LoadName, Load])[],
): Promise<Run> {
  const program = await programOf(folder);
  return withServers(folder, start, async ({ daemons, httpPort }) => {
    const used = client.spreads === true ? daemons : [daemons[0]];
    const addresses = used.map(({ options }) => `127.0.0.1:${options.port}`);
    const run = await runFleet(
      program,
      { ...client, addresses, agents, loads: Object.fromEntries(loads) },
      usageOf(daemons),
    );
    if (client.system === 'agenthub' && httpPort !== undefined) await checkRepeats(httpPort);
    await check?.(daemons[0], agents);
    return run;
  });
}

function onJetStream(name: string, streams: Streams, sync?: Sync): Contender {
  return {
    name,
    start: jetStream(1, sync),
    client: { system: 'jetstream', streams },
    loads: ALL_LOADS,
    isHeadline: true,
  };
}

function onRabbitMq(kind: QueueKind, storesAnswers: boolean): Contender {
  const { start, queue } = QUEUES[kind];
  return {
    name: `RabbitMQ, ${kind}, ${storesAnswers ? 'stored answers' : 'direct reply-to'}`,
    start,
    client: { system: 'rabbitmq', queue, storesAnswers },
    loads: ALL_LOADS,
    isHeadline: true,
  };
}

function onJetStreamCluster(name: string, { spreads = false, ...streams }: Cluster, sync?: Sync): Contender {
  return {
    name,
    start: jetStream(REPLICAS, sync),
    client: { system: 'jetstream', streams, spreads },
    loads: FAST_HANDLERS,
    isHeadline: false,
    check: (server, agents) => checkStreamReplicas(server, { ...streams, consumers: agents }),
  };
}

function onRabbitMqCluster(spreads: boolean): Contender {
  return {
    name: `RabbitMQ, ${REPLICATED}${spreads ? '' : ', all leaders on one node'}`,
    start: rabbitMq([], REPLICAS),
    client: { system: 'rabbitmq', queue: QUEUES['quorum queues'].queue, storesAnswers: true, spreads },
    loads: FAST_HANDLERS,
    isHeadline: false,
    check: (server, agents) => checkQueueMembers(server, { queues: agents, members: REPLICAS }),
  };
}

async function bareRelay(dir: string): ReturnType<Start> {
  const port = await freePort();
  const relay = new Daemon({
    name: BARE,
    command: process.execPath,
    args: [join(import.meta.dirname, 'bare-grpc/main.ts'), `${port}`],
    env: { NODE_COMPILE_CACHE: COMPILED },
    port,
    dir,
  });
  await relay.start();
  return { daemons: [relay] };
}
