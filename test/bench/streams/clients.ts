import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:http';
import { createInterface } from 'node:readline';
import type * as Sdk from '../../../src/client/index.ts';
import type { Ask } from './chats.ts';
import { MAILBOX, model } from './tokens.ts';

const CONCURRENCY = 1000;

/** A broker, and the entry point of the SDK to use with it. */
export interface SdkTarget {
  readonly sdk: string;
  readonly port: number;
}

/** Answers prompts in a step that emits each token. */
export async function workWithSdk(target: SdkTarget): Promise<void> {
  const answer = (task: Sdk.ReceivedTask, context: Sdk.TaskContext): Promise<void> =>
    context.step('model', async () => {
      for await (const token of model(task.text())) await context.emit(token);
    });
  await (await connectTo(target)).work(MAILBOX, answer, { concurrency: CONCURRENCY });
}

/** Asks with `hub.stream`. */
export async function askWithSdk(target: SdkTarget): Promise<Ask> {
  const hub = await connectTo(target);
  return async (payload, onText) => {
    for await (const event of hub.stream({ to: MAILBOX, payload }))
      if (event.kind === 'output') onText(event.content.text());
  };
}

/** Asks as the AI SDK's `useChat` does, each time in a new chat. */
export function askOverHttp(port: number): Ask {
  return async (text, onText) => {
    const messages = [{ id: randomUUID(), role: 'user', parts: [{ type: 'text', text }] }];
    const headers = { 'content-type': 'application/json' };
    const post = request(`http://127.0.0.1:${port}/api/chat/`, { method: 'POST', headers });
    post.end(JSON.stringify({ id: randomUUID(), trigger: 'submit-message', messages }));
    const [response] = (await once(post, 'response')) as [IncomingMessage];
    if (response.statusCode !== 200) throw new Error(`a chat has got the status ${response.statusCode}`);
    for await (const line of createInterface(response)) {
      if (!line.startsWith('data: {')) continue;
      const chunk = JSON.parse(line.slice('data: '.length)) as { type: string; delta: string };
      if (chunk.type === 'error') throw new Error(`a chat has failed: ${line}`);
      if (chunk.type === 'text-delta') onText(chunk.delta);
    }
  };
}

/** Connects with that SDK. */
export async function connectTo({ sdk, port }: SdkTarget): Promise<Sdk.Hub> {
  const { connect } = (await import(sdk)) as typeof Sdk;
  return connect({ address: `127.0.0.1:${port}`, env: {} });
}
