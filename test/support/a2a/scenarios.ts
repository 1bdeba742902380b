import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { PermanentError } from '../../../src/client/index.ts';
import type { ClientKind, OfficialClient } from './clients.ts';
import { Inbox, until } from '../inbox.ts';

const MAILBOX = 'type:demo';
const DESCRIPTION = 'Does what its message says.';

/** The token of all clients and workers. */
export const TOKEN = 'token-of-the-official-clients';

/** The base URL of the agent that {@link DemoWorker} serves. */
export const agentUrl = (origin: string): string => `${origin}/a2a/${encodeURIComponent(MAILBOX)}/`;

/** A worker that knows nothing about A2A. It runs the command in a text, and echoes other payloads. */
export class DemoWorker {
  /** The ids of the tasks whose handler has been aborted. */
  readonly aborted = new Inbox<string>();
  readonly #written = new Map<string, string>();
  readonly #lastLines = new Set<string>();

  async start(hub: Hub): Promise<void> {
    await hub.work(
      MAILBOX,
      async (task, { emit, inputs, suspend, signal, attempt }) => {
        if (task.contentType === 'application/json') return task.json();
        if (task.contentType === 'application/octet-stream') return task.payload;
        const command = task.text();
        if (command === 'fail') throw new PermanentError('out of paper');
        if (command === 'book') return inputs[0] ? `booked for ${inputs[0].text()}` : suspend('Which day?');
        if (command === 'stumble') {
          await emit(`attempt ${attempt}`);
          if (attempt === 1) throw new Error('the first attempt fails');
          return;
        }
        if (command !== 'count') return command.toUpperCase();
        signal.addEventListener('abort', () => this.aborted.push(task.id));
        for (let line = 1, text = ''; !this.#lastLines.has(task.id) || line === 1; line++) {
          await emit(`${line}\n`);
          this.#written.set(task.id, (text += `${line}\n`));
          await sleep(50);
        }
      },
      { description: DESCRIPTION, concurrency: 20 },
    );
  }

  /** Lets a task with the command `count` end. */
  finish(id: string): void {
    this.#lastLines.add(id);
  }

  /** The output of the last attempt of such a task. */
  written(id: string): string | undefined {
    return this.#written.get(id);
  }
}

/** Waits until each of these brokers has the card of the worker. */
export async function untilDescribed(httpPorts: readonly number[]): Promise<void> {
  const headers = { authorization: `Bearer ${TOKEN}` };
  for (const port of httpPorts) {
    const url = `${agentUrl(`http://127.0.0.1:${port}`)}.well-known/agent-card.json`;
    await until(async () => {
      const response = await fetch(url, { headers });
      expect([200, 404, 503]).toContain(response.status);
      return (await response.text()).includes(DESCRIPTION);
    });
  }
}

/** What the reader of a stream knows about its task. */
export class Reader {
  id = '';
  state = '';
  readonly #artifacts = new Map<string, { text?: string }[]>();
  #events;

  constructor(events: ReturnType<OfficialClient['call']>) {
    this.#events = events;
  }

