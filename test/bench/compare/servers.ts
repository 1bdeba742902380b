import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { freePort } from '../../support/network/ports.ts';
import { Daemon } from './daemon.ts';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
/** Debian packages, unpacked by tools/compare/install.sh. */
const DEBIAN = join(ROOT, '.tools', 'compare', 'root');
const RABBITMQ_SCRIPTS = join(DEBIAN, 'usr/lib/rabbitmq/lib/rabbitmq_server-3.10.8/sbin');
/** Makes an Erlang node listen for other nodes only on loopback. */
const ON_LOOPBACK = '-kernel inet_dist_use_interface {127,0,0,1}';

/** The running servers of a contender. */
export interface Running {
  /** Clients connect to the first one, unless they are spread over a cluster. */
  readonly daemons: readonly [Daemon, ...Daemon[]];
  /** Supporting servers, which are not measured. */
  readonly beside?: readonly Daemon[];
  /** The HTTP port of AgentHub. */
  readonly httpPort?: number;
}

/** Starts servers with their data in `dir`. @throws Error if they are not installed, with what is missing. */
export type Start = (dir: string) => Promise<Running>;

/** Runs `use` with new servers, and removes them afterwards. */
export async function withServers<T>(
  folder: string,
  start: Start,
  use: (running: Running, dir: string) => Promise<T>,
): Promise<T> {
  const dir = mkdtempSync(join(folder, 'servers-'));
  let running: Running | undefined;
  try {
    running = await start(dir);
    return await use(running, dir);
  } finally {
    for (const daemon of [...(running?.daemons ?? []), ...(running?.beside ?? [])]) await daemon.kill();
    rmSync(dir, { recursive: true, force: true });
  }
}

/** The CPU time of the servers so far, in microseconds. */
export function cpuOfServers({ daemons }: Running): number {
  return daemons.reduce((sum, daemon) => sum + daemon.usage().cpuUs, 0);
}

/** `agenthub serve` with these flags. With `replicas`, its log is on that many NATS servers. */
export function agentHub(flags: Readonly<Record<string, string>> = {}, replicas = 0): Start {
  return async (dir) => {
    const below = await natsServers(dir, replicas, 'always');
    const [port, httpPort] = [await freePort(), await freePort()];
    const overNats = {
      'data-log': 'jetstream',
      'nats-servers': below.map(({ options }) => `127.0.0.1:${options.port}`).join(','),
      'nats-replicas': replicas,
      'nats-sync': 'always',
    };
    const all = {
      'grpc-port': port,
      'http-port': httpPort,
      'data-dir': join(dir, 'agenthub'),
      ...(replicas > 0 ? overNats : {}),
      ...flags,
    };
    const broker = new Daemon({
      name: 'agenthub',
      command: join(ROOT, 'agenthub'),
      args: ['serve', ...Object.entries(all).map(([name, value]) => `--${name}=${value}`)],
      port,
      dir: join(dir, 'agenthub'),
    });
    await broker.start();
    return { daemons: [broker, ...below], httpPort };
  };
}

/** The `sync_interval` of NATS servers. */
export type Sync = 'always' | '1s';

/** NATS servers with JetStream, by default configured like those of {@link agentHub}. */
export function jetStream(count = 1, sync: Sync = 'always'): Start {
  return async (dir) => {
    const [first, ...others] = await natsServers(dir, count, sync);
    return { daemons: [first!, ...others] };
  };
}

async function natsServers(dir: string, count: number, sync: Sync): Promise<Daemon[]> {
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
        `jetstream { store_dir: "${store}", max_file_store: 1024G, max_mem: 2G, sync_interval: ${sync} }\n` +
        (count > 1 ? `${cluster}\n` : ''),
    );
    return new Daemon({ name: 'nats-server', command, args: ['-c', file], port, dir: store });
  });
  await Promise.all(daemons.map((daemon) => daemon.start()));
  // It takes the servers a while to elect the leader of JetStream.
  if (count > 1) await sleep(4000);
  return daemons;
}

