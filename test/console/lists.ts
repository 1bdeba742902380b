import { expect, test } from '@jest/globals';
import type { Page } from 'playwright-core';
import type { ConsoleFixture } from './support/fixture.ts';
import { ask, echo, fail } from './support/handlers.ts';
import { expectRows, expectText, expectTexts, named, namesIn, press, retry, visit } from './support/page.ts';

const YEARLY = { repeat: { cron: '0 7 1 7 *' } };

/** The order, the search and the pages of lists. */
export function testLists(fixture: ConsoleFixture): void {
  test('schedules are sorted and searched across the pages of the broker', async () => {
    const { own } = fixture;
    const ids = numbered('report', 1020);
    await Promise.all(ids.toReversed().map((id, index) => own.publish(`team-${index % 7}`, id, YEARLY)));
    await own.publish('type:Invoices', 'summary', YEARLY);
    const page = await fixture.open('schedules');
    const expectOrder = (names: string[]): Promise<void> =>
      retry(async () => expect(await namesIn(page, 'Schedules')).toEqual(names));
    await expectOrder(ids.slice(0, 50));
    await press(page, 'Next');
    await expectOrder(ids.slice(50, 100));

    await search(page, 'Name or mailbox contains', 'invoice');
    await expectOrder(['summary']);
    await search(page, 'Name or mailbox contains', 't-101');
    await expectOrder(['report-101', ...ids.slice(1010)]);
    await search(page, 'Name or mailbox contains', 'payroll');
    await expectText(page.getByRole('main'), 'No schedule matches');
  });

  test('a search of agents finds a worker by its mailbox or by its own name', async () => {
    const { own } = fixture;
    for (const agent of ['first', 'second'])
      await (await own.agent(agent)).work('translator', echo, { description: 'Translates' });
    await own.work('planner', echo);
    const page = await fixture.open('agents', { prefix: 'trans' });
    await expectText(named(page, 'list', 'Cards'), '2 workers');
    await expectRows(page, 'Connected agents', ['translator', 'translator']);
    await search(page, 'Name starts with', 'work');
    await expectRows(page, 'Connected agents', ['planner']);
    await search(page, 'Name starts with', 'nobody');
    await expectText(named(page, 'region', 'Connected agents'), 'No connected worker matches.');
  });

  test('Back and a reload return to the page of a list, and a link opens its first page', async () => {
    const { own } = fixture;
    await own.work('flaky', fail);
    for (const id of numbered('new', 11)) await own.publish('idle', id);
    const dead = numbered('dead', 21);
    await Promise.all(dead.map((id) => own.publish('flaky', id, { payload: 'broken' })));
    await own.expectIds('/v1/tasks', dead);

    const page = await fixture.open('tasks');
    for (const table of ['Unfinished tasks', 'Dead letters']) {
      if (table === 'Dead letters') {
        await visit(page, 'dead-letters');
        await page.getByText('Show the tasks').click();
      }
      await press(page, 'Next');
      await retry(async () => expect(await namesIn(page, table)).toHaveLength(1));
      const [last] = await namesIn(page, table);
      await named(page, 'link', last!).click();
      await expectTexts(page.getByRole('heading', { level: 1 }), [last]);
      await page.goBack();
      await expectRows(page, table, [last!]);
    }
    await page.reload();
    await expectText(page.getByRole('main'), 'Page 2');
    // A token that the broker refuses leads to the first page.
    await page.route(
      /dead-letters\?.*pageToken=/,
      (route) => route.continue({ url: route.request().url().replace('pageToken=', 'pageToken=old') }),
      { times: 1 },
    );
    await page.reload();
    await expectText(page.getByRole('main'), 'Page 1');
    await named(page, 'link', 'Tasks').click();
    await expectText(named(page, 'region', 'Unfinished'), 'Page 1');
  });

  test('a later page that has become empty does not say that the list is empty', async () => {
    const { own } = fixture;
    await own.work('curious', ask);
    for (const id of numbered('question', 21))
      await own.expectTask(await own.publish('curious', id), { state: 'suspended' });
    const page = await fixture.open('questions');
    await press(page, 'Next');
    await expectText(page.getByRole('main'), 'question-0', 'Page 2');
    await named(page, 'link', 'Tasks').click();
    for (const number of [2, 3]) {
      await press(page, 'Next');
      await expectText(page.getByRole('main'), `Page ${number}`);
    }

    await own.http.post('/v1/mailboxes/curious/tasks/question-0/cancel');
    await expectText(named(page, 'region', 'Unfinished'), 'There is nothing more after page 2.');
    await page.goBack();
    await expectText(page.getByRole('main'), 'There is nothing more after page 1.');
    expect(await page.getByRole('main').textContent()).not.toContain('No open questions');
  });
}

async function search(page: Page, label: string, text: string): Promise<void> {
  await named(page, 'searchbox', label).fill(text);
  await page.keyboard.press('Enter');
}

function numbered(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}-${index}`);
}
