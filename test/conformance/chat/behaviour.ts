/** What the chat back ends of all SDKs do, with a real broker and the AI SDK's own client. */
import { randomUUID } from 'node:crypto';
import { beforeEach, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, PermanentError, senderOf } from '../../../src/client/index.ts';
import { APPROVAL_SCHEMA } from '../../support/fixtures/approval.ts';
import { Inbox, until } from '../../support/inbox.ts';
import { API, Page } from './page.ts';

/** The settings of the broker. */
export const SETTINGS = { delivery: { backoffInitialMs: 1 }, limits: { taskBytes: '512KiB' } };

/**
 * Sends a request to a back end that has seen no other request. The headers `x-mailbox` and `x-user` name its mailbox
 * and the user. With `x-custom`, the payload is the user and the messages, the budget is 7, and errors are shown.
 */
export type BackEnd = (request: Request) => Promise<Response>;

const REQUESTED = 'tool-refund {"euros":40} approval-requested';
const REFUNDED = 'tool-refund {"euros":40} output-available';
const DENIED = 'tool-refund {"euros":40} output-denied';

const approval = (euros = 40) => ({
  type: 'tool-approval',
  tool: 'refund',
  toolCallId: 'call_0',
  arguments: { euros },
});

const message = (text: string, id = 'm1') => ({ id, role: 'user', parts: [{ type: 'text', text }] });

