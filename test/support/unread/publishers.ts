/** Ordinary publishers that never read a result. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Role } from '../../../src/wire/gen/compat/a2a_pb.ts';
import { AgentHub } from '../../../src/wire/gen/compat/agenthub_pb.ts';
import { EventBus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import type { ServeProcess } from '../brokers/serve.ts';
import { buildGoProgram } from '../clients/go-build.ts';
import { preparePython } from '../clients/python.ts';

export const MAILBOX = 'embed';
/** Just too small to be offloaded, so that it stays in memory. */
export const TEXT = 'x'.repeat(900);

/** Where a publisher sends how many tasks. */
interface Run {
  readonly broker: ServeProcess;
  readonly count: number;
  /** A folder for its files. */
  readonly dir: string;
}

/** Publishes tasks until it has sent all, or one is refused. Resolves with the text of the refusal, or with ''. */
type Publisher = (run: Run) => Promise<string>;

/** The publishers that send batches. */
export const SDKS: Record<string, Publisher> = {
  TypeScript: inBatches,
  async Python({ broker, count }) {
    const python = await preparePython();
    return python.run('test/support/unread/publisher.py', broker.grpc, MAILBOX, TEXT, `${count}`);
  },
  async Go({ broker, count, dir }) {
    const program = join(dir, 'publisher');
    await buildGoProgram(join(import.meta.dirname, 'go/main.go'), program);
    return (await promisify(execFile)(program, [broker.grpc, MAILBOX, TEXT, `${count}`])).stdout;
  },
};

/** The publishers that make a call for each task. */
export const PROTOCOLS: Record<string, Publisher> = {
  'the recipe for a web back end': webBackEnd,
  HTTP: (run) => posting(run, `/v1/mailboxes/${MAILBOX}/tasks`, () => TEXT),
  A2A: (run) =>
    posting(run, `/a2a/${MAILBOX}/`, (number) => {
      const message = { messageId: `${number}`, role: 'ROLE_USER', parts: [{ text: TEXT }] };
      return rpc('SendMessage', { message, configuration: { returnImmediately: true } });
    }),
  MCP: (run) =>
    posting(run, '/mcp?wait=1ms', () =>
      rpc('tools/call', { name: 'ask_agent', arguments: { agent: MAILBOX, task: TEXT } }),
    ),
  'the event bus': (run) =>
    calling(run, (hub, number) => {
      const names = { requesterAgentId: 'job', responderAgentId: MAILBOX };
      const task = { taskId: `${number}`, taskType: 'embed', parameters: { text: TEXT }, ...names };
      return hub.call(EventBus.method.publishTask, { task });
    }),
  'the AgentHub service': (run) =>
    calling(run, (hub, number) => {
      const content = [{ part: { case: 'text' as const, value: TEXT } }];
      return hub.call(AgentHub.method.publishMessage, {
        message: { messageId: `${number}`, taskId: `${number}`, role: Role.USER, content },
        routing: { fromAgentId: 'job', toAgentId: MAILBOX, eventType: 'message' },
      });
    }),
};

/** Publishes and collects like examples/web. Nothing piles up, so a refusal is an error. */
async function webBackEnd({ broker, count }: Run): Promise<string> {
  await using hub = await connect({ address: broker.grpc, agent: 'web', env: {}, logger: false });
  const collect = async (): Promise<void> => {
    let left = count;
    for await (const _ of hub.results()) if (--left === 0) return;
  };
  const publish = async (): Promise<void> => {
    const task = { to: MAILBOX, payload: TEXT, requester: 'web', retain: true };
    const refusal = await concurrently(count, () => hub.publish(task));
    if (refusal !== '') throw new Error(refusal);
  };
  await Promise.all([collect(), publish()]);
  return '';
}

async function inBatches({ broker, count }: Run): Promise<string> {
  await using hub = await connect({ address: broker.grpc, env: {}, logger: false });
  const batch = Array.from({ length: 1000 }, () => ({ requester: 'job', to: MAILBOX, payload: TEXT }));
  for (let done = 0; done < count; done += batch.length) {
    const error = (await hub.publishBatch(batch)).outcomes.find((outcome) => outcome.error)?.error;
    if (error) return error.message;
  }
  return '';
}

function posting({ broker, count }: Run, path: string, bodyOf: (number: number) => string): Promise<string> {
  const headers = { 'content-type': 'application/json', 'a2a-version': '1.0' };
  return concurrently(count, async (number) => {
    const response = await fetch(`http://${broker.http}${path}`, {
      method: 'POST',
      headers,
      body: bodyOf(number),
    });
    const text = await response.text();
    if (!response.ok || /"error":|"isError":true/.test(text)) throw new Error(text);
  });
}

async function calling(
  { broker, count }: Run,
  send: (hub: Hub, number: number) => Promise<unknown>,
): Promise<string> {
  await using hub = await connect({ address: broker.grpc, env: {}, logger: false });
  return await concurrently(count, (number) => send(hub, number));
}

async function concurrently(count: number, send: (number: number) => Promise<unknown>): Promise<string> {
  let [next, refusal] = [0, ''];
  const client = async (): Promise<void> => {
    while (next < count && refusal === '')
      await send(next++).catch((error: unknown) => (refusal ||= String(error)));
  };
  await Promise.all(Array.from({ length: 32 }, client));
  return refusal;
}

function rpc(method: string, params: object): string {
  return JSON.stringify({ jsonrpc: '2.0', id: 1, method, params });
}
