import { expect, test } from '@jest/globals';
import type { Locator, Page } from 'playwright-core';
import type { ConsoleFixture } from './support/fixture.ts';
import { RUNNING } from './support/hostile.ts';
import { confirm, expectRows, expectText, expectTexts, named, press, signIn, visit } from './support/page.ts';
import { stopAt, TOUR } from './support/tour.ts';

/** The screens that ask `/v1/permissions` for their buttons. */
const ASKING_SCREENS = ['agents', 'agent', 'mailboxes', 'dead-letters'];

/** What users with fewer permissions see. The default namespace must be populated. */
export function testPermissions(fixture: ConsoleFixture): void {
  test('a read-only user sees every screen, and no action', async () => {
    const page = await fixture.open('nowhere', {}, { user: 'viewer', namespace: 'default' });
    const main = page.getByRole('main');
    // A button that only shows the details of a step is no action.
    const controls = main
      .getByRole('button', { name: /^(?!Search$|Copy)/ })
      .and(main.locator(':not(.step)'))
      .or(main.getByRole('checkbox', { name: /^Select/ }))
      .or(main.getByRole('link', { name: /^Try / }));
    for (const stop of TOUR) {
      // Buttons are also absent while the permissions are unknown.
      const permissions = ASKING_SCREENS.includes(stop.screen) && page.waitForResponse(/\/v1\/permissions/);
      await Promise.all([stopAt(page, stop, stop.shows), permissions]);
      expect([stop.screen, await controls.allTextContents()]).toEqual([stop.screen, []]);
    }
  });

  test('a user who is limited to one mailbox can manage its tasks, and sees no others', async () => {
    const { own } = fixture;
    const [order, salary] = [await own.publish('orders', 'order'), await own.publish('salaries', 'salary')];
    const page = await fixture.open('tasks', {}, { user: 'clerk' });
    await expectTexts(screensOf(page), ['Agents', 'Tasks', 'Schedules', 'Questions', 'Dead letters', 'Cost']);
    await expectText(page.getByRole('main'), 'Name a mailbox');
    await visit(page, 'mailboxes');
    await expectText(page.getByRole('main'), 'You may not see this screen', 'admin: [listMailboxes]');
    for (const [screen, query] of [
      ['tasks', { mailbox: 'salaries' }],
      ['task', salary],
    ] as const) {
      await visit(page, screen, query);
      await expectTexts(page.getByRole('heading', { level: 1 }), [screen === 'task' ? 'salary' : 'Tasks']);
      await expectText(page.getByRole('alert'), 'Could not load this');
      expect(await page.getByRole('main').textContent()).not.toContain('input of salary');
    }

    await visit(page, 'tasks', { mailbox: 'orders' });
    await named(page, 'link', 'order').click();
    await press(page, 'Cancel');
    await confirm(page, { title: 'Cancel 1 task?', verb: 'Cancel the task', outcome: 'Cancelled the task.' });
    await own.expectTask(order, { state: 'cancelled' });
  });

  test('the administrator of another namespace sees only that one, and not the cluster', async () => {
    const { own } = fixture;
    await own.publish(RUNNING.mailbox, 'ours');
    const page = await fixture.open('tasks');
    await expectText(page.getByRole('banner'), `Namespace ${own.name}`);
    await expectRows(page, 'Unfinished tasks', ['ours']);
    await expectText(page.getByRole('main'), 'No task has ended yet');
    await expectTexts(screensOf(page), [
      'Overview',
      'Agents',
      'Mailboxes',
      'Tasks',
      'Schedules',
      'Questions',
      'Dead letters',
      'Cost',
      'Erasures',
    ]);
    await visit(page, 'task', RUNNING);
    await expectText(page.getByRole('alert'), 'Could not load this');
    await visit(page, 'agent', { mailbox: RUNNING.mailbox });
    await expectText(page.getByRole('main'), 'This mailbox has no card.');
    await visit(page, 'cluster');
    await expectText(page.getByRole('main'), 'You may not see this screen');
  });

  test('the public port offers no administration if there is a private one', async () => {
    const { own, brokers } = fixture;
    await own.publish('orders', 'order');
    const page = await fixture.load(`http://127.0.0.1:${brokers.near.embedded.httpPort}/#/mailboxes`);
    await signIn(page, own.token);
    await expectText(
      page.getByRole('main'),
      'This port serves no administration',
      'http.publicAdministration',
    );
    await expectTexts(screensOf(page), ['Agents', 'Tasks', 'Schedules', 'Questions', 'Cost']);
    await named(page, 'link', 'Tasks').click();
    await expectRows(page, 'Unfinished tasks', ['order']);
  });
}

function screensOf(page: Page): Locator {
  return named(page, 'navigation', 'Screens').getByRole('link');
}