export function chatBehaviour(setup: () => { hub: Hub; backEnd: BackEnd }): void {
  let hub: Hub;
  let mailbox: string;
  let refunds: number[];

  beforeEach(() => {
    ({ hub } = setup());
    mailbox = `type:${randomUUID()}`;
    refunds = [];
  });

  const fetchAs =
    (user = 'ann', more = {}) =>
    (url: string, init: RequestInit = {}) => {
      const headers = { ...init.headers, 'x-mailbox': mailbox, 'x-user': user, ...more };
      return setup().backEnd(new Request(url, { ...init, headers }));
    };
  const post = (body: unknown, user?: string, type = 'application/json') => {
    const json = typeof body === 'string' ? body : JSON.stringify(body);
    return fetchAs(user)(API, { method: 'POST', headers: { 'content-type': type }, body: json });
  };
  const stop = (user?: string) => fetchAs(user)(`${API}chat-1/stream`, { method: 'DELETE' });
  const taskOf = (page: Page) => ({ mailbox, id: page.lastMessage!.id });
  const stateOf = async (task) => (await hub.getTask(task))?.state;
  const settled = (page: Page, state: string) =>
    until(() => page.turnState === state && page.status === 'ready');

  /** Closes the connection, and resumes on a new page with the same messages. */
  async function reload(page: Page): Promise<Page> {
    await page.stop();
    const next = new Page(fetchAs(), page.id, structuredClone(page.messages));
    let hasEnded = false;
    void next.resumeStream().then(() => (hasEnded = true));
    await until(() => hasEnded || next.status !== 'ready');
    return next;
  }

  async function ask(text = 'Refund it.'): Promise<Page> {
    const page = new Page(fetchAs());
    await page.sendMessage({ text });
    return page;
  }

  async function refund({ step, ask }, euros = 40) {
    if (!(await ask(approval(euros), { answer: { type: 'boolean' } }))) return 'Refused.';
    await step('tool:refund', () => void refunds.push(euros), { key: 'call_0' });
    return 'Refunded.';
  }

  const workOnRefunds = () =>
    hub.work(mailbox, async (_task, context) => {
      await context.step('model', () => context.emit('I can refund it.'));
      const text = await refund(context);
      await context.step('model', () => context.emit(text));
    });

  /** Emits `One`, and ` two` when the test resolves the gate. */
  async function startCounting() {
    const gate = Promise.withResolvers<void>();
    const aborts = new Inbox<string>();
    await hub.work(mailbox, async (task, { emit, signal }) => {
      signal.addEventListener('abort', () => (aborts.push(task.id), gate.resolve()));
      await emit('One');
      await gate.promise;
      await emit(' two');
    });
    const page = new Page(fetchAs());
    void page.sendMessage({ text: 'Count.' });
    await until(() => page.answer[0] === 'One');
    return { page, finish: gate.resolve, aborts };
  }

  test('an answer names the user of the chat', async () => {
    await hub.work(mailbox, async (_task, { ask }) => {
      const asked = ask(approval(), { answer: APPROVAL_SCHEMA, answerers: ['loopback'] });
      const value = await asked;
      const { answeredBy, onBehalfOf } = senderOf(asked);
      return `${String(value)} by ${answeredBy} for ${onBehalfOf}`;
    });
    const page = await ask();
    await page.decide(true);
    await settled(page, 'succeeded');
    expect(page.answer).toEqual([REFUNDED, 'true by loopback for ann']);
  });

  test.each(['task', 'sub-task'])(
    "the turn waits for a clerk's approval in a %s, and does not show it",
    async (asker) => {
      await hub.work(mailbox, (task, { ask, request }) =>
        task.text() === 'task'
          ? ask(approval(), { answer: APPROVAL_SCHEMA, answerers: ['group:managers'] })
          : request({ to: mailbox, payload: 'task' }),
      );
      const page = new Page(fetchAs());
      void page.sendMessage({ text: asker });
      await until(() => page.turnState === 'waiting');
      expect([page.answer, page.error]).toEqual([[], undefined]);
      await stop();
      await settled(page, 'stopped');
    },
  );

  test('a handler gets the text, and the turns of a chat share a conversation', async () => {
    const tasks = [];
    await hub.work(mailbox, (task) => (tasks.push(task), `You said: ${task.text()}`));
    const page = await ask('Grüß dich 👋');
    expect([page.answer, page.turnState]).toEqual([['You said: Grüß dich 👋'], 'succeeded']);
    await page.sendMessage({ text: 'Bye' });
    expect(page.answer).toEqual(['You said: Bye']);
    // Back ends in both languages can serve one chat.
    const conversation = 'chat-37cef606c07351b0fb36d2a8208bfcab';
    expect(tasks).toMatchObject(Array(2).fill({ contextId: conversation, serialKey: conversation }));
  });

  test('an approval that stays open while the handler runs again is shown once', async () => {
    await hub.work(mailbox, async (_task, context) => {
      const noted = context.receive('note').then(() => context.step('model', () => context.emit('Noted.')));
      await context.emit((await Promise.all([refund(context), noted]))[0]);
    });
    const first = await ask();
    await hub.answer(taskOf(first), 'urgent', { name: 'note' });
    for await (const event of hub.events(taskOf(first)))
      if (event.kind === 'question' && event.repeated) break;
    const page = await reload(first);
    await settled(page, 'approval');
    expect(page.answer).toEqual([REQUESTED, 'Noted.']);
    await page.decide(true);
    await settled(page, 'succeeded');
    expect([page.answer, refunds]).toEqual([[REFUNDED, 'Noted.', 'Refunded.'], [40]]);
  });

  test('an approval that another one has replaced is shown again afterwards', async () => {
    await hub.work(mailbox, async (_task, { ask, receive }) => {
      const approve = (euros?: number) => ask(approval(euros), { answer: APPROVAL_SCHEMA });
      return (await Promise.all([approve(), receive('more').then(() => approve(5))])).join();
    });
    const first = await ask();
    await hub.answer(taskOf(first), 'more', { name: 'more' });
    for await (const event of hub.events(taskOf(first)))
      if (event.kind === 'question' && event.content.json().arguments.euros === 5) break;
    const page = await reload(first);
    await settled(page, 'approval');
    expect(page.answer).toEqual([REQUESTED.replace('40', '5')]);
    await page.decide(false);
    await until(() => page.answer.includes(REQUESTED) && page.status === 'ready');
    await page.decide(true);
    await settled(page, 'succeeded');
    expect(page.answer).toEqual([DENIED.replace('40', '5'), REFUNDED, 'true,false']);
  });

  test('the text of failed tries is taken back', async () => {
    await hub.work(mailbox, (_task, { step, emit }) => {
      const body = () => emit('Half').then(() => Promise.reject(new Error('reset')));
      return step('model', body, { retry: { maxAttempts: 2, backoffMs: 1 } }).catch(() => emit('Sorry.'));
    });
    expect((await ask()).answer).toEqual(['Sorry.']);
  });

  test('a back end can choose the payload, further fields, and the text of errors', async () => {
    await hub.work(mailbox, (task) => {
      if (task.json().messages.length === 1) return 'Hello';
      throw new PermanentError(JSON.stringify({ ...task.json(), budget: task.budget }));
    });
    const page = new Page(fetchAs('ann', { 'x-custom': '1' }));
    await page.sendMessage({ text: 'Hi' });
    await page.sendMessage({ text: 'Fail' });
    expect(JSON.parse(page.error!.message.replace(/^\w+: /, ''))).toEqual({
      user: 'ann',
      messages: [
        { role: 'user', content: 'Hi' },
        { role: 'assistant', content: 'Hello' },
        { role: 'user', content: 'Fail' },
      ],
      budget: 7,
    });
  });

  const leak = () => Promise.reject(new Error('https://shop/?key=secret'));
  test.each([
    ['an exception', leak],
    [
      'a step whose tries are used up',
      ({ step }) => step('call', leak, { retry: { maxAttempts: 2, backoffMs: 1 } }),
    ],
    ['a sub-task', ({ request }) => request({ to: `${mailbox}-child`, maxAttempts: 1 })],
  ])('the text of %s stays hidden', async (_, fail) => {
    await hub.work(`${mailbox}-child`, leak);
    await hub.work(mailbox, (_task, context) => fail(context));
    expect((await ask()).error?.message).toBe('The assistant could not answer.');
  });

  test('a permanent error is shown without its cause, and the answer of its replayed dead letter can be resumed', async () => {
    let isFixed = false;
    await hub.work(mailbox, async (_task, { step, emit }) => {
      await step('model', () => emit('One.'));
      if (!isFixed) throw new PermanentError('No such order.', { cause: new Error('the password is wrong') });
      await emit('Two.');
    });
    const page = await ask();
    expect(page.error?.message).toBe('No such order.');
    expect([page.answer, page.turnState]).toEqual([['One.'], 'failed']);
    isFixed = true;
    await hub.call(Admin.method.replayDeadLetters, { mailbox });
    await until(async () => (await stateOf(taskOf(page))) === 'succeeded');
    await page.resumeStream();
    expect([page.answer, page.turnState]).toEqual([['One.', 'Two.'], 'succeeded']);
  });

  test.each([
    ['steps', (context, name, body) => context.step(name, body, { retry: false })],
    ['no steps', (_context, _name, body) => body()],
  ])('a handler with %s ends with the undisturbed text after a failed attempt', async (_, run) => {
    await hub.work(mailbox, async (_task, context) => {
      await run(context, 'plan', () => context.emit('A plan.'));
      await run(context, 'answer', async () => {
        await context.emit(context.attempt === 1 ? 'A lost' : 'An answer.');
        if (context.attempt === 1) throw new Error('cut off');
      });
    });
    expect((await ask()).answer.join('')).toBe('A plan.An answer.');
  });

  test('a reload does not cancel the turn, and the new page gets all of its text', async () => {
    const { page, finish, aborts } = await startCounting();
    const reloaded = await reload(page);
    finish();
    await settled(reloaded, 'succeeded');
    expect([reloaded.messages.length, reloaded.answer, aborts.pending]).toEqual([2, ['One two'], []]);
  });

  test('a turn that has ended during a reload is resumed', async () => {
    const { page, finish } = await startCounting();
    await page.stop();
    finish();
    await until(async () => (await stateOf(taskOf(page))) === 'succeeded');
    await page.resumeStream();
    expect([page.messages.length, page.answer, page.turnState]).toEqual([2, ['One two'], 'succeeded']);
  });

  test('a turn that waits for a worker is resumed, and can be stopped', async () => {
    const page = new Page(fetchAs());
    void page.sendMessage({ text: 'Anyone?' });
    await until(() => page.turnState === 'running');
    const reloaded = await reload(page);
    await stop();
    await settled(reloaded, 'stopped');
    expect(await stateOf(taskOf(page))).toBe('cancelled');
  });

  test('stopping aborts the handler, and keeps the text so far', async () => {
    const { page, aborts } = await startCounting();
    expect((await stop()).status).toBe(204);
    expect(await aborts.next()).toBe(page.lastMessage!.id);
    await settled(page, 'stopped');
    expect(page.answer).toEqual(['One']);
  });

  test('a repeated POST runs a turn once, but an edit and each regeneration run it again', async () => {
    let runs = 0;
    await hub.work(mailbox, () => `run ${++runs}`);
    const send = async (fields) => {
      const response = await post({ id: 'chat-1', messages: [message('Hi')], ...fields });
      return /run \d+/.exec(await response.text())?.[0];
    };
    const regenerate = { trigger: 'regenerate-message' };
    expect(await Promise.all([send({}), send({})])).toEqual(['run 1', 'run 1']);
    expect([await send({}), await send(regenerate), await send(regenerate)]).toEqual([
      'run 1',
      'run 2',
      'run 3',
    ]);
    const named = { ...regenerate, messageId: 'the-answer' };
    expect([await send(named), await send(named)]).toEqual(['run 4', 'run 4']);
    expect(await send({ messages: [message('Hello')], messageId: 'm1' })).toBe('run 5');

    const page = new Page(fetchAs());
    await page.resumeStream();
    expect(page.answer).toEqual(['run 5']);
  });

  test('an edit back to an earlier text runs again, but a repeated edit does not', async () => {
    let runs = 0;
    await hub.work(mailbox, (task) => `${task.text()} ${++runs}`);
    const page = await ask('A');
    const answers = [];
    for (const text of ['B', 'B', 'A']) {
      await page.sendMessage({ text, messageId: page.messages[0].id });
      answers.push(...page.answer);
    }
    await page.resumeStream();
    expect([answers, page.messages.length]).toEqual([['B 2', 'B 2', 'A 3'], 2]);
  });

  test.each([
    [true, [REFUNDED, 'Refunded.'], [40]],
    [false, [DENIED, 'Refused.'], []],
  ])('an approval survives a reload, and passes the decision %s', async (isApproved, rest, expected) => {
    await workOnRefunds();
    const page = await reload(await ask());
    await settled(page, 'approval');
    expect(page.answer).toEqual(['I can refund it.', REQUESTED]);
    await page.decide(isApproved);
    await settled(page, 'succeeded');
    expect([page.answer, refunds]).toEqual([['I can refund it.', ...rest], expected]);
    await page.resumeStream();
    expect([page.messages.length, page.answer]).toEqual([2, ['I can refund it.', ...rest]]);
  });

  const reason = 'Zu viel 💸';
  const union = { anyOf: [{ type: 'boolean' }, { ...APPROVAL_SCHEMA, type: 'object' }] };

  test.each([
    ['a refusal with its reason', APPROVAL_SCHEMA, false, reason, { approved: false, reason }],
    ['an approval with its reason', union, true, reason, { approved: true, reason }],
    ['a boolean for an empty reason', APPROVAL_SCHEMA, true, '', true],
    ['a boolean if its schema has no reason', { type: 'boolean' }, false, reason, false],
    ['a boolean if its schema accepts anything', {}, false, reason, false],
  ])('a task or a sub-task gets %s', async (_, answer, approved, given, expected) => {
    const answers = [];
    await hub.work(mailbox, async (task, context) => {
      if (task.text() === 'Delegate.') await context.request({ to: mailbox });
      else answers.push(await context.ask(approval(), { answer }));
    });
    for (const text of ['Ask.', 'Delegate.']) {
      const page = await ask(text);
      await page.decide(approved, given);
      await settled(page, 'succeeded');
      await page.resumeStream();
      expect(page.answer).toEqual([approved ? REFUNDED : DENIED]);
      expect(page.lastMessage!.parts[0].approval.reason).toBe(expected.reason);
    }
    expect(answers).toEqual([expected, expected]);
  });

  test('a reason that is no text is refused, and the approval stays open', async () => {
    await workOnRefunds();
    const page = await ask();
    await page.decide(false, 7);
    await until(() => page.status === 'error');
    expect(page.error!.message).toBe('The "reason" of an approval must be text.');
    expect(await stateOf(taskOf(page))).toBe('suspended');
  });

  test('the arguments are those in the journal, and only the first decision counts', async () => {
    await workOnRefunds();
    const first = await ask();
    const second = new Page(fetchAs(), first.id, structuredClone(first.messages));
    first.lastMessage!.parts[1].input = { euros: 4000 };
    await first.decide(true);
    await settled(first, 'succeeded');
    await second.decide(false);
    await settled(second, 'succeeded');
    const answer = ['I can refund it.', REFUNDED, 'Refunded.'];
    expect([first.answer, second.answer, refunds]).toEqual([answer, answer, [40]]);
  });

  test('the approvals of sub-tasks are asked one after the other, and keep their decisions', async () => {
    // The sub-tasks have the mailbox, the conversation and the tool call id of their parent.
    await hub.work(mailbox, async (task, context) => {
      if (task.parent) return refund(context, task.json());
      const results = await Promise.all([1, 2].map((payload) => context.request({ to: mailbox, payload })));
      return `${results.map((result) => result.text()).join(' ')} ${await refund(context, 3)}`;
    });
    const page = await ask();
    for (let asked = 1; asked <= 3; asked++) {
      await until(() => page.answer.length === asked && page.status === 'ready');
      await page.resumeStream();
      await page.decide(!page.answer.at(-1)!.includes('"euros":2'));
    }
    await settled(page, 'succeeded');
    await page.resumeStream();
    expect([page.answer.toSorted(), refunds]).toEqual([
      [
        'Refunded. Refused. Refunded.',
        'tool-refund {"euros":1} output-available',
        'tool-refund {"euros":2} output-denied',
        'tool-refund {"euros":3} output-available',
      ],
      [1, 3],
    ]);
  });

  test('a decision after the end of its task has no effect', async () => {
    await hub.work(mailbox, (_task, context) => refund(context));
    const page = await ask();
    await hub.cancel(taskOf(page));
    await page.decide(true);
    await settled(page, 'stopped');
    expect([page.answer, refunds]).toEqual([[DENIED], []]);
  });

  test('a new message cancels a turn whose approval is open', async () => {
    await workOnRefunds();
    const page = await ask();
    const earlier = taskOf(page);
    await page.sendMessage({ text: 'Rather the other order.' });
    expect(await stateOf(earlier)).toBe('cancelled');
    await page.decide(true);
    await settled(page, 'succeeded');
    expect([page.messages.length, refunds]).toEqual([4, [40]]);
  });

  test('a browser can neither read nor answer another question', async () => {
    await hub.work(
      mailbox,
      async (_task, { ask }) =>
        `The clerk says ${String(await ask('Is this fraud?', { answer: { type: 'string' } }))}.`,
    );
    const page = new Page(fetchAs());
    void page.sendMessage({ text: 'Refund it.' });
    await until(() => page.turnState === 'waiting');
    const { id } = page.lastMessage!;
    const { question } = (await hub.getTask(taskOf(page)))!;
    const parts = [
      { state: 'approval-responded', approval: { id: `${id}:${question!.number}`, approved: true } },
    ];
    const response = await post({ id: 'chat-1', messages: [{ id, role: 'assistant', parts }] });
    let received = '';
    for await (const text of response.body!.pipeThrough(new TextDecoderStream()))
      if ((received += text).includes('waiting')) break;

    await hub.answer(taskOf(page), 'no');
    await settled(page, 'succeeded');
    expect(page.answer).toEqual(['The clerk says no.']);
    expect(received).not.toContain('fraud');
  });

  test('another user with the same chat id can neither read, approve nor stop a turn', async () => {
    await workOnRefunds();
    const page = await ask();
    expect((await fetchAs('bob')(`${API}chat-1/stream`)).status).toBe(204);
    await stop('bob');
    const other = new Page(fetchAs('bob'), page.id, structuredClone(page.messages));
    await other.decide(true);
    await until(() => other.status === 'error');
    expect(other.error!.message).toBe('This chat has no such answer.');
    expect(await stateOf(taskOf(page))).toBe('suspended');
  });

  test.each([
    ['an approval', (page: Page) => page.decide(true)],
    ['a request to continue', (page: Page) => page.sendMessage()],
  ])('%s for a forgotten task gets an error, and leaves the page its text', async (_, send) => {
    await workOnRefunds();
    const page = await ask();
    mailbox = 'type:elsewhere';
    await send(page);
    await until(() => page.status === 'error');
    expect([page.error!.message, page.answer[0]]).toEqual([
      'The answer is no longer stored.',
      'I can refund it.',
    ]);
  });

  const valid = { id: 'chat-1', messages: [message('Hi')] };
  const withText = (length: number) => ({ ...valid, messages: [message('x'.repeat(length))] });

  test.each([
    ['no user', () => post(valid, ''), 401, 'Sign in'],
    ['a form of another origin', () => post(valid, 'ann', 'text/plain'), 415, 'application/json'],
    ['a truncated body', () => post('{"id":'), 400, 'not valid JSON'],
    ['a deeply nested body', () => post('['.repeat(100_000)), 400, 'not valid JSON'],
    ['no messages', () => post({ id: 'chat-1' }), 400, '"messages"'],
    ['a body above the limit', () => post(withText(2 ** 20)), 413, '1048576 bytes'],
    ["a task above the broker's limit", () => post(withText(600_000)), 413, 'too long'],
    ['an invalid chat id', () => fetchAs()(`${API}a%20b/stream`), 400, 'chat id'],
    ['an unknown path', () => fetchAs()(`${API}chat-1`), 404, 'POST'],
  ])('a request with %s is refused, and publishes nothing', async (_, send, status, text) => {
    const response = await send();
    expect([response.status, await response.text()]).toEqual([status, expect.stringContaining(text)]);
    expect(await Array.fromAsync(hub.listTasks({ mailbox }))).toEqual([]);
  });
}
