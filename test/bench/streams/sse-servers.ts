import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { createServer } from 'node:http';
import type { AddressInfo, Server } from 'node:net';
import { createServer as createTcpServer } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectToRedis, readEntries } from './redis.ts';

/** Serves each stream of Redis to one reader. All readers share one blocking `XREAD`. Returns the HTTP port. */
export async function serveFromRedis(redisPort: number): Promise<number> {
  const client = await connectToRedis(redisPort);
  const cursors = new Map<string, string>();
  const responses = new Map<string, ServerResponse>();
  const forward = async (): Promise<never> => {
    while (cursors.size === 0) await sleep(10);
    for (;;) {
      await readEntries(client, cursors, (key, entries) => {
        responses.get(key)!.write(entries.map(([id, [, text]]) => frameOf(id, text)).join(''));
      });
    }
  };
  void forward();
  return serveEvents((name, response) => {
    cursors.set(name, '0');
    responses.set(name, response);
  });
}

/** Sends each line that arrives at `writerPort` to all readers at `httpPort`, and stores nothing. */
export async function serveBare(): Promise<{ readonly writerPort: number; readonly httpPort: number }> {
  const responses: ServerResponse[] = [];
  let id = 0;
  const lines = createTcpServer((socket) => {
    createInterface(socket).on('line', (text) => {
      const frame = Buffer.from(frameOf(String(++id), text));
      for (const response of responses) response.write(frame);
    });
  });
  const httpPort = await serveEvents((_name, response) => responses.push(response));
  return { writerPort: await listen(lines), httpPort };
}

/** Answers the same path as the broker. */
function serveEvents(onReader: (name: string, response: ServerResponse) => void): Promise<number> {
  const server = createServer((request, response) => {
    response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders();
    onReader(request.url!.split('/').at(-2)!, response);
  });
  return listen(server);
}

function frameOf(id: string, text: string): string {
  return `id: ${id}\nevent: output\ndata: ${JSON.stringify({ text })}\n\n`;
}

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}
