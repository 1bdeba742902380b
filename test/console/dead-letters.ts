import { expect, test } from '@jest/globals';
import type { Locator, Page } from 'playwright-core';
import { PermanentError } from '../../src/client/index.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { fail } from './support/handlers.ts';
import { confirm, expectRows, expectText, expectTexts, named, press, rowOf, visit } from './support/page.ts';

const DEAD = '/v1/mailboxes/flaky/dead-letters';
const ERRORS = { a: 'no route', b: 'no route', c: 'no route', other: 'bad address' };

/** The screen Dead letters. */
export function testDeadLetters(fixture: ConsoleFixture): void {
  /** Opens the group "no route". The mailbox is paused, so that replayed tasks stay queued. */
  async function openGroup(): Promise<{ page: Page; group: Locator }> {
    const { own } = fixture;
    await own.work('flaky', fail);
    for (const [id, payload] of Object.entries(ERRORS)) await own.publish('flaky', id, { payload });
    await own.expectIds(DEAD, Object.keys(ERRORS));
    await own.http.post('/v1/mailboxes/flaky/pause');
    const page = await fixture.open('dead-letters');
    const groupOf = (name: string) =>
      page.getByRole('listitem').filter({ has: page.getByRole('heading', { name }) });
    await expectText(groupOf('bad address'), '1 task in flaky');
    await expectText(groupOf('no route'), '3 tasks in flaky');
    await groupOf('no route').getByText('Show the tasks').click();
    await expectRows(page, 'Dead letters', ['a', 'b', 'c']);
    return { page, group: groupOf('no route') };
  }

  test('one dead letter can be replayed, and so can its group', async () => {
    const { own } = fixture;
    const { page, group } = await openGroup();
    await press(rowOf(page, 'Dead letters', 'b'), 'Replay');
    await confirm(page, {
      title: 'Replay 1 dead letter?',
      verb: 'Replay 1 task',
      outcome: 'Replayed 1 task.',
    });
    await own.expectIds('/v1/unfinished-tasks', ['b']);

    await expectText(group, '2 tasks in flaky');
    await press(group, 'Replay all');
    await confirm(page, {
      title: 'Replay 2 dead letters?',
      verb: 'Replay 2 tasks',
      outcome: 'Replayed 2 tasks.',
    });
    await own.expectIds('/v1/unfinished-tasks', ['a', 'b', 'c']);
    await own.expectIds(DEAD, ['other']);
  });

  test('a replay after a cleanup shows the reason, and needs a second confirmation', async () => {
    const { own } = fixture;
    await own.work('flaky', async (task, context) => {
      await context.cleanup({ to: 'undo' });
      return fail(task, context);
    });
    await own.publish('flaky', 'trip', { payload: 'declined' });
    await own.expectIds(DEAD, ['trip']);
    await own.http.post('/v1/mailboxes/flaky/pause');
    const page = await fixture.open('dead-letters');
    const dialog = page.getByRole('dialog');
    await press(page, 'Replay all');
    await press(dialog, 'Replay 1 task');
    await expectText(dialog.getByRole('alert'), 'was published to undo');
    await own.expectIds(DEAD, ['trip']);
    await dialog.getByRole('checkbox').check();
    await press(dialog, 'Replay anyway');
    await expectText(page.getByRole('status'), 'Replayed 1 task.');
    await own.expectIds(DEAD, []);
  });

  /** Fails tasks with a bad prompt, and then corrects it. Returns the steps that run from then on. */
  async function failWithBadPrompt(...ids: string[]): Promise<string[]> {
    const { own } = fixture;
    const calls: string[] = [];
    let answer = 'Sure!';
    await own.work('flaky', async ({ id }, { step }) => {
      await step('model', () => calls.push(`${id} classify`));
      const amount = await step('model', () => calls.push(`${id} extract`) && answer);
      return step('save', () =>
        amount === '40' ? amount : Promise.reject(new PermanentError('not a number')),
      );
    });
    for (const id of ids) await own.publish('flaky', id);
    await own.expectIds(DEAD, ids);
    answer = '40';
    calls.length = 0;
    return calls;
  }

  test('a task and a group can be replayed from a step, after a list of what runs again', async () => {
    const { own } = fixture;
    const calls = await failWithBadPrompt('a', 'b', 'c');
    const page = await fixture.open('task', { mailbox: 'flaky', id: 'a' });
    const repeated = 'model (had succeeded), save (had failed)';
    await expectTexts(page.getByRole('button', { name: /^(Replay|Run again)$/ }), [' Replay', ' Run again']);
    await press(page, 'Replay');
    await page.getByLabel('Start from').selectOption({ label: '2. model: succeeded' });
    await expectText(page.getByRole('dialog').getByRole('alert'), 'if its name or key depends');
    await page.getByRole('dialog').getByRole('checkbox').check();
    await confirm(page, {
      title: 'Replay 1 dead letter?',
      says: `a: ${repeated}`,
      verb: 'Replay anyway',
      outcome: 'Replayed 1 task.',
    });
    await expectText(named(page, 'region', 'Status'), 'succeeded');
    await expectText(
      named(page, 'region', 'Timeline').getByRole('listitem').filter({ hasText: 'save' }),
      'succeeded',
    );

    await visit(page, 'dead-letters');
    await press(page, 'Replay all');
    await page.getByLabel('Start from').selectOption({ label: '1. model: succeeded' });
    await expectText(page.getByRole('dialog'), 'Skips 2 tasks');
    expect(await named(page, 'button', 'Replay 0 tasks').isDisabled()).toBe(true);
    await page.getByLabel('Start from').selectOption({ label: 'The last model call of each task' });
    await page.getByRole('dialog').getByRole('checkbox').check();
    await confirm(page, {
      title: 'Replay 2 dead letters?',
      says: repeated,
      verb: 'Replay anyway',
      outcome: 'Replayed 2 tasks.',
    });
    for (const id of ['b', 'c']) await own.expectTask({ mailbox: 'flaky', id }, { result: { text: '40' } });
    expect(calls.sort()).toEqual(['a extract', 'b extract', 'c extract']);
  });

  test('a task that was run again is skipped in its group, and needs a second confirmation', async () => {
    const { own } = fixture;
    await failWithBadPrompt('a', 'b');
    await own.http.post('/v1/mailboxes/flaky/pause');
    await own.http.post('/v1/mailboxes/flaky/tasks/a/rerun', '', { 'idempotency-key': 'copy' });
    const page = await fixture.open('dead-letters');
    await page.getByText('Show the tasks').click();
    await expectText(rowOf(page, 'Dead letters', 'a'), 'copy');
    await press(page, 'Replay all');
    await confirm(page, {
      title: 'Replay 2 dead letters?',
      verb: 'Replay 2 tasks',
      outcome: /Replayed 1 task\..*run again/,
    });

    await visit(page, 'task', { mailbox: 'flaky', id: 'a' });
    await expectText(named(page, 'region', 'Status'), 'It was run again as copy');
    await press(page, 'Replay');
    const dialog = page.getByRole('dialog');
    await dialog.getByLabel('Start from').selectOption('save');
    await expectText(dialog.getByRole('alert'), 'run again');
    await own.expectIds(DEAD, ['a']);
    await dialog.getByRole('checkbox').check();
    await press(dialog, 'Replay anyway');
    await own.expectIds(DEAD, []);
  });

  test('a sub-task points to its failed root, and is replayed by itself once its root has succeeded', async () => {
    const { own } = fixture;
    let isBroken = true;
    await own.work('flaky', (_task, { step }) =>
      step('store', () => (isBroken ? Promise.reject(new PermanentError('a bug')) : 'stored')),
    );
    await own.work('batch', (task, { request }) => {
      const stored = request({ to: 'flaky' }, { key: '<b>report</b>.pdf' });
      return task.id === 'strict' ? stored : stored.catch(() => 'one has failed');
    });
    const childOf = async (id: string, state: string) => {
      const root = await own.publish('batch', id);
      await own.expectTask(root, { state });
      const { mailbox, id: child } = (await own.http.get(`/v1/mailboxes/batch/tasks/${id}/tree`)).json
        .tasks[1];
      return { mailbox, id: child };
    };
    const page = await fixture.open('task', await childOf('strict', 'failed'));
    await expectText(page.getByRole('main'), 'To continue both, replay strict');
    expect(await named(page, 'button', 'Replay').count()).toBe(0);

    const child = await childOf('tolerant', 'succeeded');
    await visit(page, 'task', child);
    await expectText(page.getByRole('main'), 'continues this sub-task by itself');
    isBroken = false;
    await press(page, 'Replay');
    await press(page.getByRole('dialog'), 'Replay 1 task');
    await own.expectTask(child, { result: { text: 'stored' } });
    await visit(page, 'task', { mailbox: 'batch', id: 'tolerant' });
    await expectText(page.getByRole('main'), '<b>report</b>.pdf', 'flaky (detached)');
  });

  test('a replay can raise a spent budget', async () => {
    const { own } = fixture;
    await own.work('flaky', (task, { step }) => step('model', () => `within ${task.budget}`, { cost: 80 }));
    const task = await own.publish('flaky', 'survey', { budget: 50 });
    await own.expectIds(DEAD, ['survey']);
    const page = await fixture.open('task', task);
    await expectText(page.getByRole('main'), 'replay it with a higher budget');
    await page.getByRole('navigation').getByRole('link', { name: 'Dead letters' }).click();
    const dialog = page.getByRole('dialog');
    await press(page, 'Replay all');
    await dialog.getByLabel('New budget').fill('40');
    await press(dialog, 'Replay 1 task');
    await expectText(dialog.getByRole('alert'), 'its budget of 50');
    await dialog.getByLabel('New budget').fill('80');
    await press(dialog, 'Replay 1 task');
    await own.expectTask(task, { result: { text: 'within 80' } });
  });

  test('one dead letter can be deleted, and so can its group, except for those that arrive after the count', async () => {
    const { own } = fixture;
    const { page, group } = await openGroup();
    await press(rowOf(page, 'Dead letters', 'b'), 'Delete');
    await confirm(page, {
      title: 'Delete 1 dead letter?',
      verb: 'Delete 1 task',
      outcome: 'Deleted 1 dead letter.',
    });
    await own.expectIds(DEAD, ['a', 'c', 'other']);

    await expectText(group, '2 tasks in flaky');
    await press(group, 'Delete all');
    await own.http.post('/v1/mailboxes/flaky/resume');
    await own.expectTask(await own.publish('flaky', 'late', { payload: 'no route' }), { state: 'failed' });
    await confirm(page, {
      title: 'Delete 2 dead letters?',
      verb: 'Delete 2 tasks',
      outcome: 'Deleted 2 dead letters.',
    });
    await own.expectIds(DEAD, ['late', 'other']);
  });
}
