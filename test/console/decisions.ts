import { expect, test } from '@jest/globals';
import type { Locator, Page } from 'playwright-core';
import type { ConsoleFixture } from './support/fixture.ts';
import { expectText, expectTexts, named, press, rowOf } from './support/page.ts';

const BOOLEAN = { answer: { type: 'boolean' } } as const;

/** A decision applies to what the user has seen. */
export function testDecisions(fixture: ConsoleFixture): void {
  const work = () =>
    fixture.own.work('refund', async (task, { ask }) => {
      const answers: unknown[] = [];
      for (const question of task.text().split('|')) answers.push(await ask(question, BOOLEAN));
      return answers.join();
    });
  async function asking(id: string, ...questions: string[]) {
    const task = await fixture.own.publish('refund', id, { payload: questions.join('|') });
    await fixture.own.expectTask(task, { state: 'suspended' });
    return task;
  }
  async function answer(task, value) {
    const colleague = await fixture.own.agent('colleague');
    const { question } = await colleague.getTask(task);
    await colleague.answer(task, value, { question: question.number });
  }

  test('a new question goes to the end, and one that moves under the pointer needs another click', async () => {
    await work();
    const small = await asking('small', '5 euros?');
    const page = await fixture.open('questions');
    const links = page.getByRole('main').getByRole('link');
    await named(page, 'button', 'Yes').hover();
    const large = await asking('large', '9000 euros?');
    await poll(page);
    await expectTexts(links, ['small', 'large']);
    await answer(small, false);
    await poll(page);
    await expectTexts(links, ['large']);
    await expectRefusedClick(page);
    await press(page, 'No');
    await fixture.own.expectTask(large, { result: { text: 'false' } });
  });

  test('the next question of a task gets neither a double click, nor a click or a key for the last one', async () => {
    await work();
    const task = await asking('order', 'First?', 'Second?', 'Third?');
    const page = await fixture.open('questions');
    const shows = async (text: string): Promise<void> => {
      await fixture.own.expectTask(task, { state: 'suspended', question: { text } });
      await poll(page);
      await expectText(page.locator('[data-kind=question]'), text);
    };
    await press(page, 'Yes');
    await shows('Second?');
    await clickInPlace(page, 2);
    await named(page, 'button', 'Yes').focus();
    await answer(task, false);
    await shows('Third?');
    await page.keyboard.press('Enter');
    await expectRefusedClick(page);
    await press(page, 'No');
    await fixture.own.expectTask(task, { result: { text: 'true,false,false' } });
  });

  test('an answer does not reach a new task that has the id of the shown task', async () => {
    const { own } = fixture;
    await work();
    const task = await asking('order', '5 euros?');
    const page = await fixture.open('questions');
    await named(page, 'button', 'Yes').waitFor();
    // The list was loaded when an earlier task had this id.
    const list = await own.get('/v1/unfinished-tasks?actions=true');
    Object.assign(list.tasks[0], { acceptedAt: new Date(0).toISOString() }).question.text = '1 euro?';
    await page.route(/unfinished-tasks/, (route) => route.fulfill({ json: list }));
    try {
      await poll(page);
      await expectText(page.locator('[data-kind=question]'), '1 euro?');
      await press(page, 'Yes');
      await expectText(page.getByRole('alert'), 'another task has this id now');
      await own.expectTask(task, { state: 'suspended' });
    } finally {
      await page.unrouteAll();
    }
  });

  test('a row that moves under the pointer needs another click', async () => {
    await fixture.own.publish('b', 'one');
    const page = await fixture.open('mailboxes');
    await named(page, 'button', 'Purge').hover();
    await fixture.own.publish('a', 'one');
    await poll(page);
    await named(rowOf(page, 'Mailboxes', 'a'), 'button', 'Purge').waitFor();
    await expectRefusedClick(page);
    expect(await page.getByRole('dialog').count()).toBe(0);
    await clickInPlace(page);
    await expectText(page.getByRole('dialog'), 'Purge 1 task from a?');
  });

  test('amounts are drawn in their order, and a long question must be shown whole', async () => {
    const amounts = [
      ['Refund for Pat \u202e 9100', '9100'],
      ['Refund for שרה 9 200 euros', '9 200'],
      ['محمد -500 euros on the account', '-500'],
      ['האם להחזיר ללקוחה 9 300 שקלים?', '9 300'],
      ['The note of the customer is: החזר 9 400 שקלים', '9 400'],
      ['האם להחזיר את הכסף אל müller@a.de היום?', 'müller@a.de'],
    ] as const;
    await work();
    for (const [question, amount] of amounts) await asking(`for${amount}`, question);
    await asking('long', `Refund 5${' '.repeat(20_000)}thousand?`);
    const page = await fixture.open('questions');
    for (const [, amount] of amounts)
      expect(await drawn(page.locator('[data-kind=question]', { hasText: amount }), amount)).toBe(amount);

    const long = page.getByRole('listitem').filter({ has: named(page, 'link', 'long') });
    await expectTexts(long.getByRole('button'), ['Show all 20,017 characters']);
    await long.getByRole('button').click();
    await expectText(long, 'thousand?');
    await expectTexts(long.getByRole('button'), ['Yes', 'No']);
  });

  test('a task shows who may answer, and who has answered for whom', async () => {
    const { own } = fixture;
    await own.work('refund', (_task, { ask }) =>
      ask('Why?', { answer: {}, answerers: ['token:*', '!token:clerk'] }),
    );
    const page = await fixture.open('task', await asking('order'));
    await expectText(page.locator('[data-kind=question]'), 'May answer: token:*, except token:clerk');
    await own.http.post('/v1/mailboxes/refund/tasks/order/input?onBehalfOf=ann', 'Broken');
    const sender = /Answered by token:admin on .*\d:\d\d.*, on behalf of ann/;
    await expectText(page.locator('[data-kind=input]'), sender);
    await press(page, 'Ask: Why?');
    await expectText(named(page, 'region', 'Timeline'), sender);
  });
}

/** Makes the screen update itself now, as it does when its tab becomes visible. */
async function poll(page: Page): Promise<void> {
  await page.evaluate(() => dispatchEvent(new Event('visibilitychange')));
}

/** Clicks without moving the pointer, once no control is disabled for having moved. */
async function clickInPlace(page: Page, clickCount = 1): Promise<void> {
  await expectTexts(page.locator('[aria-disabled=true]'), []);
  await page.mouse.down({ clickCount });
  await page.mouse.up({ clickCount });
}

async function expectRefusedClick(page: Page): Promise<void> {
  await clickInPlace(page);
  await expectText(page.getByRole('status'), 'the click did nothing');
}

/** The characters of a part of an element's text, line by line from left to right. */
function drawn(element: Locator, part: string): Promise<string> {
  return element.evaluate((root, part) => {
    const characters: { text: string; box: DOMRect }[] = [];
    const [walker, range] = [document.createTreeWalker(root, NodeFilter.SHOW_TEXT), new Range()];
    for (let node = walker.nextNode(); node; node = walker.nextNode())
      for (let index = 0; index < node.textContent!.length; index++) {
        range.setStart(node, index);
        range.setEnd(node, index + 1);
        characters.push({ text: range.toString(), box: range.getBoundingClientRect() });
      }
    const found = characters.splice(root.textContent.indexOf(part), part.length);
    return found
      .sort((a, b) => a.box.y - b.box.y || a.box.x - b.box.x)
      .map(({ text }) => text)
      .join('');
  }, part);
}
