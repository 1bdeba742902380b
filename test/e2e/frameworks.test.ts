/** The examples for agent frameworks, with a mock of an OpenAI-compatible API as their model. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import { JS_CLIENTS } from '../support/a2a/clients.ts';
import { message, Reader } from '../support/a2a/scenarios.ts';
import { TestBroker } from '../support/brokers/broker.ts';
import type { Site } from '../support/browser/browser.ts';
import { startSite } from '../support/browser/browser.ts';
import { Inbox, until } from '../support/inbox.ts';
import { freePort } from '../support/network/ports.ts';
import { CliProcess } from '../support/brokers/serve.ts';

const ROOT = join(import.meta.dirname, '../..');

const broker = new TestBroker({ session: { graceMs: '100ms' }, delivery: { backoffInitialMs: 1 } });
/** The model waits with its answer about the subject `patience` until a test calls the function. */
const held = new Inbox<() => void>();
const processes = new AsyncDisposableStack();
let model: Site;
let hub: Hub;

const address = () => `127.0.0.1:${broker.embedded.grpcPort}`;
const agentUrl = (mailbox: string) => `http://127.0.0.1:${broker.embedded.httpPort}/a2a/${mailbox}/`;

beforeAll(async () => {
  await broker.start();
  model = await startSite((request, response) => void complete(request, response));
  hub = await connect({ address: address(), env: {}, logger: false });
  await work('type:count-words', '--exec', 'wc -w', '--description', 'Counts words');
  await hub.work('type:spell', async function* (task) {
    yield* task.text();
  });
});

afterAll(async () => {
  await processes.disposeAsync();
  await hub.close();
  model.close();
  await broker.remove();
});

describe.each(['adk', 'strands'])('examples/%s', (framework) => {
  const mailbox = `type:${framework}-poem`;
  let serverUrl: string;
  let sidecar: CliProcess;

  function run(script: string, ...args: string[]) {
    const python = join(ROOT, '.tools', framework, 'bin/python');
    const env = {
      LLM_URL: `${model.origin}/v1`,
      LLM_MODEL: 'mock',
      OTEL_SDK_DISABLED: 'true',
      PYTHONDONTWRITEBYTECODE: '1',
    };
    return promisify(execFile)(python, [join(ROOT, 'examples', framework, script), ...args], { env });
  }

  async function startSidecar() {
    sidecar = await work(mailbox, '--a2a', serverUrl);
  }

  beforeAll(async () => {
    const port = await freePort();
    const server = run('server.py', `${port}`);
    processes.defer(async () => void (server.child.kill('SIGKILL') && (await once(server.child, 'exit'))));
    serverUrl = `http://127.0.0.1:${port}`;
    await Promise.race([server, startSidecar()]);
  }, 120_000);

  test('the mailbox in front of the server has the description of the agent', async () => {
    expect((await hub.getCard(mailbox))?.description).toBe('Writes a short poem about any subject.');
  });

  test('the server answers a native task', async () => {
    const result = await hub.request({ to: mailbox, payload: 'rain' });
    expect(result.text().trim()).toBe('A poem about rain.');
  }, 60_000);

  test.each(JS_CLIENTS.filter(({ name }) => name.includes('JSONRPC')))(
    'the server continues a conversation with an A2A $version client of its mailbox',
    async (kind) => {
      const client = await kind.connect(agentUrl(mailbox), '');
      const say = (text: string) =>
        new Reader(client.call('stream', message(text, { contextId: kind.name })));
      await say('sun').rest();
      const { state, text } = await say('snow').rest();
      expect([state, text.trim()]).toEqual(['TASK_STATE_COMPLETED', 'A poem about sun and snow.']);
    },
    60_000,
  );

  test('the server calls its model once for a task whose sidecar is killed', async () => {
    const { streams } = broker.broker.ownerOf(mailbox)!.state;
    const bytesBefore = streams.bytes;
    const result = hub.request({ to: mailbox, payload: 'patience' });
    const release = await held.next();
    // Until the sidecar has saved the id of the server's task, a crash repeats the work.
    await until(() => streams.bytes > bytesBefore);
    await sidecar.end('SIGKILL');
    await startSidecar();
    release();
    expect((await result).text().trim()).toBe('A poem about patience.');
    expect(held.pending).toEqual([]);
  }, 30_000);

  test('a task fails if the model of the server refuses it', async () => {
    await expect(hub.request({ to: mailbox, payload: 'taboo' })).rejects.toThrow(/task is FAILED/);
  }, 60_000);

  test('the model of the client gets the result of a native worker', async () => {
    const { stdout } = await run('client.py', agentUrl('type:count-words'), 'to be or not to be');
    expect(stdout).toMatch(/The tool says \D*6\b/);
  }, 60_000);

  test.each([
    ['a native worker', 'type:spell', 'rain'],
    ['the server', mailbox, 'A poem about rain.'],
  ])(
    'the model of the client gets the streamed output of %s once',
    async (_, target, output) => {
      const { stdout } = await run('client.py', agentUrl(target), 'rain');
      // Strands puts a line break after each part of an artifact.
      expect(stdout.replaceAll('\n', '')).toMatch(
        new RegExp(`The tool says (\\{"result": ")?${output}("\\})?$`),
      );
    },
    60_000,
  );
});

/** Starts `agenthub work`, and waits until it takes tasks. */
async function work(mailbox: string, ...flags: string[]): Promise<CliProcess> {
  const worker = new CliProcess(['work', mailbox, '--broker', address(), ...flags]);
  processes.defer(async () => void (await worker.end('SIGKILL')));
  await until(async () => {
    if (!worker.running) throw new Error(`agenthub work has ended: ${worker.stderr}`);
    return worker.stderr.includes(`Working on ${mailbox}`);
  });
  return worker;
}

interface CompletionRequest {
  readonly messages: { role: string; content: string | { text: string }[] }[];
  readonly tools?: { function: { name: string } }[];
  readonly stream?: boolean;
}

/** The model passes the user's text to a tool if it has one, and quotes the result. Otherwise it names the subjects. */
function reply({ messages, tools }: CompletionRequest) {
  const texts = (role: string) =>
    messages
      .filter((one) => one.role === role)
      .map(({ content }) => (typeof content === 'string' ? content : content[0].text));
  if (!tools?.length) return { content: `A poem about ${texts('user').join(' and ')}.` };
  if (texts('tool').length > 0) return { content: `The tool says ${texts('tool')[0]}` };
  const call = { name: tools[0].function.name, arguments: JSON.stringify({ request: texts('user')[0] }) };
  return { tool_calls: [{ index: 0, id: 'call-1', type: 'function', function: call }] };
}

async function complete(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
  const request = (await json(incoming)) as CompletionRequest;
  const answer = { role: 'assistant', ...reply(request) };
  if (answer.content?.includes('taboo')) return void response.writeHead(400).end('{"error":"refused"}');
  if (answer.content?.includes('patience')) await new Promise<void>((resolve) => held.push(resolve));
  const end = { finish_reason: answer.tool_calls ? 'tool_calls' : 'stop' };
  const body = (choice: object) =>
    JSON.stringify({ id: 'id', model: 'mock', choices: [{ index: 0, ...choice }] });
  response.setHeader('content-type', request.stream ? 'text/event-stream' : 'application/json');
  if (!request.stream) return void response.end(body({ message: answer, ...end }));
  const deltas = answer.content?.split(/(?= )/).map((content) => ({ content })) ?? [answer];
  for (const delta of deltas) response.write(`data: ${body({ delta })}\n\n`);
  response.end(`data: ${body({ delta: {}, ...end })}\n\ndata: [DONE]\n\n`);
}