/** Redis with an append-only file, which it flushes once a second or before each acknowledgement. */
export function redis(fsync: 'everysec' | 'always' = 'everysec'): Start {
  return async (dir) => {
    const command = join(DEBIAN, 'usr/bin/redis-server');
    if (!existsSync(command)) throw new Error('redis-server is missing: it could not be fetched from Debian');
    const port = await freePort();
    const store = join(dir, 'redis');
    mkdirSync(store, { recursive: true });
    const kept = ['--appendonly', 'yes', '--appendfsync', fsync];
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
    return { daemons: [daemon] };
  };
}

/** A cluster of RabbitMQ nodes, with these additional lines of `rabbitmq.conf`. */
export function rabbitMq(moreSettings: readonly string[] = [], count = 1): Start {
  return async (dir) => {
    if (!existsSync(RABBITMQ_SCRIPTS))
      throw new Error('RabbitMQ is missing: it could not be fetched from Debian');
    const erlang = join(DEBIAN, 'usr/lib/erlang');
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
    const names = Array.from({ length: count }, (_, index) => `bench${index}@localhost`);
    const cluster = [
      'cluster_formation.peer_discovery_backend = classic_config',
      `cluster_formation.classic_config.nodes.1 = ${names[0]}`,
    ];
    const nodes = await Promise.all(
      names.map((name, index) =>
        rabbitMqNode(join(dir, name), name, common, [...(index > 0 ? cluster : []), ...moreSettings]),
      ),
    );
    try {
      // One at a time, because the later nodes join the first.
      for (const daemon of [epmd, ...nodes]) await daemon.start();
    } catch (error) {
      for (const daemon of [...nodes, epmd]) await daemon.kill();
      throw error;
    }
    return { daemons: [nodes[0]!, ...nodes.slice(1)], beside: [epmd] };
  };
}

/** Runs `rabbitmqctl` for a node of {@link rabbitMq}, and returns its output. */
export async function rabbitMqCtl({ options }: Daemon, args: readonly string[]): Promise<string> {
  const env = { ...process.env, ...options.env, RABBITMQ_CTL_ERL_ARGS: ON_LOOPBACK };
  const { stdout } = await promisify(execFile)(join(RABBITMQ_SCRIPTS, 'rabbitmqctl'), args, { env });
  return stdout;
}

async function rabbitMqNode(
  dir: string,
  name: string,
  env: Readonly<Record<string, string>>,
  moreSettings: readonly string[],
): Promise<Daemon> {
  const port = await freePort();
  const settings = [
    `listeners.tcp.1 = 127.0.0.1:${port}`,
    'log.console = true',
    'log.console.level = error',
    'log.file = false',
    'disk_free_limit.absolute = 50MB',
    // Faster than version 1.
    'classic_queue.default_version = 2',
    ...moreSettings,
  ];
  mkdirSync(dir);
  writeFileSync(join(dir, 'rabbitmq.conf'), `${settings.join('\n')}\n`);
  writeFileSync(join(dir, 'enabled'), '[].\n');
  return new Daemon({
    name: 'rabbitmq-server',
    command: join(RABBITMQ_SCRIPTS, 'rabbitmq-server'),
    args: [],
    env: {
      ...env,
      RABBITMQ_NODENAME: name,
      RABBITMQ_CONFIG_FILE: join(dir, 'rabbitmq.conf'),
      RABBITMQ_CONF_ENV_FILE: '/dev/null',
      RABBITMQ_MNESIA_BASE: join(dir, 'data'),
      RABBITMQ_LOG_BASE: join(dir, 'log'),
      RABBITMQ_ENABLED_PLUGINS_FILE: join(dir, 'enabled'),
      RABBITMQ_DIST_PORT: `${await freePort()}`,
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: ON_LOOPBACK,
    },
    port,
    dir: join(dir, 'data'),
  });
}
