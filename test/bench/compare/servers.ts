import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { connect } from 'nats';
import { freePort } from '../../support/network/ports.ts';
import { COMPILED } from '../../support/brokers/serve.ts';
import { HEAP_OPTION } from '../rig.ts';
import { Daemon } from './daemon.ts';
import type { ClientSpec } from './load/client.ts';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
/** Debian packages, unpacked by tools/compare/install.sh. */
const DEBIAN = join(ROOT, '.tools', 'compare', 'root');

/** The running servers of a contender. */
export interface Running {
  readonly daemons: readonly Daemon[];
  /** How clients reach them. */
  readonly spec: ClientSpec;
  /** The server to kill: in a cluster, the leader of the queue. */
  readonly victim: () => Promise<Daemon>;
  /** Supporting servers, which are not measured. */
  readonly beside?: readonly Daemon[];
}

/** Starts servers with their data in `dir`. @throws Error if they are not installed, with what is missing. */
export type Start = (dir: string) => Promise<Running>;

/** How AgentHub stores tasks, and how its clients publish them. */
export interface AgentHubKind {
  readonly flags: Readonly<Record<string, string>>;
  /** Tasks per publish. */
  readonly batch: number;
  /** The number of NATS servers that store its log; 0: it uses its own. */
  readonly nats?: number;
  readonly sync?: 'always' | '1s';
}

/** AgentHub, as `agenthub serve` runs it, but without a history, which the other systems don't keep either. */
export function agentHub({ flags, batch, nats = 0, sync = '1s' }: AgentHubKind): Start {
  return async (dir) => {
    const below = await natsServers(dir, nats, sync);
    const [grpc, http] = [await freePort(), await freePort()];
    const overNats = {
      'data-log': 'jetstream',
      'nats-servers': below.map(({ options }) => `127.0.0.1:${options.port}`).join(','),
      'nats-replicas': `${nats}`,
      'nats-sync': sync === 'always' ? 'always' : 'interval',
    };
    const all = {
      'grpc-port': `${grpc}`,
      'http-port': `${http}`,
      'data-dir': join(dir, 'agenthub'),
      'history-enabled': 'false',
      ...(nats > 0 ? overNats : {}),
      ...flags,
    };
    const broker = new Daemon({
      name: 'agenthub',
      command: join(ROOT, 'agenthub'),
      args: ['serve', ...Object.entries(all).flatMap(([name, value]) => [`--${name}`, value])],
      port: grpc,
      dir: join(dir, 'agenthub'),
    });
    await broker.start();
    return {
      daemons: [broker, ...below],
      spec: { client: 'agenthub', port: grpc, batch },
      // With the log on JetStream, the failure to test is that of a NATS server.
      victim: () => (nats > 0 ? leaderOf(below) : Promise.resolve(broker)),
    };
  };
}

/** JetStream: a work queue with one message per task. */
export function jetStream({
  storage,
  sync,
  servers,
}: {
  readonly storage: 'memory' | 'file';
  readonly sync: 'always' | '1s';
  readonly servers: number;
}): Start {
  return async (dir) => {
    const daemons = await natsServers(dir, servers, sync);
    return {
      daemons,
      spec: {
        client: 'jetstream',
        servers: daemons.map(({ options }) => `127.0.0.1:${options.port}`),
        storage,
        replicas: servers,
      },
      victim: () => leaderOf(daemons),
    };
  };
}

/** The server that leads the largest stream. */
async function leaderOf(servers: readonly Daemon[]): Promise<Daemon> {
  const connection = await connect({ servers: `127.0.0.1:${servers[0]!.options.port}` });
  try {
    const manager = await connection.jetstreamManager();
    const streams = await manager.streams.list().next();
    const [largest] = streams.sort((a, b) => b.state.bytes - a.state.bytes);
    return servers.find((_, index) => largest?.cluster?.leader === `n${index}`) ?? servers[0]!;
  } finally {
    await connection.close();
  }
}

async function natsServers(dir: string, count: number, sync: 'always' | '1s'): Promise<Daemon[]> {
  if (count === 0) return [];
  const command = join(ROOT, '.tools/bin/nats-server');
  if (!existsSync(command)) throw new Error('nats-server is missing; run: make nats-server');
  const ports = await Promise.all(Array.from({ length: count }, freePort));
  const routes = await Promise.all(Array.from({ length: count }, freePort));
  const daemons = ports.map((port, index) => {
    const store = join(dir, `nats-${index}`);
    mkdirSync(store, { recursive: true });
    const known = routes.map((route) => `"nats://127.0.0.1:${route}"`).join(', ');
    const cluster = `cluster { name: compare, no_advertise: true, listen: "127.0.0.1:${routes[index]}", routes: [${known}] }`;
    const file = join(dir, `nats-${index}.conf`);
    writeFileSync(
      file,
      `server_name: n${index}\nlisten: "127.0.0.1:${port}"\nmax_payload: 8388608\n` +
        `jetstream { store_dir: "${store}", max_file_store: 8G, max_mem: 2G, sync_interval: ${sync} }\n` +
        (count > 1 ? `${cluster}\n` : ''),
    );
    return new Daemon({ name: 'nats-server', command, args: ['-c', file], port, dir: store });
  });
  await Promise.all(daemons.map((daemon) => daemon.start()));
  // It takes the servers a while to elect the leader of JetStream.
  if (count > 1) await sleep(4000);
  return daemons;
}

