/** A caller gets the agent's answer, whatever the two protocols are. A new kind of caller or worker adds its row here. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Handler, Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { BytesResult } from '../../../src/client/values/payload.ts';
import { JS_CLIENTS } from '../../support/a2a/clients.ts';
import type { Agent } from '../../support/a2a/server.ts';
import { ServedMailbox } from '../../support/a2a/sidecar.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import type { McpCaller } from '../../support/clients/mcp-caller.ts';
import { HttpMcpCaller, StdioMcpCaller, suggestedArguments } from '../../support/clients/mcp-caller.ts';
import { WebhookReceiver, webhookSecret } from '../../support/clients/webhook-receiver.ts';

type Json = ReturnType<typeof JSON.parse>;
/** Starts a worker, and returns its mailbox. */
type Worker = () => Promise<string>;
/** Gives a task to a mailbox, replies to its question, and returns the answer: text, or a file in base64. */
type Caller = (mailbox: string) => Promise<string>;

const [QUESTION, REPLY, ANSWER] = ['Which city?', 'Köln', 'Sunny in Köln.'];
const FILE = Buffer.from('89504e470d0a1a0a', 'hex');

const receiver = new WebhookReceiver();
const broker = new TestBroker({ webhooks: { allow: 'http://127.0.0.1:*', secrets: webhookSecret() } });
const stdio = new StdioMcpCaller(broker);
const sidecars = new AsyncDisposableStack();
let hub: Hub;
let http: HttpClient;
let address: string;
let names = 0;

beforeAll(async () => {
  await Promise.all([receiver.start(), broker.start()]);
  address = `127.0.0.1:${broker.embedded.grpcPort}`;
  hub = await connect({ address, env: {}, logger: false });
  http = new HttpClient(broker.embedded.httpPort);
});

afterAll(async () => {
  await Promise.all([sidecars.disposeAsync(), stdio[Symbol.asyncDispose](), hub.close({ graceMs: 0 })]);
  await broker.remove();
  receiver.close();
});

const WORKERS: readonly (readonly [string, Worker, string])[] = [
  ['returns a result', native(() => ANSWER), ANSWER],
  [
    'only streams',
    native(async (_task, { emit }) => {
      for (const chunk of ['Sunny ', 'in Köln.']) await emit(chunk);
    }),
    ANSWER,
  ],
  [
    'asks a question',
    native((_task, { inputs, suspend }) => `Sunny in ${inputs[0]?.text() ?? suspend(QUESTION)}.`),
    ANSWER,
  ],
  ['returns a file', native(() => new BytesResult(FILE, 'image/png')), FILE.toString('base64')],
  [
    'is an A2A server that appends',
    a2aServer((turn) => {
      turn.artifact('answer', 'Sunny ');
      turn.artifact('answer', 'in Köln.', { append: true, lastChunk: true });
      turn.status('COMPLETED');
    }),
    ANSWER,
  ],
  [
    'is an A2A server that replaces',
    a2aServer((turn) => {
      turn.artifact('answer', 'Rain, perhaps.');
      turn.artifact('answer', ANSWER, { lastChunk: true });
      turn.status('COMPLETED');
    }),
    ANSWER,
  ],
  [
    'is an A2A server that asks a question',
    a2aServer((turn) => {
      if (turn.context.task === undefined) return turn.status('INPUT_REQUIRED', QUESTION);
      turn.status('COMPLETED', `Sunny in ${String(turn.value)}.`);
    }),
    ANSWER,
  ],
];

const CALLERS: readonly (readonly [string, Caller])[] = [
  ['the SDK', overSdk],
  ['HTTP', overHttp],
  ['A2A', overA2a],
  ['MCP on stdio', (mailbox) => overMcp(stdio, mailbox)],
  ['MCP over HTTP', (mailbox) => overMcp(new HttpMcpCaller(broker), mailbox)],
  ['a webhook', overWebhook],
];

describe.each(WORKERS)('a worker that %s', (_kind, start, answer) => {
  let mailbox: string;
  beforeAll(async () => void (mailbox = await start()));

  test.each(CALLERS)('answers a caller that uses %s', async (_protocol, ask) => {
    expect(await ask(mailbox)).toBe(answer);
  });
});

function native(handler: Handler): Worker {
  return async () =>
    (await hub.work(`agent-${++names}`, handler, { description: 'Tells the weather' })).mailbox;
}

function a2aServer(agent: Agent): Worker {
  return async () => {
    const served = new ServedMailbox(address, hub, (turn) => {
      turn.begin();
      return agent(turn);
    });
    return (await sidecars.use(served).start()).name;
  };
}

function replyTo(question: unknown): string {
  expect(question).toBe(QUESTION);
  return REPLY;
}

async function overSdk(to: string): Promise<string> {
  const stream = hub.stream({ to, payload: 'Weather?' });
  for await (const event of stream) {
    if (event.kind === 'question')
      await hub.answer(stream, replyTo(event.content.text()), { question: event.number });
    if (event.kind !== 'end' || event.result.size === 0) continue;
    const { contentType, payload } = event.result;
    return Buffer.from(payload).toString(contentType === 'image/png' ? 'base64' : 'utf8');
  }
  return stream.text;
}

async function overHttp(mailbox: string, query = ''): Promise<string> {
  const { json, headers } = await http.post(`/v1/mailboxes/${mailbox}/tasks?wait=30s${query}`, 'Weather?');
  let { result } = json;
  if (json.question !== undefined) {
    await http.post(`${headers.location}/input`, replyTo(json.question.text), {
      'content-type': 'text/plain',
    });
    await until(async () => (result = (await http.get(headers.location!)).json.result) !== undefined);
  }
  return result.text ?? result.data;
}

async function overWebhook(mailbox: string): Promise<string> {
  const path = `/hook-${++names}`;
  await overHttp(mailbox, `&callback=${receiver.origin}${path}`);
  const { result } = JSON.parse((await receiver.answer(path)).body);
  return result.text ?? result.data;
}

async function overA2a(mailbox: string): Promise<string> {
  const client = await JS_CLIENTS[0]!.connect(`http://127.0.0.1:${http.port}/a2a/${mailbox}/`, '');
  const send = async (text: string, taskId?: string): Promise<Json> => {
    const message = { messageId: `message-${++names}`, taskId, role: 'ROLE_USER', parts: [{ text }] };
    return (await client.call('send', { message }).next()).value;
  };
  let task = await send('Weather?');
  if (task.status.state === 'TASK_STATE_INPUT_REQUIRED')
    task = await send(replyTo(task.status.message.parts[0].text), task.id);
  const parts: Json[] = (task.artifacts ?? [task.status.message]).flatMap((holder: Json) => holder.parts);
  return parts.map(({ text, raw }) => text ?? raw).join('');
}

async function overMcp(model: McpCaller, agent: string): Promise<string> {
  const blocks = await model.blocks('ask_agent', { agent, task: 'Weather?' });
  const advice = blocks.at(-1)?.['text'];
  if (!advice?.includes('answer_question')) return blocks.map(({ text, data }) => text ?? data).join();
  return model.call('answer_question', {
    ...suggestedArguments(advice),
    answer: replyTo(blocks[1]?.['text']?.replace('> ', '')),
  });
}
