import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { setImmediate as nextTick, setTimeout as sleep } from 'node:timers/promises';
import type { TaskContext } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { chunkOf, MAILBOX, nowUs } from './chunks.ts';
import type { RedisPipeline } from './redis.ts';
import { connectToRedis } from './redis.ts';

/** The server that stores or forwards the chunks, and the streams to write. */
export interface Target {
  readonly system: 'agenthub' | 'redis' | 'bare';
  readonly port: number;
  readonly names: readonly string[];
}

/** Writes to some streams. */
export interface Writer {
  write(stream: number, chunk: string): void;
  /** Sends what was written. Resolves when the client has room for more. */
  flush(): Promise<unknown>;
  /** Resolves when everything is acknowledged. */
  close(): Promise<void>;
}

/** Pipelines that may be unacknowledged, so that Redis never waits for the writer's next one. */
const REDIS_PIPELINES = 8;

/** Connects, and prepares the streams. */
export function openWriter(target: Target): Promise<Writer> {
  return { agenthub: agentHubWriter, redis: redisWriter, bare: bareWriter }[target.system](target);
}

/** Writes the numbers from 0 to each stream, one round per tick of the event loop, as fast as the client allows. */
export async function writeSaturated(writer: Writer, streams: number, chunks: number): Promise<void> {
  for (let round = 0; round < chunks; round++) {
    for (let stream = 0; stream < streams; stream++) writer.write(stream, chunkOf(round));
    await writer.flush();
    await nextTick();
  }
}

/** Writes at evenly spaced times, whether the server keeps up or not. A chunk holds the time at which it was due. */
export async function writePaced(
  writer: Writer,
  streams: number,
  chunks: number,
  perSecond: number,
): Promise<void> {
  const startUs = nowUs();
  const total = streams * chunks;
  const dueUs = (index: number): number => startUs + Math.round((index * 1e6) / (streams * perSecond));
  for (let index = 0; index < total;) {
    await sleep(Math.max(1, (dueUs(index) - nowUs()) / 1000));
    for (const now = nowUs(); index < total && dueUs(index) <= now; index++)
      writer.write(index % streams, chunkOf(dueUs(index)));
    void writer.flush();
  }
}

/** Each stream is a task, whose handler runs until the writer is closed. */
async function agentHubWriter({ port, names }: Target): Promise<Writer> {
  const hub = await connect({ address: `127.0.0.1:${port}`, env: {} });
  const emitters: TaskContext['emit'][] = [];
  const started = Promise.withResolvers<void>();
  const closing = Promise.withResolvers<void>();
  const handler = (_task: unknown, { emit }: TaskContext): Promise<void> => {
    if (emitters.push(emit) === names.length) started.resolve();
    return closing.promise;
  };
  await hub.work(MAILBOX, handler, { concurrency: names.length });
  await Promise.all(names.map((id) => hub.publish({ to: MAILBOX, id })));
  await started.promise;
  const rooms = new Set<Promise<void>>();
  return {
    write: (stream, chunk) => void rooms.add(emitters[stream]!(chunk)),
    flush() {
      const room = Promise.all(rooms);
      rooms.clear();
      return room;
    },
    close() {
      closing.resolve();
      return hub.close({ graceMs: 60_000 });
    },
  };
}

async function redisWriter({ port, names }: Target): Promise<Writer> {
  const client = await connectToRedis(port);
  const sent: Promise<void>[] = [];
  let pipeline: RedisPipeline | undefined;
  const execute = async (commands: RedisPipeline): Promise<void> => {
    for (const [error] of await commands.exec()) if (error) throw error;
  };
  return {
    write: (stream, chunk) => void (pipeline ??= client.pipeline()).xadd(names[stream]!, '*', 'text', chunk),
    async flush() {
      if (pipeline !== undefined) sent.push(execute(pipeline));
      pipeline = undefined;
      if (sent.length >= REDIS_PIPELINES) await sent.shift();
    },
    async close() {
      await Promise.all(sent);
      client.disconnect();
    },
  };
}

/** Sends each chunk as a line. The bare server has only one stream. */
async function bareWriter({ port }: Target): Promise<Writer> {
  const socket = connectTcp({ port, host: '127.0.0.1', noDelay: true });
  await once(socket, 'connect');
  return {
    write: (_stream, chunk) => void socket.write(`${chunk}\n`),
    flush: () => Promise.resolve(),
    close: () => new Promise((resolve) => socket.end(resolve)),
  };
}
