import { expect, test } from '@jest/globals';
import type { ConsoleFixture } from './support/fixture.ts';
import { echo, hold, stepwise } from './support/handlers.ts';
import { expectText, expectTexts, named, press, retry, rowOf, rowsOf, visit } from './support/page.ts';

const TRIP = {
  type: 'object',
  required: ['city'],
  properties: {
    city: { type: 'string', title: 'City' },
    nights: { type: 'integer', default: 2 },
    seat: { enum: ['window', 'aisle'] },
    extras: { type: 'array' },
    note: { type: 'string' },
  },
};

/** The screens Agents and Agent. */
export function testAgents(fixture: ConsoleFixture): void {
  test('agents have cards with their state and load, and a matrix shows who sends them work', async () => {
    const { own } = fixture;
    await own.work('planner', hold, {
      description: 'Plans trips',
      tags: ['travel'],
      concurrency: 1,
      window: 1,
    });
    await own.http.get('/v1/mailboxes/translator/card', {
      method: 'PUT',
      body: '{"description":"Translates"}',
    });
    await own.expectTask(await own.publish('planner', 'first'), { state: 'running' });
    await own.publish('planner', 'second');

    const page = await fixture.open('agents');
    const cards = named(page, 'list', 'Cards');
    const card = (name: string) => cards.getByRole('listitem').filter({ has: named(page, 'heading', name) });
    await expectText(card('planner'), 'Plans trips', 'travel', 'online', '1 worker · 1 running · 1 waiting');
    await expectText(card('translator'), 'Translates', 'offline');
    await expectTexts(page.getByTitle('sender sent 2 tasks to planner'), ['2']);
    await expectText(rowOf(page, 'Connected agents', 'planner'), 'online', '1 of 1');

    await named(page, 'searchbox', 'Name starts with').fill('tr');
    await page.keyboard.press('Enter');
    await expectTexts(cards.getByRole('heading'), ['translator']);
  });

  test('the traffic of 16 agents that all send to each other fits a laptop and a phone', async () => {
    const { own } = fixture;
    const names = Array.from({ length: 16 }, (_, index) => `agent-${index}`);
    for (const from of names) {
      const hub = await own.agent(from);
      await Promise.all(names.map((to) => hub.publish({ to, payload: 'hello' })));
    }

    const page = await fixture.open('agents');
    const matrix = named(page, 'region', 'Who sends work to whom');
    await expectTexts(matrix.getByRole('rowheader'), names);
    await expectTexts(matrix.getByRole('columnheader'), names);
    for (const width of [1280, 375]) {
      await page.setViewportSize({ width, height: 844 });
      const labels = await matrix.locator('a > bdi').evaluateAll((labels) =>
        labels.map((label) => {
          const box = label.getBoundingClientRect();
          const cell = label.closest('th')!.getBoundingClientRect();
          const panel = label.closest('.panel')!.getBoundingClientRect();
          return {
            isWhole: label.scrollWidth <= label.clientWidth + 1 && label.scrollHeight <= label.clientHeight,
            isInside:
              box.width > 0 && box.left >= cell.left && box.right <= Math.min(cell.right, panel.right),
          };
        }),
      );
      expect(labels).toEqual(Array(32).fill({ isWhole: true, isInside: true }));
    }
  });

  test('the traffic of many agents shows the busiest ones, and counts the others', async () => {
    const { own } = fixture;
    for (let index = 0; index < 40; index++) await own.publish(`agent-${index}`, 'first');
    await own.publish('agent-39', 'second');

    const page = await fixture.open('agents');
    const matrix = named(page, 'region', 'Who sends work to whom');
    await expectText(matrix, 'Only the busiest connections are shown. That leaves out 24 agents.');
    await expectTexts(matrix.getByTitle('sender sent 2 tasks to agent-39'), ['2']);
  });

  test('a worker that is set aside is labelled, and is not green, on any screen', async () => {
    const { own } = fixture;
    const [broken, healthy] = [await own.agent('broken'), await own.agent('healthy')];
    await broken.work('type:render', () => Promise.reject(new Error('no GPU')));
    await healthy.work('type:render', echo, { description: 'Renders scenes' });
    await retry(async () => {
      await healthy.request({ to: 'type:render', payload: 'scene' });
      expect((await own.get('/v1/overview')).attention.setAside.mailboxes).toBe(1);
    });

    const page = await fixture.open('agents');
    const badges = (tone: string, scope = page.getByRole('main')) =>
      scope.locator(`.badge[data-tone=${tone}]`);
    const row = (agent: string) => rowsOf(page, 'Connected agents').filter({ hasText: agent });
    await expectTexts(badges('warning', row('broken')), ['set aside']);
    await expectTexts(badges('success', row('healthy')), ['online']);
    await expectTexts(badges('warning', named(page, 'list', 'Cards')), ['1 worker set aside']);
    await expectTexts(badges('success'), ['online']);
    for (const screen of ['agent', 'mailboxes']) {
      await visit(page, screen, { mailbox: 'type:render' });
      await expectTexts(badges('warning'), ['1 worker set aside']);
      await expectTexts(badges('success'), []);
    }
  });

  test("a form made from an agent's schema publishes a task, whose answer streams", async () => {
    const { own } = fixture;
    const { handler, advance } = stepwise(['Day one. ', 'Day two.']);
    await own.work('planner', handler, { description: 'Plans trips', input: TRIP });

    const page = await fixture.open('agents');
    await named(page, 'link', 'Try planner').click();
    await named(page, 'textbox', 'City').fill('Porto');
    await named(page, 'combobox', 'seat').selectOption({ label: 'aisle' });
    await named(page, 'textbox', 'extras').fill('["bike"');
    await press(page, 'Send');
    await expectText(page.getByRole('alert'), 'extras is not valid JSON');
    await named(page, 'textbox', 'extras').fill('["bike"]');
    await press(page, 'Send');

    const answer = named(page, 'region', 'Answer');
    await expectText(answer, 'Day one.', 'is running attempt 1');
    const { tasks } = await own.get('/v1/unfinished-tasks');
    expect(tasks.map(({ payload }) => payload.json)).toEqual([
      { city: 'Porto', nights: 2, seat: 'aisle', extras: ['bike'] },
    ]);
    advance();
    await expectText(answer, 'Day one. Day two.', 'is running attempt 1');
    advance();
    await expectText(answer, 'all done', 'has completed the task');
    await named(answer, 'link', 'Open the task').click();
    await expectTexts(page.getByRole('heading', { level: 1 }), [tasks[0].id]);
  });

  test('an agent without a schema takes free text, such as one of its examples', async () => {
    await fixture.own.work('parrot', echo, { examples: ['Pieces of eight'] });
    const page = await fixture.open('agent', { mailbox: 'parrot' });
    await press(page, 'Example 1');
    await press(page, 'Send');
    await expectText(named(page, 'region', 'Answer'), 'succeeded', 'Pieces of eight');
  });
}
