import type { NatsServerOptions } from '../support/nats/server.ts';
import { NatsServer } from '../support/nats/server.ts';

/** Runs `use` with a new NATS server. */
export async function withNats<T>(
  use: (nats: NatsServer) => Promise<T>,
  options: Pick<NatsServerOptions, 'folder'> = {},
): Promise<T> {
  const nats = await NatsServer.start({ ...options, sync: 'always' });
  return removingAfter([nats], () => use(nats));
}

/** Runs `use` with a new cluster of three NATS servers. */
export async function withThreeNats<T>(
  use: (servers: readonly NatsServer[]) => Promise<T>,
  options: Pick<NatsServerOptions, 'folder' | 'maxStore'> = {},
): Promise<T> {
  const servers = await NatsServer.cluster(3, { ...options, sync: 'always' });
  return removingAfter(servers, () => use(servers));
}

/** Removes the servers after `use`. If a signal ends this process before that, they are killed. */
async function removingAfter<T>(servers: readonly NatsServer[], use: () => Promise<T>): Promise<T> {
  const kill = (): void => servers.forEach((server) => void server.kill());
  // Before the handler that removes their folder.
  process.prependOnceListener('exit', kill);
  try {
    return await use();
  } finally {
    process.off('exit', kill);
    await Promise.all(servers.map((server) => server.remove()));
  }
}

/** The flags of a broker that keeps a replica on each of these servers. */
export function onReplicas(servers: readonly NatsServer[]): Readonly<Record<string, string>> {
  return {
    'data-log': 'jetstream',
    'nats-servers': servers.map(({ url }) => url).join(','),
    'nats-replicas': `${servers.length}`,
    'nats-sync': 'always',
  };
}
