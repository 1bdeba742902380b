import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { connect } from '../../../src/client/index.ts';
import { serveCalls } from '../child.ts';
import { quantile } from '../figures.ts';
import type { Span } from '../load/meter.ts';
import { Meter } from '../load/meter.ts';

/** Callers that each send a message as soon as their last one is answered. */
interface SendLoad extends Span {
  readonly url: string;
  readonly callers: number;
  readonly textBytes: number;
}

interface SendResponse {
  readonly result?: { task?: { status: { state: string }; artifacts?: { parts: { text?: string }[] }[] } };
}

const HEADERS = { 'content-type': 'application/json', 'a2a-version': '1.0' };

/** The worker or the load generator of the A2A benchmark. */
const calls = {
  /** Answers each task with its text. Returns the id of this process. */
  async work({ port, mailbox, concurrency }: { port: number; mailbox: string; concurrency: number }) {
    const hub = await connect({ address: `127.0.0.1:${port}`, env: {} });
    await hub.work(mailbox, (task) => task.text(), { concurrency, description: 'Echoes a text.' });
    return process.pid;
  },

  /** Returns the completed tasks, and their latencies in milliseconds. */
  async send(load: SendLoad) {
    const agent = new Agent({ keepAlive: true });
    const meter = new Meter(load);
    const latencies: number[] = [];
    const caller = async (): Promise<void> => {
      while (!meter.over) {
        const sentAt = performance.now();
        await sendMessage(load, agent);
        if (!meter.over) latencies.push(performance.now() - sentAt);
        meter.add(1);
      }
    };
    meter.start();
    await Promise.all(Array.from({ length: load.callers }, caller));
    agent.destroy();
    const done = await meter.done;
    const measured = latencies.slice(-done.tasks);
    return { ...done, p50: quantile(measured, 0.5), p99: quantile(measured, 0.99) };
  },
};

/** The functions that this process offers. */
export type A2ACalls = typeof calls;

serveCalls(calls);

/** Rejects unless the response is a completed task with the text of the message. */
async function sendMessage({ url, textBytes }: SendLoad, agent: Agent): Promise<void> {
  const messageId = randomUUID();
  const part = { text: messageId.padEnd(textBytes, '.') };
  const params = { message: { messageId, role: 'ROLE_USER', parts: [part] } };
  const sent = request(url, { method: 'POST', headers: HEADERS, agent });
  sent.end(JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'SendMessage', params }));
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  const body = await text(response);
  const task = (JSON.parse(body) as SendResponse).result?.task;
  if (task?.status.state !== 'TASK_STATE_COMPLETED' || task.artifacts?.[0]?.parts[0]?.text !== part.text)
    throw new Error(`unexpected response: ${body}`);
}