  get text(): string {
    return textOf({ artifacts: [...this.#artifacts.values()].map((parts) => ({ parts })) });
  }

  /** Continues with another stream of the same task. */
  resume(events: ReturnType<OfficialClient['call']>): this {
    this.#events = events;
    return this;
  }

  /** Reads until the text has grown. */
  async more(): Promise<this> {
    const before = this.text;
    while (this.text === before)
      if (!(await this.#next())) throw new Error(`the stream ended in ${this.state}`);
    return this;
  }

  /** Reads until the stream ends. */
  async rest(): Promise<this> {
    while (await this.#next());
    return this;
  }

  async #next(): Promise<boolean> {
    const { done, value } = await this.#events.next();
    if (done) return false;
    const { task, statusUpdate, artifactUpdate } = value;
    this.id = task?.id ?? this.id;
    this.state = (task ?? statusUpdate)?.status.state ?? this.state;
    if (task) this.#artifacts.clear();
    for (const { artifactId, parts = [] } of artifactUpdate
      ? [artifactUpdate.artifact]
      : (task?.artifacts ?? [])) {
      const earlier = artifactUpdate?.append ? this.#artifacts.get(artifactId)! : [];
      this.#artifacts.set(artifactId, [...earlier, ...parts]);
    }
    return true;
  }
}

/** A request to send one part, or one text. */
export function message(part: string | object, fields: object = {}) {
  const parts = [typeof part === 'string' ? { text: part } : part];
  return { message: { messageId: randomUUID(), role: 'ROLE_USER', parts, ...fields } };
}

/** The response of an operation that is no stream. */
export async function unary(client: OfficialClient, ...call: Parameters<OfficialClient['call']>) {
  return (await Array.fromAsync(client.call(...call)))[0];
}

/** The text of all artifacts of a task. */
export function textOf({ artifacts = [] }: { artifacts?: { parts: { text?: string }[] }[] }): string {
  return artifacts.flatMap(({ parts }) => parts.map(({ text }) => text ?? '')).join('');
}

const inState = (state: string) => ({ status: { state: `TASK_STATE_${state}` } });

/** Defines a test of each operation with one client. `origin` is that of a load balancer. */
export function testOperations(kind: ClientKind, worker: DemoWorker, origin: () => string): void {
  let client: OfficialClient;

  beforeAll(async () => {
    client = await kind.connect(agentUrl(origin()), TOKEN);
  });

  afterAll(() => client.close());

  test('the card has the description of the worker', async () => {
    expect(await unary(client, 'card', {})).toMatchObject({
      description: DESCRIPTION,
      capabilities: { streaming: true },
    });
  });

  test('send returns the completed task, and so does get at every broker', async () => {
    const task = await unary(client, 'send', message('grüße', { contextId: 'greetings' }));
    expect(task).toMatchObject({ ...inState('COMPLETED'), contextId: 'greetings' });
    expect(textOf(task)).toBe('GRÜSSE');
    for (let broker = 0; broker < 3; broker++)
      expect(await unary(client, 'get', { id: task.id })).toEqual(task);
  });

  test.each([
    ['JSON', { data: { list: [1, 'two', null] } }],
    ['binary', { raw: 'AP+A/w==' }],
  ])('a %s part reaches the worker, and returns as an artifact', async (_, part) => {
    expect(await unary(client, 'send', message(part))).toMatchObject({ artifacts: [{ parts: [part] }] });
  });

  test('a task that fails has the error as its status message', async () => {
    const { status } = await unary(client, 'send', message('fail'));
    expect(status).toMatchObject({
      state: 'TASK_STATE_FAILED',
      message: { parts: [{ text: expect.stringContaining('out of paper') }] },
    });
  });

  test('a stream and a later subscription both end with the whole output', async () => {
    const first = await new Reader(client.call('stream', message('count'))).more();
    await first.more();
    const second = await new Reader(client.call('subscribe', { id: first.id })).more();
    await second.more();
    worker.finish(first.id);
    for (const reader of [first, second]) {
      await reader.rest();
      expect([reader.state, reader.text]).toEqual(['TASK_STATE_COMPLETED', worker.written(first.id)]);
    }
    expect(textOf(await unary(client, 'get', { id: first.id }))).toBe(first.text);
  });

  test('a second attempt replaces the output of the first in a stream', async () => {
    const { state, text } = await new Reader(client.call('stream', message('stumble'))).rest();
    expect([state, text]).toEqual(['TASK_STATE_COMPLETED', 'attempt 2']);
  });

  test('a task that requires input continues with the next message', async () => {
    const { id, contextId, status } = await unary(client, 'send', message('book'));
    expect(status).toMatchObject({
      state: 'TASK_STATE_INPUT_REQUIRED',
      message: { parts: [{ text: 'Which day?' }] },
    });
    expect(await unary(client, 'get', { id })).toMatchObject({ status });
    const task = await unary(client, 'send', message('Tuesday', { taskId: id, contextId }));
    expect(task).toMatchObject({ id, ...inState('COMPLETED') });
    expect(textOf(task)).toBe('booked for Tuesday');
  });

  test('a stream ends at a question, and the stream of the answer ends with the result', async () => {
    const { id, state } = await new Reader(client.call('stream', message('book'))).rest();
    expect(state).toBe('TASK_STATE_INPUT_REQUIRED');
    const answer = await new Reader(client.call('stream', message('Friday', { taskId: id }))).rest();
    expect([answer.id, answer.state, answer.text]).toEqual([id, 'TASK_STATE_COMPLETED', 'booked for Friday']);
  });

  test('cancel aborts the handler, ends the streams of the task, and can be repeated', async () => {
    const configuration = { returnImmediately: true };
    const { id } = await unary(client, 'send', { ...message('count'), configuration });
    const reader = await new Reader(client.call('subscribe', { id })).more();
    expect(await unary(client, 'cancel', { id })).toMatchObject(inState('CANCELED'));
    await worker.aborted.next((aborted) => aborted === id);
    expect((await reader.rest()).state).toBe('TASK_STATE_CANCELED');
    expect(await unary(client, 'cancel', { id })).toMatchObject(inState('CANCELED'));
  });

  test('the client recognizes the errors for an unknown task and for a completed one', async () => {
    await expect(unary(client, 'get', { id: 'unknown' })).rejects.toThrow(/TaskNotFound|-32001/);
    const { id } = await unary(client, 'send', message('done'));
    await expect(unary(client, 'cancel', { id })).rejects.toThrow(/TaskNotCancelable|-32002/);
    await expect(unary(client, 'subscribe', { id })).rejects.toThrow(/UnsupportedOperation|-32004/);
  });

  // A2A 0.3 has no such operation.
  if (kind.version === '1.0')
    test('list pages through the waiting and the ended tasks of a context', async () => {
      const contextId = randomUUID();
      const ids = [];
      for (const text of ['one', 'book', 'two'])
        ids.push((await unary(client, 'send', message(text, { contextId }))).id);
      const page = await unary(client, 'list', { contextId, pageSize: 2 });
      const last = await unary(client, 'list', { contextId, pageSize: 2, pageToken: page.nextPageToken });
      expect([page.totalSize, last.nextPageToken ?? '']).toEqual([3, '']);
      expect([...page.tasks, ...last.tasks].map(({ id }) => id)).toEqual(ids.reverse());
    });
}
