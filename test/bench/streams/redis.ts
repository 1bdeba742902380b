import type { Daemon } from '../compare/daemon.ts';
import { packageOf } from '../compare/load/packages.ts';
import { redis, withServers } from '../compare/servers.ts';

/** The part of `ioredis` that is used. */
export interface RedisClient {
  pipeline(): RedisPipeline;
  xread(...args: (string | number | string[])[]): Promise<[key: string, entries: Entry[]][] | null>;
  ping(): Promise<unknown>;
  disconnect(): void;
}

/** Commands that are sent together. */
export interface RedisPipeline {
  xadd(key: string, id: '*', field: string, value: string): unknown;
  exec(): Promise<[error: Error | null, reply: unknown][]>;
}

/** An entry of a stream, with one field. */
export type Entry = [id: string, fields: [name: string, value: string]];

/** How long a read waits for entries, and thus how soon it notices new keys. */
const BLOCK_MS = 100;

/** Runs `use` with a Redis that appends to a file in `folder`, and syncs it once a second. */
export function withRedis<T>(folder: string, use: (server: Daemon) => Promise<T>): Promise<T> {
  return withServers(folder, redis(), ({ daemons }) => use(daemons[0]));
}

/** Opens a connection to Redis. */
export async function connectToRedis(port: number): Promise<RedisClient> {
  const Redis = packageOf<new (port: number, host: string) => RedisClient>('ioredis');
  const client = new Redis(port, '127.0.0.1');
  await client.ping();
  return client;
}

/** Reads the new entries of all streams with one command, and advances their cursors. */
export async function readEntries(
  client: RedisClient,
  cursors: Map<string, string>,
  visit: (key: string, entries: readonly Entry[]) => void,
): Promise<void> {
  const streams = await client.xread(
    'BLOCK',
    BLOCK_MS,
    'STREAMS',
    [...cursors.keys()],
    [...cursors.values()],
  );
  for (const [key, entries] of streams ?? []) {
    cursors.set(key, entries.at(-1)![0]);
    visit(key, entries);
  }
}
