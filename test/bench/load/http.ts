import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:http';
import { text } from 'node:stream/consumers';
import type { SdkTarget } from '../streams/clients.ts';
import { connectTo } from '../streams/clients.ts';
import type { LoadResult, Span } from './meter.ts';
import { Meter } from './meter.ts';

const MAILBOX = 'echo';
const CALLERS = 64;
const SIZE = 1000;

/**
 * Posts tasks and waits for their results, which a worker in the same process returns.
 *
 * @throws Error if a response lacks the result of its request.
 */
export async function httpLoad(load: Span & SdkTarget & { readonly httpPort: number }): Promise<LoadResult> {
  await using hub = await connectTo(load);
  await hub.work(MAILBOX, (task) => task.text(), { concurrency: CALLERS });
  const url = `http://127.0.0.1:${load.httpPort}/v1/mailboxes/${MAILBOX}/tasks?wait=30s`;
  const options = {
    method: 'POST',
    agent: new Agent({ keepAlive: true }),
    headers: { 'content-type': 'text/plain' },
  };
  const meter = new Meter(load);
  let sent = 0;
  const call = async (): Promise<void> => {
    while (!meter.over) {
      const payload = `${sent++}`.padEnd(SIZE, 'x');
      const [response] = (await once(request(url, options).end(payload), 'response')) as [IncomingMessage];
      const body = await text(response);
      if (!body.includes(payload)) throw new Error(`a request has got ${response.statusCode}: ${body}`);
      meter.add(1);
    }
  };
  meter.start();
  await Promise.all(Array.from({ length: CALLERS }, call));
  return meter.done;
}
