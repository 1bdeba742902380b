import { test } from '@jest/globals';
import type { ConsoleFixture } from './support/fixture.ts';
import { expectText, named, rowOf } from './support/page.ts';

/** The screen Cost. */
export function testCost(fixture: ConsoleFixture): void {
  test('each key has its reported cost or none, and a period before the history has a warning', async () => {
    const { own } = fixture;
    await own.work('summaries', (task, { reportCost }) => {
      if (task.fairnessKey === 'acme') reportCost(1871);
    });
    for (const fairnessKey of ['acme', 'silent'])
      await own.expectTask(await own.publish('summaries', fairnessKey, { fairnessKey, cost: 3000 }), {
        state: 'succeeded',
      });
    const page = await fixture.open('cost');
    await expectText(rowOf(page, 'Cost', 'acme'), '1,871');
    await expectText(rowOf(page, 'Cost', 'silent'), 'unknown');
    await named(page, 'link', 'acme').click();
    await expectText(rowOf(page, 'Cost', 'summaries'), '1,871');
    await page.getByLabel('Period').selectOption('Last 24 hours');
    await expectText(page.getByRole('main'), 'The sums may be too low', 'the history had not begun');
  });
}
