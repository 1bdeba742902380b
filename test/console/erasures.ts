import { expect, test } from '@jest/globals';
import type { ConsoleFixture } from './support/fixture.ts';
import { confirm, expectText, press, rowsOf, visit } from './support/page.ts';

const STARTED = 'Started the erasure.';

/** The dialogs that erase, and the screen Erasures. */
export function testErasures(fixture: ConsoleFixture): void {
  test('a conversation is counted and erased from the page of a task', async () => {
    const { own } = fixture;
    const task = await own.publish('orders', 'a', { contextId: 'chat' });
    await Promise.all([own.publish('notes', 'b', { contextId: 'chat' }), own.publish('orders', 'other')]);
    const page = await fixture.open('task', task);
    await press(page, 'Erase');
    await press(page, 'Count the tasks');
    await expectText(page.getByRole('dialog'), 'Erase 1 task?', 'the task a,');
    await press(page, 'Back');

    await page.getByLabel('What to erase').selectOption('conversation');
    await press(page, 'Count the tasks');
    // The console drops what it has loaded when its own poll of the erasure says so, which may be after the list does.
    const deleted = page.waitForResponse(async (response) => {
      if (!response.url().includes('/v1/erasures')) return false;
      const { dryRun, state } = await response.json().catch(() => ({}));
      return dryRun === false && state !== 'deleting';
    });
    await confirm(page, {
      title: 'Erase 2 tasks?',
      says: 'cancelled: 2',
      verb: 'Erase 2 tasks',
      outcome: STARTED,
    });
    await deleted;
    await expectText(rowsOf(page, 'Erasures'), 'conversation', /scrubbing|done/);
    await own.expectIds('/v1/unfinished-tasks', ['other']);
    await visit(page, 'task', task);
    await expectText(page.getByRole('heading', { level: 1 }), /^a$/);
    expect(await page.getByRole('main').textContent()).not.toContain('input of a');
  });

  test('an erasure that matches no task is not shown as a success', async () => {
    const page = await fixture.open('erasures');
    await press(page, 'Erase by header');
    await page.getByLabel('Name', { exact: true }).fill('User');
    await page.getByRole('textbox', { name: /^Value/ }).fill('ann');
    await press(page, 'Count the tasks');
    await confirm(page, {
      title: 'Erase 0 tasks?',
      says: 'no task matched',
      verb: 'Erase 0 tasks',
      outcome: STARTED,
    });
    await expectText(page.getByRole('main'), 'Data may remain.', 'no task matched', 'Out of reach: backups');
  });

  test('tasks are erased by a header, whose value is in no URL', async () => {
    const { own } = fixture;
    await own.publish('orders', 'a', { headers: { user: 'ann' } });
    await own.publish('orders', 'b', { headers: { user: 'bob' } });
    const page = await fixture.open('erasures');
    const urls: string[] = [];
    page.on('request', (request) => urls.push(request.url()));
    await press(page, 'Erase by header');
    await page.getByLabel('Name', { exact: true }).fill('user');
    await page.getByRole('textbox', { name: /^Value/ }).fill('ann');
    await press(page, 'Count the tasks');
    await confirm(page, { title: 'Erase 1 task?', says: 'user=ann', verb: 'Erase 1 task', outcome: STARTED });
    await own.expectIds('/v1/unfinished-tasks', ['b']);
    expect([...urls, page.url()].join()).not.toContain('ann');
  });
}
