/** The ports and command lines of three NATS servers, three brokers and an indexer. */
import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isFree } from '../demo/http-port.ts';
import { Server } from './server.ts';

const NATS = join(import.meta.dirname, '../../.tools/bin/nats-server');
const AGENTHUB = [process.execPath, join(import.meta.dirname, '../../src/cli/main.ts')] as const;
const SIZE = 3;

/** The servers of a cluster, which are not started yet. */
export interface Layout {
  readonly nats: readonly Server[];
  readonly brokers: readonly { server: Server; grpc: string; http: string }[];
  readonly indexer: Server;
}

/** Chooses free ports, those of gRPC from `firstPort` upwards, and writes the configuration of NATS to `folder`. */
export async function layOut(folder: string, firstPort: number): Promise<Layout> {
  const [grpcPorts, httpPorts, natsPorts, routePorts] = await Promise.all([
    freePorts(firstPort),
    freePorts(8081),
    freePorts(4322),
    freePorts(6322),
  ]);
  // A server that joins through a route port sees all tasks.
  const password = randomUUID();
  const nats = natsPorts.map(async (port, index) => {
    const name = `nats-${index + 1}`;
    const routes = routePorts.map((route) => `nats://route:${password}@${local(route)}`);
    const config = {
      server_name: name,
      listen: local(port),
      max_payload: 8 * 2 ** 20,
      jetstream: { store_dir: join(folder, name), sync_interval: 'always' },
      cluster: {
        name: 'agenthub',
        listen: local(routePorts[index]!),
        authorization: { user: 'route', password },
        routes,
        ping_interval: '2s',
        ping_max: 3,
      },
    };
    const file = join(folder, `${name}.json`);
    await writeFile(file, JSON.stringify(config, undefined, 2));
    return new Server(name, [NATS, '--config', file], 'Server is ready');
  });

  const shared = [
    '--data-log=jetstream',
    `--nats-servers=${natsPorts.map(local).join()}`,
    '--nats-sync=always',
  ];
  const agenthub = (name: string, ...args: string[]): Server =>
    new Server(name, [
      ...AGENTHUB,
      ...args,
      ...shared,
      '--history-max-bytes=256MiB',
      `--service-name=${name}`,
      '--output=json',
    ]);
  const brokers = grpcPorts.map((port, index) => {
    const httpPort = httpPorts[index]!;
    const flags = [`--grpc-port=${port}`, `--http-port=${httpPort}`, `--cluster-address=${local(port)}`];
    const server = agenthub(`broker-${index + 1}`, 'serve', ...flags);
    return { server, grpc: local(port), http: local(httpPort) };
  });
  const indexer = agenthub('indexer', 'indexer', '--http-port=0', `--data-dir=${join(folder, 'indexer')}`);
  return { nats: await Promise.all(nats), brokers, indexer };
}

function local(port: number): string {
  return `127.0.0.1:${port}`;
}

async function freePorts(first: number): Promise<number[]> {
  const ports: number[] = [];
  for (let port = first; port <= 65_535; port++) {
    if ((await isFree(port)) && ports.push(port) === SIZE) return ports;
  }
  throw new Error(`Can't listen on ${SIZE} ports of 127.0.0.1 from ${first} upwards.`);
}
