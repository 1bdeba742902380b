/** What the turns of chats cost the broker. */
import { randomBytes } from 'node:crypto';
import { afterEach, expect, jest, test } from '@jest/globals';
import { TaskFilter } from '../../../src/broker/queries/tasks/filter.ts';
import { chatHandler, eraseChat, readTurn } from '../../../src/client/chat/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { AgentHub } from '../../../src/wire/gen/compat/agenthub_pb.ts';
import { Page } from '../../conformance/chat/page.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const mailbox = 'type:chat';
const url = `data:image/png;base64,${randomBytes(150_000).toString('base64')}`;
const PHOTO = { id: 'photo', role: 'user', parts: [{ type: 'file', mediaType: 'image/png', url }] };
const SHORTEN = { shorten: true };

const { start } = brokers();
const hubs = [];

afterEach(async () => {
  jest.restoreAllMocks();
  for (const hub of hubs.splice(0)) await hub.close({ graceMs: 0 });
});

async function setUp(settings = {}) {
  const broker = await start(settings);
  const hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, env: {}, logger: false });
  hubs.push(hub);
  const turns = [];
  await hub.work(mailbox, async (task, context) => {
    const { text, uiMessages } = await readTurn(task);
    turns.push({ id: task.id, size: task.size, uiMessages });
    if (text === 'Fail') throw new PermanentError('failed');
    await context.emit('Hello');
  });
  function pageOf(user: string, messages = [], options = {}) {
    const route = chatHandler(hub, { to: mailbox, user: () => user, parts: true, ...options });
    return new Page((to, init) => route(new Request(to, init)), 'c', messages);
  }
  /** Returns the turn once its record has left the shard. */
  async function send(page: Page, text = 'Hi') {
    await page.sendMessage({ text });
    const turn = turns.at(-1);
    await until(() => !broker.broker.ownerOf(mailbox).state.records.get(mailbox, turn.id));
    return turn;
  }
  return { broker, hub, turns, pageOf, send };
}

test('a message reads no task of another chat', async () => {
  const { hub, pageOf } = await setUp();
  await hub.publishBatch(
    Array.from({ length: 50 }, (_, key) => ({ to: mailbox, serialKey: `${key}`, delay: 3_600_000 })),
  );
  const matches = jest.spyOn(TaskFilter.prototype, 'matches');
  const page = pageOf('ann');
  await page.sendMessage({ text: 'Hi' });
  expect([page.answer, matches.mock.calls.length]).toEqual([['Hello'], 0]);
});

test("a chat with a photo does not evict another user's answer", async () => {
  const { pageOf, send } = await setUp({ history: { maxBytes: '2MiB' } });
  await pageOf('bob').sendMessage({ text: 'Hi' });
  const page = pageOf('ann', [PHOTO], SHORTEN);
  for (let turn = 0; turn < 12; turn++) await page.sendMessage({ text: 'Hi' });
  await send(page);
  const reloaded = pageOf('bob');
  await reloaded.resumeStream();
  expect(reloaded.answer).toEqual(['Hello']);
});

test.each([
  ['without the option shorten', {}],
  ['from a back end of release 0.5.0', { 'agenthub-chat-transcript': '1' }],
  ['with a range beyond its payload', { 'agenthub-chat-transcript': '9-999999' }],
  ['with a reversed range', { 'agenthub-chat-transcript': '99-9' }],
])('an ended turn %s runs again with its whole conversation', async (_, headers) => {
  const { broker, turns, pageOf, send } = await setUp();
  const { id, uiMessages } = await send(pageOf('ann', [PHOTO], { fields: { headers } }));
  const http = new HttpClient(broker.embedded.httpPort);
  expect((await http.post(`/v1/mailboxes/${mailbox}/tasks/${id}/rerun`)).status).toBeLessThan(300);
  await until(() => turns.length === 2);
  expect(turns[1].uiMessages).toEqual(uiMessages);
});

test('no reader takes a truncated turn for a whole one', async () => {
  const { broker, hub, turns, pageOf, send } = await setUp();
  const http = new HttpClient(broker.embedded.httpPort);
  const pathOf = ({ id }) => `/v1/mailboxes/${mailbox}/tasks/${id}`;
  await pageOf('bob', [PHOTO], SHORTEN).sendMessage({ text: 'Fail' });
  await pageOf('cyd', [PHOTO], { ...SHORTEN, payload: (turn) => turn }).sendMessage({ text: 'Hi' });
  const turn = await send(pageOf('ann', [PHOTO], SHORTEN));

  expect((await http.get(`${pathOf(turn)}?payload=true`)).json.payload.truncated).toBe(true);
  expect((await http.get(`${pathOf(turn)}/payload`)).status).toBe(404);
  expect((await http.post(`${pathOf(turn)}/rerun`)).status).toBe(409);
  const { history } = await broker.call(AgentHub.method.getTask, { taskId: turn.id });
  expect(history[0].content[0].part.value).toContain(`a large payload of ${turn.size} bytes`);

  for (const whole of turns.splice(0).slice(0, 2)) {
    await http.post(`${pathOf(whole)}/rerun`);
    await until(() => turns.length > 0);
    expect(turns.pop().uiMessages).toEqual(whole.uiMessages);
  }

  await eraseChat(hub, 'ann', 'c');
  expect((await hub.getTask({ mailbox, id: turn.id, includeHistory: true }))?.record).toBeUndefined();
});
