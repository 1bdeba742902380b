import { expect, test } from '@jest/globals';
import type { ConsoleFixture } from './support/fixture.ts';
import { ask, stepwise } from './support/handlers.ts';
import { confirm, expectText, expectTexts, named, press, visit } from './support/page.ts';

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
      expect.stringMatching(/hotels.*succeeded.*cost 70$/),
      expect.stringMatching(/flights.*queued.*cost ≈20$/),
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
