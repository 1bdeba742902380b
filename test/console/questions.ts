import { expect, test } from '@jest/globals';
import { APPROVAL_SCHEMA } from '../support/fixtures/approval.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { ask } from './support/handlers.ts';
import { expectText, expectTexts, named, press } from './support/page.ts';

/** The screen Questions. */
export function testQuestions(fixture: ConsoleFixture): void {
  test('an answer goes to the task that has asked, and its question leaves the list', async () => {
    const { own } = fixture;
    await own.work('curious', ask);
    const tea = await own.publish('curious', 'tea', { payload: 'Milk?' });
    const seat = await own.publish('curious', 'seat', { payload: 'Window or aisle?' });
    await own.expectIds('/v1/unfinished-tasks?state=suspended', ['tea', 'seat']);

    const page = await fixture.open('questions');
    const questions = page.getByRole('main').getByRole('listitem');
    const question = questions.filter({ hasText: 'Milk?' });
    await named(question, 'textbox', 'Your answer').fill('No, lemon');
    await press(question, 'Answer');
    await expectText(page.getByRole('status'), 'Sent the answer.');
    await own.expectTask(tea, { result: { text: 'No, lemon' } });
    await own.expectTask(seat, { state: 'suspended' });
    await expectTexts(questions.getByRole('link'), ['seat']);
  });

  test('a clerk sees and answers the questions of the managed mailboxes, without naming one', async () => {
    const { own } = fixture;
    for (const mailbox of ['orders', 'type:refund-eu', 'salaries'])
      await own.work(mailbox, (_task, { ask }) => ask(`Approve in ${mailbox}?`, { answer: {} }));
    const tasks = [await own.publish('orders', 'order'), await own.publish('type:refund-eu', 'refund')];
    await own.publish('salaries', 'salary');
    await own.expectIds('/v1/unfinished-tasks?state=suspended', ['order', 'refund', 'salary']);

    const page = await fixture.open('questions', {}, { user: 'clerk' });
    const main = page.getByRole('main');
    await expectText(main, 'Approve in orders?', 'Approve in type:refund-eu?');
    await expectTexts(main.getByRole('listitem').getByRole('link'), ['order']);
    expect(await main.textContent()).not.toMatch(/salar|input of refund/);
    for (const task of tasks) {
      const question = main.getByRole('listitem').filter({ hasText: task.mailbox });
      await named(question, 'textbox', 'Your answer').fill(task.id);
      await press(question, 'Answer');
      await own.expectTask(task, { result: { text: task.id } });
    }
    await expectText(main, 'No open questions');
  });

  test("a clerk who may not read a task does not answer its successor's question", async () => {
    const { own } = fixture;
    await own.work('type:refund-eu', ask);
    const task = await own.publish('type:refund-eu', 'refund');
    await own.expectTask(task, { state: 'suspended' });
    const page = await fixture.open('nowhere', {}, { user: 'clerk' });
    const [listed] = (await own.get('/v1/unfinished-tasks?actions=true')).tasks;
    const earlier = { ...listed, payload: undefined, acceptedAt: '2020-01-01T00:00:00.000Z' };
    await page.route(/unfinished-tasks.*actions/, (route) =>
      route.fulfill({ json: { tasks: [earlier], missingPools: [] } }),
    );
    await named(page, 'link', 'Questions').click();
    await named(page, 'textbox', 'Your answer').fill('Yes');
    await press(page, 'Answer');
    await expectText(page.getByRole('alert'), 'The answer was not sent');
    await page.unrouteAll();
    await own.expectTask(task, { state: 'suspended' });
  });

  test('a running task shows its question and its replay warning, and takes the answer', async () => {
    const { own } = fixture;
    const handler: Parameters<typeof own.work>[1] = async (_task, { ask, step, attempt }) => {
      await step(attempt === 1 ? '<b>pay</b>' : 'renamed', () => 'paid');
      if (attempt === 1) throw new Error('try again');
      const answered = Promise.withResolvers<void>();
      const [answer] = await Promise.all([
        ask('Milk?', { answer: {} }).finally(answered.resolve),
        step('brew', () => answered.promise),
      ]);
      return answer;
    };
    await own.work('busy', handler, { onChange: 'continue' });
    const task = await own.publish('busy', 'tea');
    const page = await fixture.open('task', { mailbox: 'busy', id: 'tea' });
    await expectText(page.getByText('Replay warning (changed)'), '<b>pay</b>');
    await expectText(page.locator('[data-kind=question]'), 'Milk?');
    await named(page, 'textbox', 'Your answer').fill('Lemon');
    await press(page, 'Answer');
    await own.expectTask(task, { result: { text: 'Lemon' } });
  });

  test.each([
    ['Yes', '', 'true'],
    ['No', ' ', 'false'],
    ['No', 'Too much', '{"approved":false,"reason":"Too much"}'],
  ])('an approval is answered with %s and the reason "%s"', async (button, reason, text) => {
    const { own } = fixture;
    await own.work('clerk', async (_task, { ask }) =>
      JSON.stringify(await ask('Refund?', { answer: APPROVAL_SCHEMA })),
    );
    const task = await own.publish('clerk', 'refund');
    await own.expectTask(task, { state: 'suspended' });
    const page = await fixture.open('questions');
    await named(page, 'textbox', 'Reason').fill(reason);
    await press(page, button);
    await own.expectTask(task, { result: { text } });
  });

  test('a question whose schema has choices is answered with a button', async () => {
    const { own } = fixture;
    await own.work('steward', (_task, { ask }) =>
      ask('Which seat?', { answer: { enum: ['window', 'aisle'] } }),
    );
    const task = await own.publish('steward', 'seat');
    await own.expectTask(task, { state: 'suspended' });
    await press(await fixture.open('questions'), 'aisle');
    await own.expectTask(task, { result: { text: 'aisle' } });
  });
}
