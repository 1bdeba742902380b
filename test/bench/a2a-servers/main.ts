import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseSseStream, SendMessageRequest } from '@a2a-js/sdk';
import { ClientFactory } from '@a2a-js/sdk/client';
import { connect } from '../../../src/client/index.ts';
import { TestA2aServer } from '../../support/a2a/server.ts';
import { serveCalls } from '../child.ts';
import { quantile } from '../figures.ts';
import { chunkOf, MAILBOX, nowUs } from '../streams/chunks.ts';

/** The output of every task. */
export interface Pace {
  readonly chunks: number;
  readonly perSecond: number;
}

/** Simultaneous streams from one URL. The first `warm` chunks of each are not measured. */
export interface Readers extends Pace {
  readonly protocol: 'a2a' | 'native';
  readonly url: string;
  readonly streams: number;
  readonly warm: number;
  /** The gRPC port at which native tasks are published; undefined if the agent is read directly. */
  readonly port?: number;
}

/** The agent or the readers of the measurement `a2a-servers`. */
const calls = {
  /** Offers the same output as an A2A server, as a native worker, and as bare server-sent events. */
  async serve({ port, ...pace }: Pace & { readonly port: number }) {
    const a2a = await new TestA2aServer(
      async (turn) => {
        turn.begin();
        await produce(pace, (chunk, index) => turn.artifact('answer', chunk, { append: index > 0 }));
        turn.status('COMPLETED');
      },
      { namesItsPort: true },
    ).start();
    const hub = await connect({ address: `127.0.0.1:${port}`, env: {} });
    await hub.work(MAILBOX, (_, { emit }) => produce(pace, (chunk) => void emit(chunk)), {
      concurrency: 100,
    });
    const bare = createServer((_, response) => {
      response.writeHead(200, { 'content-type': 'text/event-stream' });
      const write = (text: string): boolean =>
        response.write(`event: output\ndata: ${JSON.stringify({ text })}\n\n`);
      void produce(pace, write).then(() => response.end());
    });
    await once(bare.listen(0, '127.0.0.1'), 'listening');
    return { a2aUrl: a2a.url, bareUrl: `http://127.0.0.1:${(bare.address() as AddressInfo).port}` };
  },

  /** Returns the latencies from the agent to the readers, in milliseconds. */
  async read(readers: Readers): Promise<{ p50: number; p99: number }> {
    const latencies: number[] = [];
    const readOne = async (): Promise<void> => {
      let received = 0;
      for await (const chunk of readers.protocol === 'a2a' ? a2aChunks(readers) : nativeChunks(readers)) {
        if (received++ >= readers.warm) latencies.push((nowUs() - Number(chunk)) / 1000);
      }
      if (received !== readers.chunks)
        throw new Error(`a stream has ${received} of ${readers.chunks} chunks`);
    };
    await Promise.all(Array.from({ length: readers.streams }, readOne));
    return { p50: quantile(latencies, 0.5), p99: quantile(latencies, 0.99) };
  },
};

/** The functions that this process offers. */
export type A2aServerCalls = typeof calls;

serveCalls(calls);

/** Each chunk is its time. The intervals vary, so that streams which began together don't stay in step. */
async function produce(
  { chunks, perSecond }: Pace,
  write: (chunk: string, index: number) => unknown,
): Promise<void> {
  for (let index = 0; index < chunks; index++) {
    await sleep(((0.5 + Math.random()) * 1000) / perSecond);
    write(chunkOf(nowUs()), index);
  }
}

async function* a2aChunks({ url }: Readers): AsyncGenerator<unknown> {
  const client = await new ClientFactory().createFromUrl(url);
  const message = { messageId: randomUUID(), role: 'ROLE_USER', parts: [{ text: 'go' }] };
  for await (const { payload } of client.sendMessageStream(SendMessageRequest.fromJSON({ message }))) {
    if (payload?.$case === 'artifactUpdate') yield payload.value.artifact?.parts[0]?.content?.value;
  }
}

async function* nativeChunks({ url, port }: Readers): AsyncGenerator<unknown> {
  const id = randomUUID();
  if (port !== undefined) {
    await using hub = await connect({ address: `127.0.0.1:${port}`, env: {} });
    await hub.publish({ to: MAILBOX, id, retain: true });
  }
  const headers = { accept: 'text/event-stream' };
  const response = await fetch(`${url}/v1/mailboxes/${MAILBOX}/tasks/${id}/events`, { headers });
  for await (const { type, data } of parseSseStream(response)) {
    if (type === 'output') yield (JSON.parse(data) as { text: string }).text;
  }
}
