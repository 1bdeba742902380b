import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { connect } from '../../../src/client/index.ts';
import { MAILBOX, nowUs } from './chunks.ts';
import { connectToRedis, readEntries } from './redis.ts';
import type { Target } from './writers.ts';

const OUTPUT = /data: \{"text":"(\d+)"\}/g;

/** Reads `chunks` chunks of each stream with the system's own client. Rejects unless they count up from 0. */
export function readAll(target: Target, chunks: number): Promise<void> {
  return target.system === 'redis' ? readFromRedis(target, chunks) : readFromAgentHub(target, chunks);
}

/**
 * Requests the events of a stream, and passes on the latency of each chunk. Resolves when the response has begun;
 * `ended` resolves after `chunks` chunks.
 *
 * It scans the bytes of a plain socket, because the time of an HTTP client would count as latency of the server.
 */
export async function readOverSse(
  { port, name, chunks }: { readonly port: number; readonly name: string; readonly chunks: number },
  record: (chunk: number, latencyUs: number) => void,
): Promise<{ readonly ended: Promise<void> }> {
  const socket = connectTcp(port, '127.0.0.1').setEncoding('latin1');
  const path = `/v1/mailboxes/${MAILBOX}/tasks/${name}/events`;
  socket.write(`GET ${path} HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\nAccept: text/event-stream\r\n\r\n`);
  const [head] = (await once(socket, 'data')) as [string];
  if (!head.startsWith('HTTP/1.1 200')) throw new Error(`the request for ${name} was refused: ${head}`);
  const ended = new Promise<void>((resolve, reject) => {
    let received = 0;
    let rest = '';
    socket.on('data', (data: string) => {
      const atUs = nowUs();
      const text = rest + data;
      let end = 0;
      for (let match = OUTPUT.exec(text); match !== null; match = OUTPUT.exec(text)) {
        record(received++, atUs - Number(match[1]));
        end = OUTPUT.lastIndex;
      }
      rest = text.slice(end);
      if (received === chunks) resolve();
    });
    socket.on('error', reject);
    socket.on('close', () => reject(new Error(`${name} was cut after ${received} of ${chunks} chunks`)));
  });
  return { ended };
}

async function readFromAgentHub({ port, names }: Target, chunks: number): Promise<void> {
  await using hub = await connect({ address: `127.0.0.1:${port}`, env: {} });
  const read = async (id: string): Promise<void> => {
    let received = 0;
    for await (const event of hub.events({ mailbox: MAILBOX, id })) {
      if (event.kind === 'output') checkOrder(id, event.content.text(), received++);
    }
    if (received !== chunks) throw new Error(`${id} has ended after ${received} of ${chunks} chunks`);
  };
  await Promise.all(names.map(read));
}

async function readFromRedis({ port, names }: Target, chunks: number): Promise<void> {
  const client = await connectToRedis(port);
  const cursors = new Map(names.map((name) => [name, '0']));
  const counts = new Map<string, number>();
  while (cursors.size > 0) {
    await readEntries(client, cursors, (key, entries) => {
      let received = counts.get(key) ?? 0;
      for (const [, [, chunk]] of entries) checkOrder(key, chunk, received++);
      counts.set(key, received);
      if (received === chunks) cursors.delete(key);
    });
  }
  client.disconnect();
}

function checkOrder(name: string, chunk: string, expected: number): void {
  if (Number(chunk) !== expected) throw new Error(`${name} has the chunk ${chunk} in place of ${expected}`);
}
