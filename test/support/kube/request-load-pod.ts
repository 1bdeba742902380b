/**
 * The program of a pod that sends requests to one capability, and serves them. It runs in the image of the brokers, with
 * the SDK of that image, so it follows redirects as any agent in Kubernetes does. See `RequestLoad`.
 */
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type * as Sdk from '../../../src/client/index.ts';

/** Each caller sends its next request `pauseMs` after the previous result. */
export interface Intensity {
  readonly callers: number;
  readonly pauseMs: number;
  /** Makes each request a turn of a new chat. It has a serial key, and streams this many tokens. */
  readonly tokens?: number;
}

/** What has happened since the pod started. */
export interface Tally {
  sent: number;
  /** Requests that have got their own result. */
  answered: number;
  readonly faults: string[];
}

const SESSIONS = 6;
const REQUEST_BYTES = 8192;
const RESULT_BYTES = 2048;
const TOKEN_MS = 20;

const [sdk = '', address = '', to = '', port = ''] = process.argv.slice(2);
const { connect } = (await import(sdk)) as typeof Sdk;
const sessions = (agent: string): Promise<Sdk.Hub[]> =>
  Promise.all(
    Array.from({ length: SESSIONS }, () => connect({ address, agent, token: process.env['TOKEN']! })),
  );

for (const worker of await sessions('worker')) await worker.work(to, answer, { concurrency: 64 });
const servers = await sessions('web');
const tally: Tally = { sent: 0, answered: 0, faults: [] };
let current: Intensity = { callers: 0, pauseMs: 0 };

function tokensOf(prompt: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prompt}.${index} `);
}

async function answer(task: Sdk.Task, context: Sdk.TaskContext): Promise<string> {
  for (const token of tokensOf(task.text(), Number(task.headers['tokens'] ?? 0)))
    await Promise.all([context.emit(token), sleep(TOKEN_MS)]);
  return task.text().slice(0, RESULT_BYTES);
}

async function ask(hub: Sdk.Hub, number: number): Promise<void> {
  const payload = `${number} `.padEnd(REQUEST_BYTES, 'x');
  const result = await hub.request({ to, payload });
  if (result.text() !== payload.slice(0, RESULT_BYTES)) throw new Error('the result is for another request');
}

async function chat(hub: Sdk.Hub, number: number, tokens: number): Promise<void> {
  const payload = `${number}`;
  const stream = hub.stream({ to, payload, serialKey: `chat-${number}`, headers: { tokens: `${tokens}` } });
  const end = (await Array.fromAsync(stream)).at(-1);
  if (end?.kind !== 'end' || end.result.text() !== payload)
    throw new Error(`turn ${number} lacks its result`);
  if (stream.text !== tokensOf(payload, tokens).join('')) throw new Error(`turn ${number} has wrong tokens`);
}

async function call(hub: Sdk.Hub, intensity: Intensity): Promise<void> {
  const { tokens } = intensity;
  while (current === intensity) {
    const number = ++tally.sent;
    try {
      await (tokens === undefined ? ask(hub, number) : chat(hub, number, tokens));
      tally.answered++;
    } catch (error) {
      tally.faults.push(String(error));
      return;
    }
    if (intensity.pauseMs > 0) await sleep(intensity.pauseMs);
  }
}

function change(intensity: Intensity): void {
  current = intensity;
  for (let caller = 0; caller < intensity.callers; caller++)
    void call(servers[caller % SESSIONS]!, intensity);
}

createServer((request, response) => {
  const changed =
    request.method === 'PUT' ? json(request).then((body) => change(body as Intensity)) : undefined;
  void Promise.resolve(changed).then(() => response.end(JSON.stringify(tally)));
}).listen(Number(port));
