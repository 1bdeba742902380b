import { expect, test } from '@jest/globals';
import type { ConsoleFixture } from './support/fixture.ts';
import { ask, echo, fail } from './support/handlers.ts';
import { expectRows, expectText, expectTexts, named, retry, rowOf, rowsOf, signIn } from './support/page.ts';

const EMPTY_STATES = {
  Overview: ['No agent has connected yet', 'agenthub task publish upper hello'],
  Agents: ['No agent has a card yet', '--description', 'No task has been sent', 'No worker is connected'],
  Mailboxes: ['No mailboxes yet', 'agenthub work upper'],
  Tasks: ['There are no unfinished tasks', 'No task has ended yet', '/v1/mailboxes/upper/tasks'],
  Schedules: ['No schedules', '--repeat'],
  Questions: ['No open questions', 'job.ask('],
  'Dead letters': ['No dead letters', 'agenthub work flaky'],
  Cost: ['No tasks in this period', 'report_cost('],
};

/** The screen Overview, and the navigation. */
export function testOverview(fixture: ConsoleFixture): void {
  test('each empty screen says what to do next, with a snippet', async () => {
    const page = await fixture.open('nowhere');
    await expectText(page.getByRole('main'), 'There is no such screen');
    for (const [screen, texts] of Object.entries(EMPTY_STATES)) {
      await named(page.getByRole('navigation'), 'link', screen).click();
      await expectTexts(page.getByRole('heading', { level: 1 }), [screen]);
      await expectText(page.getByRole('main'), ...texts);
    }
  });

  test('a phone shows the whole name of the namespace', async () => {
    const page = await fixture.open('overview', {}, { namespace: 'default' });
    await page.setViewportSize({ width: 375, height: 844 });
    const label = page.getByText('Namespace default');
    expect(await label.evaluate(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth)).toBe(0);
  });

  test('the overview counts tasks, and links to the cause of all that needs attention', async () => {
    const { own } = fixture;
    await Promise.all([own.work('flaky', fail), own.work('curious', ask)]);
    await Promise.all([own.publish('deserted', 'a'), own.publish('deserted', 'b')]);
    await own.expectTask(await own.publish('flaky', 'c', { requester: '' }), { state: 'failed' });
    await own.expectTask(await own.publish('curious', 'd'), { state: 'suspended' });

    const page = await fixture.open('overview');
    await expectText(
      named(page, 'list', 'Totals'),
      'Queued or delayed 2',
      'Open questions 1',
      'Dead letters 1',
      'Workers 2',
    );
    await named(page, 'img', 'Tasks per second over time').waitFor();
    const attention = named(page, 'region', 'Needs attention');
    await expectText(attention, '2 tasks in 1 mailbox without workers', '1 dead letter', '1 open question');

    await named(attention, 'link', 'deserted').first().click();
    await expectRows(page, 'Unfinished tasks', ['a', 'b']);
    await page.goBack();
    await named(attention, 'link', 'flaky').click();
    await expectText(page.getByRole('main'), 'input of c', 'Replay all');
    await page.goBack();
    await named(attention, 'link', 'curious').click();
    await expectText(page.getByRole('main'), 'input of d', 'Your answer');
  });

  test('the overview names stopped mailboxes and unaccepted types, and counts no schedule as queued', async () => {
    const { own } = fixture;
    await own.work('scans', echo, { types: ['pdf'] });
    await own.http.get('/v1/throttles/mail?limit=0', { method: 'PUT' });
    await own.work('mail', echo);
    await own.publish('scans', 'a', { type: '<b>tiff' });
    await own.publish('mail', 'yearly', { repeat: { cron: '0 0 1 7 *' } });

    const page = await fixture.open('overview');
    const attention = named(page, 'region', 'Needs attention');
    await expectText(attention, '1 task that no connected worker accepts', '<b>tiff', '1 mailbox stopped');
    await expectText(named(page, 'list', 'Totals'), 'Queued or delayed 1');
    await named(attention, 'link', 'mail').click();
    const row = rowOf(page, 'Mailboxes', 'mail');
    await expectText(row, 'stopped by a throttle', '1 schedule');
    expect(await named(row, 'button', 'Purge').isDisabled()).toBe(true);
  });

  test('the overview leads to a worker that is set aside, and shows its error', async () => {
    const { own } = fixture;
    const [broken, healthy] = [await own.agent('broken'), await own.agent('healthy')];
    await broken.work('render', () => Promise.reject(new Error('no <b>GPU')));
    await healthy.work('render', echo);
    await retry(async () => {
      await healthy.request({ to: 'render', payload: 'scene' });
      expect((await own.get('/v1/overview')).attention.setAside.mailboxes).toBe(1);
    });
    const page = await fixture.open('overview');
    const attention = named(page, 'region', 'Needs attention');
    await expectText(attention, /Worker broken: .*no <b>GPU/);
    await named(attention, 'link', 'broken').click();
    await expectText(rowsOf(page, 'Connected agents'), 'set aside');
  });

  test('a chart has room for a time label at the end of its axis', async () => {
    const page = await fixture.load();
    const samples = ['12:00:30', '12:01:30'].map((time) => ({ at: `2027-01-01T${time}Z`, accepted: 1 }));
    const json = { ...(await fixture.own.get('/v1/overview')), samples };
    await page.route('**/v1/overview*', (route) => route.fulfill({ json }));
    // A canvas has no elements to measure.
    const labels = await page.evaluateHandle(() => {
      const fits: Record<string, boolean> = {};
      globalThis.CanvasRenderingContext2D.prototype.fillText = function (text, x) {
        fits[text] = x + this.measureText(text).actualBoundingBoxRight <= this.canvas.width;
      };
      return fits;
    });
    await signIn(page, fixture.own.token);
    await retry(async () => expect(Object.keys(await labels.jsonValue()).join()).toMatch(/1:30/));
    expect(Object.entries(await labels.jsonValue()).filter(([, fits]) => !fits)).toEqual([]);
  });

  test('the overview leads to a held task, which shows its reason and the advice once', async () => {
    const { own } = fixture;
    const hub = await own.agent('worker');
    const old = await hub.work('changed', (_, context) => context.ask('Pay?', { answer: {} }));
    const task = await own.publish('changed', 'old');
    await own.publish('changed', 'later', { delay: 3_600_000 });
    await own.expectTask(task, { state: 'suspended' });
    await old.close();
    await own.work('changed', (_, { step }) => step('<b>pay', () => 1));
    await hub.answer(task, 'yes');

    const page = await fixture.open('overview');
    const finding = named(page, 'region', 'Needs attention')
      .getByRole('listitem')
      .filter({ hasText: '1 held task' });
    await named(finding, 'link', 'changed').click();
    await expectRows(page, 'Unfinished tasks', ['old']);
    await named(page, 'link', 'old').click();
    await expectText(named(page, 'region', 'Status'), '<b>pay', 'start a worker');
    expect((await page.locator('body').innerText()).match(/start a worker/g)).toHaveLength(1);
  });
}
