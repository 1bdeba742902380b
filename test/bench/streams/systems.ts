import { Child } from '../child.ts';
import type { Rig } from '../rig.ts';
import { HEAP_OPTION } from '../rig.ts';
import type { StreamCalls } from './main.ts';
import { withRedis } from './redis.ts';
import type { Target } from './writers.ts';

/** The running servers of a system under test. */
export interface Servers extends Omit<Target, 'names'> {
  /** The port of the server-sent events. */
  readonly httpPort: number;
  /** The CPU time of the servers so far, in microseconds. */
  readonly cpuUs: () => Promise<number>;
}

/** A system under test. */
export interface System {
  readonly name: string;
  /** Runs `use` with new servers. */
  readonly run: <T>(rig: Rig, use: (servers: Servers) => Promise<T>) => Promise<T>;
}

/** One broker with its defaults: the file log, and history. */
export const AGENTHUB: System = {
  name: 'AgentHub',
  run: (rig, use) =>
    rig.broker({}, ({ child, port, httpPort }) => {
      const cpuUs = async (): Promise<number> => (await child.call('usage', { collect: false })).cpuUs;
      return use({ system: 'agenthub', port, httpPort, cpuUs });
    }),
};

/** Redis, and a server that turns its streams into server-sent events. */
export const REDIS: System = {
  name: 'Redis Streams',
  run: (rig, use) =>
    withRedis(rig.folder, (redis) =>
      withProcess(async (server) => {
        const { port } = redis.options;
        const httpPort = await server.call('serveFromRedis', port);
        const cpuUs = async (): Promise<number> =>
          redis.usage().cpuUs + (await server.call('cpuUs', undefined));
        return use({ system: 'redis', port, httpPort, cpuUs });
      }),
    ),
};

/** A server that only copies one stream to its readers. */
export const BARE: System = {
  name: 'bare Node SSE server',
  run: (_rig, use) =>
    withProcess(async (server) => {
      const { writerPort, httpPort } = await server.call('serveBare', undefined);
      return use({
        system: 'bare',
        port: writerPort,
        httpPort,
        cpuUs: () => server.call('cpuUs', undefined),
      });
    }),
};

/** Runs `use` with a new process for clients or a server. */
export async function withProcess<T>(use: (child: Child<StreamCalls>) => Promise<T>): Promise<T> {
  const child = new Child<StreamCalls>('streams/main.ts', [HEAP_OPTION]);
  try {
    return await use(child);
  } finally {
    await child.end();
  }
}
