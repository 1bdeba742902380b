import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectToRedis, readEntries } from '../redis.ts';

/**
 * Serves each stream of Redis to one reader, at the same path as the broker. All readers share one blocking `XREAD`.
 * Returns the HTTP port.
 */
export async function relayFromRedis(redisPort: number): Promise<number> {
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
  const server = createServer((request, response) => {
    const name = request.url!.split('/').at(-2)!;
    response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders();
    cursors.set(name, '0');
    responses.set(name, response);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}

function frameOf(id: string, text: string): string {
  return `id: ${id}\nevent: output\ndata: ${JSON.stringify({ text })}\n\n`;
}
