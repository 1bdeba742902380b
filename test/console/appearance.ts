import { expect, test } from '@jest/globals';
import axe from 'axe-core';
import { defectsOf, layoutDefectsOf } from './support/defects.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { escaped, FAILED, QUEUED, RUNNING } from './support/hostile.ts';
import { expectText, expectTexts, named, press, rowOf, visit } from './support/page.ts';
import { stopAt, TOUR } from './support/tour.ts';

/** A theme, and the width of a desktop or a phone. */
export type Look = readonly [theme: 'light' | 'dark', width: 1280 | 390];

/** Hostile text, accessibility and layout. The default namespace must be populated. */
export function testAppearance(fixture: ConsoleFixture, looks: readonly Look[]): void {
  test.each(looks)(
    'in the %s theme at %i px, every screen shows hostile text as text, fits the width and passes axe',
    async (colorScheme, width) => {
      const page = await fixture.open('nowhere', {}, { namespace: 'default' });
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 844 });
      await page.evaluate(axe.source);
      const defects: string[] = [];
      const inspect = async (where: string): Promise<void> => {
        const found = [...(await defectsOf(page)), ...(await layoutDefectsOf(page))];
        defects.push(...found.map((defect) => `${where}: ${defect}`));
      };

      for (const stop of TOUR) {
        await stopAt(page, stop, [...stop.shows, ...(stop.offers ?? [])]);
        await inspect(stop.screen);
      }
      await visit(page, 'mailboxes');
      await press(rowOf(page, 'Mailboxes', escaped(QUEUED.mailbox)), 'Purge');
      await expectText(page.getByRole('dialog'), escaped(QUEUED.mailbox));
      await inspect('dialog');
      await press(page, 'Back');
      await press(page, 'Sign out');
      await named(page, 'heading', 'Sign in to AgentHub').waitFor();
      await inspect('sign-in');
      expect(defects).toEqual([]);
    },
  );

  test('links with hostile names lead to their targets', async () => {
    const page = await fixture.open('mailboxes', {}, { namespace: 'default' });
    await named(page, 'link', escaped(RUNNING.mailbox)).click();
    await named(page, 'link', escaped(RUNNING.id)).click();
    await named(named(page, 'region', 'Timeline'), 'link', escaped(QUEUED.mailbox)).click();
    await expectText(named(page, 'region', 'Status'), `No worker is attached to ${escaped(QUEUED.mailbox)}.`);
    await visit(page, 'task', FAILED);
    await named(page, 'link', 'Open the dead letters').click();
    await expectTexts(page.getByRole('heading', { level: 2 }), [expect.stringContaining('error<img')]);
  });
}
