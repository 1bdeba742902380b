/** The chat back end of the TypeScript SDK. test/e2e/use-chat.test.ts runs the same behaviour on Python's. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fromJson } from '@bufbuild/protobuf';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { readUIMessageStream } from 'ai';
import { chatHandler } from '../../src/client/chat/index.ts';
import { serverSentEvent } from '../../src/client/chat/http.ts';
import { TextReply } from '../../src/client/chat/text-reply.ts';
import { parsePost } from '../../src/client/chat/request.ts';
import { streamEventOf } from '../../src/client/tasks/stream-event.ts';
import type { Hub } from '../../src/client/index.ts';
import { connect, HubError } from '../../src/client/index.ts';
import { StreamEventSchema } from '../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { brokers, TestBroker } from '../support/brokers/broker.ts';
import fc from '../support/fast-check.ts';
import { until } from '../support/inbox.ts';
import { chatBehaviour, SETTINGS } from './chat/behaviour.ts';
import { API, Page, partsOf } from './chat/page.ts';
import { partsBehaviour } from './chat/parts-behaviour.ts';
import { policyBehaviour } from './chat/policy-behaviour.ts';

const VECTORS = JSON.parse(readFileSync(join(import.meta.dirname, 'chat/vectors.json'), 'utf8'));

/** The chunks of a whole response, as a browser decodes them. */
function chunksFor(events) {
  const reply = new TextReply('T', ({ error }) => `shown: ${error}`);
  const chunks = reply.start();
  for (const [index, json] of events.entries()) {
    if (json.decide) chunks.push(...reply.decide(json.decide.question, json.decide.approved));
    else chunks.push(...reply.add(streamEventOf(fromJson(StreamEventSchema, json), index + 1, undefined)!));
  }
  return [...chunks, ...reply.finish()].map((chunk) =>
    JSON.parse(serverSentEvent(chunk).slice('data:'.length)),
  );
}

/** The message that the AI SDK builds from the chunks. */
async function shownFor(chunks): Promise<string[]> {
  const stream = ReadableStream.from(chunks.filter(({ type }) => type !== 'error'));
  const messages = await Array.fromAsync(readUIMessageStream({ stream, terminateOnError: true }));
  return partsOf(messages.at(-1)!);
}

describe('the vectors that all SDKs share', () => {
  test.each(VECTORS.requests)('request: $name', ({ body, expected }) => {
    let outcome;
    try {
      const post = parsePost('ann', body, 'nonce');
      outcome =
        post.kind === 'new'
          ? { taskId: post.taskId, text: post.turn.text, messages: post.turn.messages }
          : { taskId: post.taskId, decisions: Object.fromEntries(post.decisions) };
    } catch (error) {
      outcome = { status: error.status, error: error.message };
    }
    expect(outcome).toEqual(expected);
  });

  test.each(VECTORS.replies)('reply: $name', async ({ events, chunks, shown }) => {
    expect(chunksFor(events)).toEqual(chunks);
    expect(await shownFor(chunks)).toEqual(shown);
  });
});

test('whatever earlier attempts have written, the page ends with the message of the last attempt', async () => {
  const event = fc.oneof(
    fc.record({
      output: fc.record({ text: fc.constantFrom('x', 'y'), step: fc.constantFrom('', 'a', 'a/i', 'b') }),
    }),
    fc.record({
      step: fc.record({ id: fc.constantFrom('a', 'a/i', 'b'), state: fc.constantFrom(1, 1, 2, 3) }),
    }),
  );
  const attempt = fc.array(event, { maxLength: 7 }).map((events) => [{ attempt: {} }, ...events]);
  const end = { end: { result: { outcome: 'OUTCOME_SUCCEEDED' } } };
  const property = fc.asyncProperty(
    fc.array(attempt, { maxLength: 2 }),
    attempt,
    fc.nat(8),
    async (lost, last, cut) => {
      const disturbed = chunksFor([...lost.flat(), ...last.slice(0, cut), ...last, end]);
      expect(await shownFor(disturbed)).toEqual(await shownFor(chunksFor([...last, end])));
    },
  );
  await fc.assert(property, { numRuns: 100 });
});

