import { expect, test } from '@jest/globals';
import type { ConsoleFixture } from './support/fixture.ts';
import { echo, hold } from './support/handlers.ts';
import { confirm, expectRows, expectText, named, press, retry, rowOf, rowsOf } from './support/page.ts';

/** The screen Mailboxes. */
export function testMailboxes(fixture: ConsoleFixture): void {
  test('a paused mailbox holds its tasks back until it is resumed', async () => {
    const { own } = fixture;
    const [task] = await Promise.all([own.publish('orders', 'a'), own.publish('orders', 'b')]);
    const page = await fixture.open('mailboxes');
    const row = rowOf(page, 'Mailboxes', 'orders');
    await expectText(row, 'no workers');

    await press(row, 'Pause');
    await confirm(page, {
      title: 'Pause orders?',
      says: '2 queued tasks',
      verb: 'Pause',
      outcome: 'Paused orders.',
    });
    await own.work('orders', echo);
    await own.expectJson('/v1/mailboxes?prefix=orders', {
      mailboxes: [{ paused: true, queued: 2, workers: 1 }],
    });
    await expectText(row, 'paused');

    await press(row, 'Resume');
    await confirm(page, {
      title: 'Resume orders?',
      says: '2 queued tasks',
      verb: 'Resume',
      outcome: 'Resumed orders.',
    });
    await own.expectTask(task, { state: 'succeeded' });
  });

  test('a throttle can be set, shows its use, and can be removed', async () => {
    const { own } = fixture;
    await own.work('orders', hold);
    await own.expectTask(await own.publish('orders', 'a'), { state: 'running' });
    const page = await fixture.open('mailboxes');
    const row = rowOf(page, 'Mailboxes', 'orders');
    const limits = page.getByRole('textbox', { name: 'Limits' });

    await press(row, 'Throttle');
    await limits.fill('plenty');
    await press(page, 'Set the throttle');
    await expectText(page.getByRole('dialog').getByRole('alert'), 'plenty');
    await limits.fill('3, 60/1m');
    await confirm(page, { title: 'Throttle orders', verb: 'Set the throttle', outcome: 'Throttled orders' });
    await own.expectJson('/v1/throttles', { throttles: [{ mailboxes: 'orders', limits: ['3', '60/1m'] }] });
    await expectText(row, '1 of 3');

    await press(rowsOf(page, 'Throttles'), 'Edit');
    await retry(async () => expect(await limits.inputValue()).toBe('3, 60/1m'));
    await limits.clear();
    await confirm(page, {
      title: 'Throttle orders',
      verb: 'Remove the throttle',
      outcome: 'Removed the throttle',
    });
    await own.expectJson('/v1/throttles', { throttles: [] });
  });

  test('a purge deletes the queued tasks of one mailbox, and spares the running one', async () => {
    const { own } = fixture;
    await own.work('orders', hold, { concurrency: 1, window: 1 });
    await own.expectTask(await own.publish('orders', 'running'), { state: 'running' });
    await Promise.all([
      own.publish('orders', 'a'),
      own.publish('orders', 'b'),
      own.publish('bills', 'other'),
    ]);

    const page = await fixture.open('mailboxes');
    await expectRows(page, 'Mailboxes', ['bills', 'orders']);
    await named(page, 'searchbox', 'Name contains').fill('rde');
    await page.keyboard.press('Enter');
    await expectRows(page, 'Mailboxes', ['orders']);
    await press(page, 'Purge');
    await confirm(page, {
      title: 'Purge 2 tasks from orders?',
      verb: 'Purge 2 tasks',
      outcome: 'Purged 2 tasks.',
    });
    await own.expectIds('/v1/unfinished-tasks', ['running', 'other']);
  });

  test('a dialog works by keyboard, does nothing unless confirmed, and returns the focus', async () => {
    const { own } = fixture;
    await own.publish('orders', 'a');
    const page = await fixture.open('mailboxes');
    const dialog = page.getByRole('dialog');
    const focused = page.locator(':focus');

    await named(page, 'button', 'Purge').press('Enter');
    await named(dialog, 'button', 'Back').and(focused).waitFor();
    await page.keyboard.press('Escape');
    await dialog.waitFor({ state: 'detached' });
    await named(page, 'button', 'Purge').and(focused).waitFor();
    await own.expectIds('/v1/unfinished-tasks', ['a']);

    await named(page, 'button', 'Pause').press('Enter');
    await named(dialog, 'button', 'Back').and(focused).waitFor();
    await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await named(page, 'button', 'Resume').and(focused).waitFor();
    await own.expectJson('/v1/mailboxes?prefix=orders', { mailboxes: [{ paused: true }] });
  });
}
