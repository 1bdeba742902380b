/** test/e2e/release-journals.test.ts has the requesters and the readers in Python and Go. */
import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub, TaskContext, TaskRef } from '../../src/client/index.ts';
import { answerTo, CONVERSATIONS } from './journals/new-handlers.ts';
import { poll } from './polling.ts';
import { Sandbox } from './sandbox.ts';
import { CURRENT, LAST_RELEASE as release } from './versions.ts';

const sandbox = new Sandbox();
let worker: Hub;
let requester: Hub;
let reader: Hub;

beforeAll(async () => {
  const { grpc } = await sandbox.serve(CURRENT.cli, '--data-log', 'memory');
  worker = await CURRENT.connect(grpc, 'worker');
  requester = await release.connect(grpc, 'requester');
  reader = await release.connect(grpc, 'reader');
});

afterAll(() => Promise.all([worker, requester, reader].map((hub) => hub.close({ graceMs: 0 }))));

/** Requests and reads a task of a new worker. `think` delays the first answer. */
async function converse(
  handler: (context: TaskContext) => Promise<unknown>,
  think?: (task: TaskRef) => Promise<void>,
) {
  const task = { mailbox: randomUUID(), id: 'chat' };
  const questions: string[] = [];
  await worker.work(task.mailbox, (_, context) => handler(context));
  const read = async (hub: Hub): Promise<string> => {
    await poll(async () => (await hub.getTask(task)) !== undefined);
    const stream = hub.events(task);
    await Array.fromAsync(stream);
    return stream.text;
  };
  const request = requester.request(
    { to: task.mailbox, id: task.id, backoffMs: 1, retain: true },
    {
      async onQuestion({ content }) {
        if (questions.push(content.text()) === 1) await think?.(task);
        return answerTo(content.text());
      },
    },
  );
  const [result, text] = await Promise.all([request, read(reader)]);
  return { questions, text, result: result.json() };
}

/** Sends the input `go`, and waits until the task is suspended after its step `next`. */
async function moveOn(task: TaskRef): Promise<void> {
  await requester.answer(task, 'go', { name: 'go' });
  await poll(async () => (await requester.steps(task)).some(({ name }) => name === 'next'));
  await poll(async () => (await requester.getTask(task))?.state === 'suspended');
}

describe(`a requester of ${release.name} answers once, and its reader gets the right text:`, () => {
  test.each(CONVERSATIONS)('$name', async ({ handler, questions, text, result }) => {
    expect(await converse(handler)).toEqual({ questions, text, result });
  });

  test('a question that stays open while another branch continues', async () => {
    const handler = async ({ step, ask, receive, emit }: TaskContext): Promise<unknown> => {
      await emit('Hello ');
      const [answer] = await Promise.all([
        ask('a?', { answer: {} }),
        receive('go').then(() => step('next', () => emit('next '))),
      ]);
      await emit('bye');
      return [answer];
    };
    expect(await converse(handler, moveOn)).toEqual({
      questions: ['a?'],
      text: 'Hello next bye',
      result: ['a!'],
    });
  });

  test.each(['withdrawn', 'abandoned'])(
    'a late answer to a question that was %s, which must not reach the next one',
    async (how) => {
      const handler = async ({ step, ask, receive, emit }: TaskContext): Promise<unknown> => {
        const asking = new AbortController();
        await emit('Hello ');
        const first = await Promise.race([ask('a?', { answer: {}, signal: asking.signal }), receive('go')]);
        if (how === 'withdrawn') asking.abort();
        await step('next', () => emit('next'));
        return [first, await ask('b?', { answer: {} })];
      };
      expect(await converse(handler, moveOn)).toEqual({
        questions: ['a?', 'b?'],
        text: 'Hello next',
        result: ['go', 'b!'],
      });
    },
  );
});