describe('chatHandler', () => {
  const broker = new TestBroker(SETTINGS);
  const { start } = brokers();
  let hub: Hub;

  const hubOf = ({ embedded }: TestBroker, token?: string) =>
    connect({ address: `127.0.0.1:${embedded.grpcPort}`, token, env: {}, logger: false });
  const pageOf = (handler) => new Page((url, init) => handler(new Request(url, init)));
  const user = () => 'ann';

  const custom = {
    payload: async ({ user, messages }) => ({ user, messages }),
    fields: { budget: 7 },
    errorText: ({ error }) => error,
  };

  function backEnd(request: Request): Promise<Response> {
    const to = request.headers.get('x-mailbox')!;
    const { perUser, lookUp, ...given } = JSON.parse(request.headers.get('x-options') ?? '{}');
    const options = {
      ...given,
      ...(request.headers.has('x-custom') && custom),
      ...(perUser && { fields: async ({ user, body }) => ({ fairnessKey: user, budget: body.budget }) }),
      ...(lookUp && { payload: ({ text }) => hub.request({ to: `${to}-look-up` }).then(() => text) }),
    };
    return chatHandler(hub, { to, user: ({ headers }) => headers.get('x-user'), ...options })(request);
  }

  beforeAll(async () => {
    await broker.start();
    hub = await hubOf(broker);
  });

  afterAll(async () => {
    await hub.close({ graceMs: 0 });
    await broker.remove();
  });

  chatBehaviour(() => ({ hub, backEnd }));
  partsBehaviour(() => ({ hub, backEnd }));

  describe.each(['web', 'admin'])('with a token of %s', (name) => {
    let web: Hub;
    afterAll(() => web.close({ graceMs: 0 }));
    policyBehaviour(name, async (address, token) => {
      web = await connect({ address, token, env: {}, logger: false });
      return (request) => chatHandler(web, { to: request.headers.get('x-mailbox')!, user })(request);
    });
  });

  test.each([
    [{ to: 'a' }, 'user must be a function'],
    [{ user }, 'to must be text'],
    [{ to: 'a', user, maxBodyBytes: 0 }, 'maxBodyBytes must be'],
    [{ to: 'a', user, fields: { serialKey: 'k' } }, "fields.serialKey can't be set"],
    [{ to: 'a', user, ifBusy: 'reject' }, 'ifBusy must be interrupt or queue'],
    [{ to: 'a', user, resume: true }, 'resume must be latest or unfinished'],
    [{ to: 'a', user, mailbox: 'a' }, 'mailbox'],
  ])('refuses the options %j', (options, error) => {
    expect(() => chatHandler(hub, options)).toThrow(error);
  });

  test('rejects if the user is an object, which would not tell users apart', async () => {
    const handler = chatHandler(hub, { to: 'a', user: () => ({ id: 7 }) });
    await expect(handler(new Request(`${API}chat-1/stream`))).rejects.toThrow('must return a string');
  });

  test('connects at the first request, and again only after a failure', async () => {
    await hub.work('lazy', () => 'Hello');
    let calls = 0;
    const later = () => (++calls === 1 ? Promise.reject(new HubError('unavailable', 'no broker')) : hub);
    const page = pageOf(chatHandler(later, { to: 'lazy', user, logger: { error() {} } }));
    const seen = [calls];
    for (const text of ['One', 'Two', 'Three']) {
      await page.sendMessage({ text });
      seen.push(page.error?.statusCode ?? page.answer[0]);
    }
    expect([seen, calls]).toEqual([[0, 503, 'Hello', 'Hello'], 2]);
  });

  test('logs the error of a closed connection, and does not show it', async () => {
    const closed = await hubOf(broker);
    await closed.close();
    const errors = [];
    const page = pageOf(
      chatHandler(closed, { to: 'a', user, logger: { error: ({ err }) => errors.push(err) } }),
    );
    await page.sendMessage({ text: 'Hi' });
    expect(page.error).toMatchObject({ statusCode: 503, message: expect.stringContaining('not available') });
    expect(errors).toMatchObject([{ code: 'cancelled' }]);
  });

  test('with an access policy, needs only the documented permissions', async () => {
    const policyFile = join(broker.dir, 'policy.yaml');
    const rules = [
      { who: ['token:web'], publish: ['type:a'], read: ['type:a'], manage: ['type:a'] },
      { who: ['token:worker'], be: ['*'], publish: ['*'], work: ['*'] },
    ];
    writeFileSync(policyFile, JSON.stringify({ rules }));
    const token = 'the-token-of-the-back-end';
    const tokensFile = join(broker.dir, 'tokens');
    writeFileSync(tokensFile, `${token} web\n${token}-2 worker\n`);
    const guarded = await start({ auth: { policyFile, tokensFile } });
    await using workers = await hubOf(guarded, `${token}-2`);
    await using web = await hubOf(guarded, token);
    await workers.work('type:a', async (_task, { request }) => (await request({ to: 'type:b' })).text());
    await workers.work('type:b', (_task, { ask }) =>
      ask(
        { type: 'tool-approval', tool: 't', toolCallId: 'c' },
        { answer: { type: 'boolean' }, answerers: ['requester'] },
      ),
    );
    const page = pageOf(chatHandler(web, { to: 'type:a', user }));
    await page.sendMessage({ text: 'Hi' });
    await page.sendMessage({ text: 'Again' });
    await page.resumeStream();
    await page.decide(true);
    await until(() => page.turnState === 'succeeded' || page.error !== undefined);
    await page.resumeStream();
    // The back end may not read the sub-task, so the answered approval is gone.
    expect([page.answer, page.error]).toEqual([['true'], undefined]);
  });

  test('a stop does not wait for room in a full mailbox', async () => {
    await using small = await hubOf(await start({ limits: { mailboxDepth: 1 } }));
    await small.publish({ to: 'a' });
    const handler = chatHandler(small, { to: 'a', user, logger: { error() {} } });
    const { status } = await handler(new Request(`${API}chat-1/stream`, { method: 'DELETE' }));
    await small.close({ graceMs: 0 });
    expect(status).toBe(204);
  }, 20_000);

  test('without a history, answers turns, and a resume leaves the page its text', async () => {
    await using plain = await hubOf(await start({ history: { enabled: false } }));
    await plain.work('a', () => 'Hello');
    const page = pageOf(chatHandler(plain, { to: 'a', user }));
    await page.sendMessage({ text: 'Hi' });
    await page.resumeStream();
    expect([page.answer, page.error]).toEqual([['Hello'], undefined]);
  });
});
