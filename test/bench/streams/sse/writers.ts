import { setTimeout as sleep } from 'node:timers/promises';
import type { TaskContext } from '../../../../src/client/index.ts';
import { connect } from '../../../../src/client/index.ts';
import type { Plan } from '../chats.ts';
import { connectToRedis } from '../redis.ts';
import { MAILBOX, nowMs, tokenOf } from '../tokens.ts';
import { NAMES, SSE } from './streams.ts';

/** The server that stores the tokens. */
export interface Target {
  readonly system: 'agenthub' | 'redis';
  readonly port: number;
}

/** Adds a token to each of these streams. It does not wait, and a failure ends the process. */
export type Writer = (tokens: readonly (readonly [stream: number, token: string])[]) => void;

/** Connects, and prepares the streams. */
export function openWriter({ system, port }: Target): Promise<Writer> {
  return system === 'redis' ? redisWriter(port) : agentHubWriter(port);
}

/** Writes at evenly spaced times, whether the server keeps up or not. */
export async function writePaced(write: Writer, { startMs, endMs }: Plan): Promise<void> {
  const { streams, perSecond } = SSE;
  const total = streams * Math.ceil(((endMs - startMs) / 1000) * perSecond);
  const dueMs = (index: number): number => startMs + (index * 1000) / (streams * perSecond);
  for (let index = 0; index < total; await sleep(1)) {
    const tokens: [number, string][] = [];
    for (const now = nowMs(); index < total && dueMs(index) <= now; index++) {
      const isLast = index >= total - streams;
      tokens.push([index % streams, tokenOf(Math.floor(index / streams), dueMs(index), isLast)]);
    }
    write(tokens);
  }
}

/** Each stream is a task, whose step emits the tokens that it is handed. */
async function agentHubWriter(port: number): Promise<Writer> {
  const hub = await connect({ address: `127.0.0.1:${port}`, env: {} });
  const inboxes: ((token: string) => void)[] = [];
  const started = Promise.withResolvers<void>();
  const handler = (_task: unknown, context: TaskContext): Promise<void> =>
    context.step('model', async () => {
      const tokens: string[] = [];
      let wake = (): void => {};
      const receive = (token: string): void => {
        tokens.push(token);
        wake();
      };
      if (inboxes.push(receive) === NAMES.length) started.resolve();
      for (let token = ''; !token.endsWith('.'); await context.emit(token)) {
        if (tokens.length === 0) await new Promise<void>((resolve) => (wake = resolve));
        token = tokens.shift()!;
      }
    });
  await hub.work(MAILBOX, handler, { concurrency: NAMES.length });
  await Promise.all(NAMES.map((id) => hub.publish({ to: MAILBOX, id })));
  await started.promise;
  return (tokens) => tokens.forEach(([stream, token]) => inboxes[stream]!(token));
}

async function redisWriter(port: number): Promise<Writer> {
  const client = await connectToRedis(port);
  return (tokens) => {
    const pipeline = client.pipeline();
    for (const [stream, token] of tokens) pipeline.xadd(NAMES[stream]!, '*', 'text', token);
    void pipeline.exec().then((replies) => {
      for (const [error] of replies) if (error) throw error;
    });
  };
}
