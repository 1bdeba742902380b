/** main.ts SDK SHOP MAILBOX: the back end and the worker of ../chats.ts, with only the API of release 0.4.0. Prints its port. */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { pipeline } from 'node:stream/promises';
import type * as Chat from '../../../../src/client/chat/index.ts';
import type * as Sdk from '../../../../src/client/index.ts';
import { APPROVAL_SCHEMA } from '../../../support/fixtures/approval.ts';

const [sdk = '', shop = '', to = ''] = process.argv.slice(2);
const { connect } = (await import(`${sdk}/index.ts`)) as typeof Sdk;
const { chatHandler, emitPart, readTurn, withOnFinish } = (await import(
  `${sdk}/chat/index.ts`
)) as typeof Chat;

async function callShop(call: object): Promise<{ type: string }[]> {
  return (await fetch(shop, { method: 'POST', body: JSON.stringify(call) })).json() as Promise<[]>;
}

async function answer(task: Sdk.ReceivedTask, context: Sdk.TaskContext): Promise<unknown> {
  const { chatId: chat, text, uiMessages } = await readTurn(task);
  const show = (name: string) =>
    context.step(name, async ({ idempotencyKey: key }) => {
      for (const chunk of await callShop({ chat, name, key, task: task.id })) await emitPart(context, chunk);
    });
  const { role, parts } = uiMessages.at(-1)!;
  if (role === 'assistant') return `You are in ${String(parts.at(-1)!['output'])}.`;
  if (text === 'Where am I?') return show('locate');
  await show('plan');
  await context.ask(
    { type: 'tool-approval', tool: 'refund', toolCallId: 'key', arguments: {} },
    { answer: APPROVAL_SCHEMA },
  );
  await show('refund');
  return context.emit('Refunded.');
}

const hub = await connect();
await hub.work(
  to,
  (task, context) => {
    const save = ({ chatId, message }: Chat.FinishedTurn) =>
      callShop({ chat: chatId, name: 'save', message, task: task.id });
    return withOnFinish(hub, answer, save)(task, context);
  },
  { concurrency: 8 },
);
const route = chatHandler(hub, { to, parts: true, user: () => 'ann', fields: { backoffMs: 1 } });

async function serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { url, method, headers } = request;
  const init = { method, headers, body: method === 'POST' ? request : null, duplex: 'half' } as RequestInit;
  const reply = await route(new Request(`http://127.0.0.1${url}`, init));
  await pipeline(reply.body ?? [], response.writeHead(reply.status, Object.fromEntries(reply.headers)));
}

const server = createServer((request, response) => void serve(request, response)).listen(0, '127.0.0.1');
await once(server, 'listening');
process.stdout.write(`${(server.address() as AddressInfo).port}\n`);