/** Redis, with BullMQ as its client for small tasks. */
export function redis({ fsync }: { readonly fsync: 'never' | 'everysec' | 'always' }): Start {
  return async (dir) => {
    const command = join(DEBIAN, 'usr/bin/redis-server');
    if (!existsSync(command)) throw new Error('redis-server is missing: it could not be fetched from Debian');
    const port = await freePort();
    const store = join(dir, 'redis');
    mkdirSync(store, { recursive: true });
    const kept = fsync === 'never' ? ['--appendonly', 'no'] : ['--appendonly', 'yes', '--appendfsync', fsync];
    const network = ['--port', `${port}`, '--bind', '127.0.0.1', '--maxmemory-policy', 'noeviction'];
    const daemon = new Daemon({
      name: 'redis-server',
      command,
      args: [...network, '--dir', store, '--save', '', ...kept],
      env: { LD_LIBRARY_PATH: join(DEBIAN, 'usr/lib/x86_64-linux-gnu') },
      port,
      dir: store,
    });
    await daemon.start();
    return { daemons: [daemon], spec: { client: 'bullmq', port }, victim: async () => daemon };
  };
}

/** RabbitMQ. */
export function rabbitMq({
  queue,
  nodes,
  settings = [],
}: {
  readonly queue: 'transient' | 'durable' | 'quorum';
  readonly nodes: number;
  /** More lines for rabbitmq.conf. */
  readonly settings?: readonly string[];
}): Start {
  return async (dir) => {
    const erlang = join(DEBIAN, 'usr/lib/erlang');
    const server = join(DEBIAN, 'usr/lib/rabbitmq/lib/rabbitmq_server-3.10.8/sbin/rabbitmq-server');
    if (!existsSync(server)) throw new Error('RabbitMQ is missing: it could not be fetched from Debian');
    const epmdPort = await freePort();
    const common = {
      HOME: dir,
      PATH: `${join(erlang, 'bin')}:${process.env['PATH'] ?? ''}`,
      LD_LIBRARY_PATH: join(DEBIAN, 'usr/lib/x86_64-linux-gnu'),
      ERL_EPMD_PORT: `${epmdPort}`,
      ERL_EPMD_ADDRESS: '127.0.0.1',
    };
    const epmd = new Daemon({
      name: 'epmd',
      command: join(erlang, 'bin/epmd'),
      args: ['-address', '127.0.0.1', '-port', `${epmdPort}`],
      env: common,
      port: epmdPort,
      dir: join(dir, 'epmd'),
    });
    await epmd.start();
    const ports = await Promise.all(Array.from({ length: nodes }, freePort));
    const daemons = await Promise.all(
      ports.map(async (port, index) => {
        const home = join(dir, `rabbit-${index}`);
        mkdirSync(home, { recursive: true });
        const peers = ports.map(
          (_, peer) => `cluster_formation.classic_config.nodes.${peer + 1} = c${peer}@localhost`,
        );
        const together = ['cluster_formation.peer_discovery_backend = classic_config', ...peers];
        writeFileSync(
          join(home, 'rabbitmq.conf'),
          [
            `listeners.tcp.1 = 127.0.0.1:${port}`,
            'log.console = true',
            'log.console.level = error',
            'log.file = false',
            'disk_free_limit.absolute = 50MB',
            ...(nodes > 1 ? together : []),
            ...settings,
            '',
          ].join('\n'),
        );
        writeFileSync(join(home, 'enabled'), '[].\n');
        return new Daemon({
          name: 'rabbitmq-server',
          command: server,
          args: [],
          env: {
            ...common,
            RABBITMQ_NODENAME: `c${index}@localhost`,
            RABBITMQ_CONFIG_FILE: join(home, 'rabbitmq.conf'),
            RABBITMQ_CONF_ENV_FILE: '/dev/null',
            RABBITMQ_MNESIA_BASE: join(home, 'data'),
            RABBITMQ_LOG_BASE: join(home, 'log'),
            RABBITMQ_ENABLED_PLUGINS_FILE: join(home, 'enabled'),
            RABBITMQ_DIST_PORT: `${await freePort()}`,
            RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '-kernel inet_dist_use_interface {127,0,0,1}',
          },
          port,
          dir: join(home, 'data'),
        });
      }),
    );
    // The first node creates the cookie that the others need.
    const [first, ...others] = daemons as [Daemon, ...Daemon[]];
    await first.start();
    await Promise.all(others.map((daemon) => daemon.start()));
    return {
      daemons,
      beside: [epmd],
      spec: { client: 'rabbitmq', ports, queue, replicas: nodes },
      // The queue was declared there.
      victim: async () => first,
    };
  };
}

/** A grpc-js server that only forwards messages. */
export function bare(frames: boolean): Start {
  return grpcServer([fileURLToPath(new URL('no-op.ts', import.meta.url))], frames ? 100 : 1);
}

/** A grpc-js server that only forwards frames, in both directions. */
export function relay(): Start {
  return grpcServer(
    [HEAP_OPTION, fileURLToPath(new URL('../round-trips/relay/main.ts', import.meta.url))],
    1,
  );
}

function grpcServer(args: readonly string[], batch: number): Start {
  return async (dir) => {
    const port = await freePort();
    const daemon = new Daemon({
      name: 'bare grpc-js',
      command: process.execPath,
      args: [...args, `${port}`],
      // Child explains the cache.
      env: { NODE_COMPILE_CACHE: COMPILED },
      port,
      dir: join(dir, 'bare'),
    });
    await daemon.start();
    return { daemons: [daemon], spec: { client: 'bare', port, batch }, victim: async () => daemon };
  };
}
