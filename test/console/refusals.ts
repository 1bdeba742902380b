import { expect, test } from '@jest/globals';
import type { Page } from 'playwright-core';
import { PermanentError } from '../../src/client/index.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { ask } from './support/handlers.ts';
import { confirm, expectRows, expectText, expectTexts, named, press } from './support/page.ts';

const BOOLEAN = { type: 'boolean' } as const;

/** What the console does if its screen is out of date, or the broker is out of reach. */
export function testRefusals(fixture: ConsoleFixture): void {
  /** Shows two questions, and answers the first, so that its toast is still there. */
  async function secondQuestion(retain = true): Promise<Page> {
    const { own } = fixture;
    await own.work('refund', (task, { ask }) => ask(task.text(), { answer: BOOLEAN }));
    for (const id of ['first', 'late']) await own.publish('refund', id, { payload: `Pay ${id}?`, retain });
    await own.expectIds('/v1/unfinished-tasks?state=suspended', ['first', 'late']);
    const page = await fixture.open('questions');
    await press(page, 'Pause updates');
    await press(page.getByRole('listitem').filter({ hasText: 'Pay first?' }), 'Yes');
    await expectTexts(page.locator('[data-kind=question]'), ['Pay late?']);
    return page;
  }

  test.each([true, false])(
    'a refused answer stays visible with the decision (retain: %s)',
    async (retain) => {
      const page = await secondQuestion(retain);
      await fixture.own.http.post('/v1/mailboxes/refund/tasks/late/input?onBehalfOf=ann', 'true', {
        'content-type': 'application/json',
      });
      await fixture.own.expectIds('/v1/unfinished-tasks', []);
      await press(page, 'No');
      await expectText(page.getByRole('main'), 'No open questions');
      expect(await page.locator('body').textContent()).not.toContain('Sent the answer');
      const alert = page.getByRole('alert');
      await expectText(
        alert,
        'Your answer “No”',
        'Pay late?',
        'not accepted',
        'answer is “Yes”',
        'behalf of ann',
      );
      await named(alert, 'link', 'late').click();
      await expectTexts(page.getByRole('heading', { level: 1 }), ['late']);
      await press(alert, 'Dismiss');
      await expectTexts(alert, []);
    },
  );

  test('an answer whose response is lost is followed by what the task has recorded', async () => {
    const page = await secondQuestion();
    await page.route(/\/input\?/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await press(page, 'No');
    await expectText(page.getByRole('main'), 'No open questions');
    await expectText(page.getByRole('alert'), 'was not confirmed', 'answer is “No”', 'token:admin');
  });

  test('an answer that comes after the timeout of its question says so', async () => {
    const { own } = fixture;
    await own.work('refund', (_task, { ask }) =>
      ask('Pay?', { answer: BOOLEAN, timeoutMs: 500 }).catch(() => 'paid'),
    );
    const page = await fixture.open('nowhere');
    const task = await own.publish('refund', 'late');
    await own.expectTask(task, { state: 'succeeded' });
    // The list as it was while the question was open.
    const { text } = await own.http.get('/v1/mailboxes/refund/tasks/late/events');
    const [, number, data] = /id: (\d+)\nevent: question\ndata: (.*)/.exec(text)!;
    const question = { ...JSON.parse(data!), number: Number(number) };
    const ended = await own.get('/v1/mailboxes/refund/tasks/late?payload=true');
    const list = { tasks: [{ ...ended, question, actions: ['answer'] }], missingPools: [] };
    await page.route(/unfinished-tasks/, (route) => route.fulfill({ json: list }), { times: 1 });
    await press(page, 'Pause updates');
    await named(page, 'link', 'Questions').click();
    await press(page, 'No');
    await expectText(page.getByRole('main'), 'No open questions');
    await expectText(page.getByRole('alert'), 'Your answer “No”', 'not accepted', 'has timed out');
  });

  test('a question that is missing from the list for a while keeps what was typed', async () => {
    const { own } = fixture;
    await own.work('curious', ask);
    await own.expectTask(await own.publish('curious', 'tea'), { state: 'suspended' });
    const page = await fixture.open('questions');
    const field = named(page, 'textbox', 'Your answer');
    await field.fill('Lemon, please');
    const json = { tasks: [], missingPools: ['default'] };
    await page.route(/unfinished-tasks/, (route) => route.fulfill({ json }));
    await update(page);
    await expectText(page.getByRole('main'), 'This is incomplete');
    const duringOutage = await page.getByRole('main').textContent();
    await page.unrouteAll();
    await update(page);
    expect(await field.inputValue()).toBe('Lemon, please');
    expect(duringOutage).not.toContain('No open questions');
  });

  test.each([
    ['no response', undefined],
    ['a proxy without a backend', 404],
  ])('the form of an agent keeps its input during an outage with %s', async (_, status) => {
    const page = await fixture.open('agent', { mailbox: 'orders' });
    const field = named(page, 'textbox', 'Input');
    await field.fill('two teas');
    await page.route(/\/v1\//, (route) => (status ? route.fulfill({ status }) : route.abort()));
    try {
      const failed = page.waitForRequest(/\/card$/);
      await update(page);
      await failed;
      await expectText(page.getByRole('alert'), 'Connection lost');
    } finally {
      await page.unrouteAll({ behavior: 'ignoreErrors' });
    }
    await update(page);
    await expectTexts(page.getByRole('alert'), []);
    expect(await field.inputValue()).toBe('two teas');
  });

  test('an emptied second page of questions does not deny those of the first', async () => {
    const { own } = fixture;
    await own.work('curious', ask);
    const ids = Array.from({ length: 21 }, (_, index) => `task-${index}`);
    for (const id of ids) await own.publish('curious', id);
    await own.expectIds('/v1/unfinished-tasks?state=suspended', ids);
    const page = await fixture.open('questions');
    await press(page, 'Next');
    await expectTexts(page.locator('[data-kind=question]'), [expect.anything()]);
    await named(page, 'textbox', 'Your answer').fill('Yes');
    await press(page, 'Answer');
    await expectText(page.getByRole('main'), 'There is nothing more after page 1');
    expect(await page.getByRole('main').textContent()).not.toContain('No open questions');
  });

  test('failed tasks are not run again if they were replayed or run again since they were selected', async () => {
    const { own } = fixture;
    let isBroken = true;
    const paid: string[] = [];
    await own.work('bills', (task) => {
      if (isBroken) throw new PermanentError('a bug');
      paid.push(task.text());
    });
    for (const id of ['a', 'b', 'c']) await own.publish('bills', id, { payload: id });
    await own.expectIds('/v1/tasks?state=failed', ['a', 'b', 'c']);
    const page = await fixture.open('tasks', { state: 'failed' });
    await named(page, 'checkbox', 'Select all ended tasks on this page').check();
    isBroken = false;
    await own.http.post('/v1/mailboxes/bills/dead-letters/replay?id=a');
    await own.http.post('/v1/mailboxes/bills/tasks/b/rerun', '', { 'idempotency-key': 'copy' });
    await own.expectIds('/v1/tasks?state=succeeded', ['a', 'copy']);

    await press(page, 'Run 3 tasks again');
    await press(page, 'Run again');
    await expectText(
      page.getByRole('dialog').getByRole('alert'),
      '2 of 3 tasks',
      'already run again, as copy',
    );
    await own.expectJson('/v1/tasks?state=succeeded', { tasks: [{}, {}, {}] });
    expect(paid.sort()).toEqual(['a', 'b', 'c']);
    await press(page, 'Back');
    await expectRows(page, 'Ended tasks', ['b', 'c']);
  });

  test('the dialog that cancels a schedule says that it ends the schedule', async () => {
    const schedule = await fixture.own.publish('reports', 'yearly', { repeat: { cron: '0 7 1 7 *' } });
    const page = await fixture.open('task', schedule);
    await press(page, 'Cancel schedule');
    await confirm(page, {
      title: 'Cancel 1 schedule?',
      says: 'yearly ends for good',
      verb: 'Cancel the schedule',
      outcome: 'Cancelled the schedule.',
    });
    await fixture.own.expectJson('/v1/schedules', { schedules: [] });
    await expectTexts(page.getByRole('heading', { level: 1 }), ['Tasks']);
  });

  test('the overview does not say that all is well after its update has failed', async () => {
    await fixture.own.work('orders', () => 'done');
    const page = await fixture.open('overview');
    const attention = named(page, 'region', 'Needs attention');
    await expectText(attention, 'Nothing needs attention');
    await page.route(/\/v1\/overview/, (route) => route.abort());
    await update(page);
    await expectText(attention, 'The state is unknown');
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  });

  test('a purge counts delayed tasks apart from queued ones', async () => {
    await fixture.own.publish('orders', 'now');
    await fixture.own.publish('orders', 'later', { delay: 3_600_000 });
    const page = await fixture.open('mailboxes');
    await press(page, 'Purge');
    await expectText(page.getByRole('dialog'), 'deletes 1 queued task, 1 delayed task');
  });

  test('a comma between digits does not separate two limits', async () => {
    await fixture.own.publish('orders', 'a');
    const page = await fixture.open('mailboxes');
    await press(page, 'Throttle');
    await page.getByRole('textbox', { name: 'Limits' }).fill('1,500/1m');
    await press(page, 'Set the throttle');
    await expectText(page.getByRole('dialog').getByRole('alert'), '1,500/1m');
    await fixture.own.expectJson('/v1/throttles', { throttles: [] });
  });
}

/** Makes the screen get all its data again. */
async function update(page: Page): Promise<void> {
  await press(page, 'Pause updates');
  await press(page, 'Resume updates');
}
