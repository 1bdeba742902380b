import { expect, test } from '@jest/globals';
import { isStepCount, streamText } from 'ai';
import axe from 'axe-core';
import { durable } from '../../src/client/ai-sdk/index.ts';
import { toolOf } from '../support/frameworks/ai-sdk/helpers.ts';
import { call as toolCall, scriptedModel } from '../support/frameworks/scripted-model.ts';
import { defectsOf } from './support/defects.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { ask, stepwise } from './support/handlers.ts';
import { confirm, expectRows, expectText, expectTexts, named, press, visit } from './support/page.ts';

/** The screen of one task. */
export function testTask(fixture: ConsoleFixture): void {
  test('a task says why it waits, and then shows its live output and its result', async () => {
    const { own } = fixture;
    const earlier = await own.publish('writer', 'earlier', { serialKey: 'k' });
    const later = await own.publish('writer', 'later', { serialKey: 'k' });
    const page = await fixture.open('task', later);
    const [status, output] = [named(page, 'region', 'Status'), named(page, 'region', 'Output')];
    await expectText(status, 'queued', 'No worker is attached to writer');
    await expectText(named(page, 'region', 'Input'), 'input of later');
    await expectTexts(status.getByRole('link'), []);

    const { handler, advance } = stepwise(['Once upon ', 'a time']);
    await (await own.agent('author')).work('writer', handler);
    await expectText(status, 'The serial key of the task is busy');
    await named(status, 'link', 'Open that task').click();
    await expectTexts(page.getByRole('heading', { level: 1 }), [earlier.id]);
    await expectText(output, 'Once upon');
    await expectText(status, 'is running attempt 1');
    advance();
    await expectText(output, 'Once upon a time');
    advance();
    await expectText(output, 'Once upon a time', 'all done');
    await expectText(status, 'succeeded', 'author has completed the task');

    await visit(page, 'task', { mailbox: 'writer', id: 'unknown' });
    await expectText(page.getByRole('alert'), 'Could not load this');
  });

  test('a failed task shows the error and the stack of each attempt, and can be run again', async () => {
    const { own } = fixture;
    await own.work('flaky', function callCarrier({ id }, { attempt }) {
      if (id === 'parcel') throw new Error(`outage ${attempt}`);
      return 'delivered at last';
    });
    const task = await own.publish('flaky', 'parcel', { maxAttempts: 2 });
    await own.expectTask(task, { state: 'failed' });

    const page = await fixture.open('task', task);
    await expectText(
      named(page, 'region', 'Status'),
      'has failed after 2 attempts. It is kept as a dead letter.',
    );
    const attempts = named(page, 'region', 'Attempts').getByRole('listitem');
    await expectTexts(attempts, [
      expect.stringMatching(/Attempt 1.*failed.*worker.*outage 1.*Stack trace.*callCarrier/s),
      expect.stringMatching(/Attempt 2.*failed.*worker.*outage 2.*Stack trace.*callCarrier/s),
    ]);
    await attempts.first().getByText('Stack trace').click();
    await attempts.first().getByText('callCarrier').waitFor();

    await press(page, 'Run again');
    await confirm(page, { title: 'Run 1 task again?', verb: 'Run again', outcome: 'Published a new task.' });
    await expectText(named(page, 'region', 'Output'), 'delivered at last');
    const id = (await page.getByRole('heading', { level: 1 }).textContent())!;
    await own.expectTask(
      { mailbox: 'flaky', id },
      { state: 'succeeded', payload: { text: 'input of parcel' } },
    );
    await own.expectTask(task, { state: 'failed' });
  });

  test('a tree is a timeline with costs, and cancelling its root counts the sub-tasks that end with it', async () => {
    const { own } = fixture;
    await own.work('hotels', (_task, { reportCost }) => reportCost(70));
    await own.work('planner', async (_task, { request }) => {
      await request({ to: 'hotels', cost: 100 });
      await request({ to: 'flights', cost: 20 });
    });
    const task = await own.publish('planner', 'trip', { cost: 5, budget: 1000 });

    const page = await fixture.open('task', task);
    const timeline = named(page, 'region', 'Timeline');
    await expectText(timeline, '2 sub-tasks · total cost 95 of a budget of 1,000');
    await expectTexts(timeline.getByRole('listitem'), [
      expect.stringMatching(/planner.*running.*cost ≈5$/),
      expect.stringMatching(/hotels.*succeeded.*cost 70[0-9a-f]{8} $/),
      expect.stringMatching(/flights.*queued.*cost ≈20[0-9a-f]{8} $/),
    ]);
    await expectText(named(page, 'region', 'Status'), 'waits for a task in flights, which has no worker');

    await press(page, 'Cancel');
    await confirm(page, {
      title: 'Cancel 1 task?',
      says: 'This also cancels 1 sub-task.',
      verb: 'Cancel the task',
      outcome: 'Cancelled the task.',
    });
    await own.expectTask(task, { state: 'cancelled' });
    await own.expectIds('/v1/unfinished-tasks', []);
    await named(timeline, 'link', 'flights').click();
    await named(timeline, 'link', 'Open the whole tree').waitFor();
    await expectText(named(page, 'region', 'Status'), 'The task was cancelled.');
  });

  test('sub-tasks show their inputs between the steps, and the list of tasks can hide them', async () => {
    const { own } = fixture;
    await own.work('pages', () => 'read');
    await own.work('crawler', async (_task, { step, request, publish, ask }) => {
      await step('plan', () => 2);
      await Promise.all(
        [1, 2].map((page) => request({ to: 'pages', payload: { page } }, { key: `${page}` })),
      );
      await publish({ to: 'mail', payload: 'Two pages are ready.' });
      await step('merge', () => 'merged');
      await ask('Publish?', { answer: {} });
    });
    const task = await own.publish('crawler', 'site');
    await own.expectTask(task, { state: 'suspended' });
    const page = await fixture.open('task', task);
    const rows = named(page, 'region', 'Timeline').getByRole('listitem');
    await rows.last().scrollIntoViewIfNeeded();
    await expectTexts(rows, [
      expect.stringMatching(/^crawler/),
      expect.stringMatching(/^plan/),
      expect.stringMatching(/^pages.*s1 \{"page":1\}$/),
      expect.stringMatching(/^pages.*s2 \{"page":2\}$/),
      expect.stringMatching(/^mail.*Two pages are ready\.$/),
      expect.stringMatching(/^merge/),
      expect.stringMatching(/^Ask: Publish/),
    ]);

    await visit(page, 'tasks');
    await expectText(page.getByRole('main'), 'pages', 'mail');
    await named(page, 'checkbox', 'only roots').press('Space');
    await expectRows(page, 'Unfinished tasks', ['site']);
    await expectText(page.getByRole('main'), 'No ended task matches');
  });

  test('steps are in the timeline with their results, a question has buttons, and a sleep can be ended', async () => {
    const { own } = fixture;
    await own.work('refunds', async (_task, { step, ask, sleep, emit, reportCost }) => {
      await Promise.all(
        Array.from({ length: 50 }, (_, turn) => step('read', () => turn, { key: `${turn}` })),
      );
      await step('plan', () =>
        step('model', async () => {
          await emit('I suggest 40 euros.');
          reportCost(1200);
          return { euros: 40 };
        }),
      );
      await step('pay', () => Promise.reject(new TypeError('card declined')), { retry: false }).catch(
        () => {},
      );
      const isApproved = await ask('Send a voucher?', { answer: { type: 'boolean' }, timeoutMs: 7_200_000 });
      await sleep(3_600_000);
      return { isApproved };
    });
    const task = await own.publish('refunds', 'order');
    const page = await fixture.open('task', task);
    const [timeline, output] = [named(page, 'region', 'Timeline'), named(page, 'region', 'Output')];
    const rows = timeline.getByRole('listitem');
    await expectText(timeline, '54 steps · total cost 1,200', 'Show earlier steps (4 more)');
    expect((await rows.allTextContents()).slice(-4)).toEqual([
      expect.stringMatching(/^plansucceeded.*cost 1,200$/),
      expect.stringMatching(/^modelsucceeded.*cost 1,200$/),
      expect.stringMatching(/^payfailed/),
      expect.stringMatching(/^Ask: Send a voucher\?waiting/),
    ]);
    await press(timeline, 'model');
    await press(timeline, 'pay');
    await expectText(timeline, /Result\{\s*"euros": 40/, 'TypeErrorcard declined');
    await expectText(output, 'The question times out in');
    await press(output, 'No');

    await expectText(named(page, 'region', 'Status'), 'The task sleeps');
    await expectText(rows.last(), /^Sleepwaiting/);
    await press(page, 'Wake');
    await confirm(page, { title: 'Wake 1 task?', verb: 'Wake the task', outcome: 'Woke the task.' });
    await own.expectTask(task, { result: { json: { isApproved: false } } });
    await expectText(rows.last(), /^Sleepsucceeded/);
    await expectText(
      output,
      /^OutputI suggest 40 euros.QuestionSend a voucher\?AnswerfalseAnswered by token:admin on .+Result/,
    );
  });

  test("an agent's steps show text, tool calls, tokens and errors before their JSON, and idle time is shortened", async () => {
    const { own } = fixture;
    const model = scriptedModel(
      ['Let me ', 'look.\u202e', toolCall('find', { order: 7 })],
      [toolCall('pay')],
      ['Sorry.'],
    );
    const tools = {
      find: toolOf(() => ({ euros: 40 })),
      pay: toolOf(() => Promise.reject(new TypeError('card declined'))),
    };
    await own.work('agent', async (_task, context) => {
      await streamText(
        durable(context, { model, tools, prompt: 'Refund', stopWhen: isStepCount(3) }),
      ).consumeStream();
      await context.sleep(3_600_000);
    });
    const page = await fixture.open('task', await own.publish('agent', 'order'));
    const timeline = named(page, 'region', 'Timeline');
    await expectTexts(timeline.locator('.step-preview'), [
      'Let me look.<U+202E> → find({"order":7})',
      '{"euros":40}',
      '→ pay({})',
      'TypeError: card declined',
      'Sorry.',
    ]);
    await named(timeline, 'button', 'model').first().click();
    await timeline.getByRole('button', { name: 'tool:pay' }).click();
    await expectTexts(timeline.locator('.entry'), [
      'TextLet me look.<U+202E>',
      'Tool callfind{\n  "order": 7\n}',
      'TypeErrorcard declined',
    ]);
    await expectText(timeline, '10 input tokens · 2 output tokens', 'Hatched time is shortened');
    expect(await timeline.innerText()).not.toContain('$');
    await timeline.getByText('Stored JSON').first().click();
    expect(await timeline.innerText()).toContain('"$type": "noted"');
    await page.setViewportSize({ width: 390, height: 844 });
    await page.evaluate(axe.source);
    expect(await defectsOf(page)).toEqual([]);
  });

  test('output as parts reads as a transcript, keeps hostile text as text, and passes axe', async () => {
    const { own } = fixture;
    const hostile = '<img src=x onerror=alert(1)>\u202e';
    const shown = '<img src=x onerror=alert(1)><U+202E>';
    const url = `http://127.0.0.1:${fixture.brokers.near.embedded.privateHttpPort}/from-the-output`;
    const call = (toolCallId: string, toolName: string, input: object): object => ({
      type: 'tool-input-available',
      toolCallId,
      toolName,
      input,
    });
    const found = '{"type":"tool-output-available","toolCallId":"a","output":{"id":12345678901234567890}}';
    await own.work('support', async (_task, { emit, ask }) => {
      for (const chunk of [
        { type: 'start' },
        { type: 'start-step' },
        { type: 'reasoning-start', id: 'r' },
        { type: 'reasoning-delta', id: 'r', delta: `Check the order. ${hostile}` },
        { type: 'text-start', id: 't' },
        'Let me ',
        { type: 'source-url', sourceId: 's', title: hostile, url },
        'look.',
        { type: 'text-end', id: 't' },
        call('a', 'findOrder', { order: 7 }),
        { type: 'chunk-piece', text: found.slice(0, 30) },
        { type: 'chunk-piece', text: found.slice(30), last: true },
        call('b', hostile, {}),
        { type: 'tool-output-error', toolCallId: 'b', errorText: hostile },
        { type: 'file', mediaType: 'image/png', url },
        { type: 'data-progress', data: { percent: 50 } },
        { type: 'tool-output-error', toolCallId: 7 },
        call('c', 'notify', {}),
        call('d', 'refund', { euros: 40 }),
        { type: 'tool-approval-question', toolCallId: 'd', key: 'd', reason: 'Above the limit' },
      ])
        await emit(chunk);
      await ask({ type: 'tool-approval', tool: 'refund', toolCallId: 'd' }, { answer: { type: 'boolean' } });
      await emit({ type: 'tool-output-denied', toolCallId: 'd' });
      await emit('No refund.');
      await emit({ type: 'finish' });
      return 'No refund.';
    });
    const page = await fixture.open('task', await own.publish('support', 'order'));
    const output = named(page, 'region', 'Output');
    await expectText(output, 'Toolnotifypending', 'Toolrefundpending');
    await output.getByText('Reasoning').click();
    await expectText(named(page, 'region', 'Timeline'), 'Ask: approve refund?');
    await press(output, 'No');

    await expectTexts(output.locator('.entry'), [
      `Reasoning Check the order. ${shown}`,
      'Let me look.',
      expect.stringContaining(`Source ${shown} · ${url}`),
      'ToolfindOrdersucceededInput{\n  "order": 7\n}Result{\n  "id": 12345678901234567890\n}',
      `Tool${shown}failedInput{}Error${shown}`,
      expect.stringContaining(`File image/png · ${url}`),
      expect.stringContaining('Data progress · {"percent":50}'),
      '{\n  "type": "tool-output-error",\n  "toolCallId": 7\n}',
      'ToolnotifyunfinishedInput{}',
      'ToolrefunddeniedInput{\n  "euros": 40\n}Reason for approvalAbove the limit',
      expect.stringMatching(/^Question/),
      expect.stringMatching(/^Answerfalse/),
      'No refund.',
    ]);
    await expectTexts(output.locator('details[open] > summary'), ['Reasoning ']);
    await expectTexts(output.locator('[src], [href]'), []);
    await page.evaluate(axe.source);
    expect(await defectsOf(page)).toEqual([]);
    await page.emulateMedia({ colorScheme: 'dark' });
    await page.setViewportSize({ width: 390, height: 844 });
    expect(await defectsOf(page)).toEqual([]);
  });

  test('the question of a sub-task is answered at its root, in a form for its schema', async () => {
    const { own } = fixture;
    const properties = { euros: { type: 'integer', title: 'Amount' }, method: { enum: ['card', 'cash'] } };
    await own.work('clerk', (_task, { ask }) =>
      ask('How much?', { answer: { type: 'object', properties, required: ['euros'] } }),
    );
    await own.work('boss', async (_task, { request }) => (await request({ to: 'clerk' })).json());
    const task = await own.publish('boss', 'refund');
    const page = await fixture.open('task', task);
    await expectText(named(page, 'region', 'Status'), 'A sub-task waits for the answer');
    await expectText(named(page, 'region', 'Output'), 'Question of a sub-task in clerk', 'How much?');
    await page.getByLabel('Amount').fill('40');
    await page.getByLabel('method').selectOption('cash');
    await press(page, 'Answer');
    await own.expectTask(task, { result: { json: { euros: 40, method: 'cash' } } });
  });

  test('the question of a task can be answered with JSON, but only if that is valid', async () => {
    const { own } = fixture;
    await own.work('curious', ask);
    const task = await own.publish('curious', 'seat', { payload: 'Which seat?' });
    const page = await fixture.open('task', task);
    await expectText(named(page, 'region', 'Status'), 'waits for the answer to its question');
    await expectText(named(page, 'region', 'Output'), 'Which seat?');

    const answer = named(page, 'textbox', 'Your answer');
    await named(page, 'checkbox', 'Send as JSON').check();
    await answer.fill('{row: 7}');
    await press(page, 'Answer');
    await expectText(page.getByRole('alert'), 'This is not valid JSON');
    await page.getByRole('textbox').fill('{"row":7}');
    await page.keyboard.press('Control+Enter');
    await own.expectTask(task, { state: 'succeeded', result: { text: '{"row":7}' } });
    await expectText(named(page, 'region', 'Output'), /Answer\s*\{\s*"row": 7/);
  });
}
