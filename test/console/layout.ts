import { expect, test } from '@jest/globals';
import { layoutDefectsOf } from './support/defects.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { press, signIn } from './support/page.ts';
import { populateRealistically, REALISTIC_TOUR } from './support/realistic.ts';
import type { Stop } from './support/tour.ts';
import { stopAt, TOUR } from './support/tour.ts';
import { tokenOf } from './support/users.ts';

/** At 1150 px, a table has the least room that it can have before its rows become blocks. */
const WIDTHS = [1024, 1150, 1280, 1440];

/** The layout of every screen on laptops and desktops. */
export function testLayout(fixture: ConsoleFixture): void {
  test('with long names, every text has room, and nothing leaves its cell or its panel', async () => {
    expect(screensOf(REALISTIC_TOUR)).toEqual(screensOf(TOUR));
    await populateRealistically(fixture.own);
    const defects: string[] = [];
    const page = await fixture.open('nowhere');
    for (const stop of REALISTIC_TOUR) {
      // Only the default namespace has this screen. It is the last stop.
      if (stop.screen === 'cluster') {
        await press(page, 'Sign out');
        await signIn(page, tokenOf('admin', 'default'));
      }
      await stopAt(page, stop, stop.shows);
      for (const width of WIDTHS) {
        await page.setViewportSize({ width, height: 844 });
        for (const defect of await layoutDefectsOf(page))
          defects.push(`${stop.screen} at ${width} px: ${defect}`);
      }
    }
    expect(defects).toEqual([]);
  });
}

function screensOf(tour: readonly Stop[]): Set<string> {
  return new Set(tour.map(({ screen }) => screen));
}
