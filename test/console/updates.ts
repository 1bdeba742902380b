import { expect, test } from '@jest/globals';
import type { ConsoleFixture } from './support/fixture.ts';
import { hold } from './support/handlers.ts';
import { expectText, named, retry, signIn, visit } from './support/page.ts';

/** How an open screen follows the broker. */
export function testUpdates(fixture: ConsoleFixture): void {
  test('a screen says that an update is overdue, and one slow response does not delay the next', async () => {
    const { own } = fixture;
    const page = await fixture.load();
    await signIn(page, own.token);
    await page.getByRole('navigation').waitFor();
    await page.clock.pauseAt(Date.now() + 600_000);
    // The console renders a response in a timer.
    const expectMain = (pattern: RegExp): Promise<void> =>
      retry(async () => {
        await page.clock.runFor(1);
        expect(await page.getByRole('main').textContent()).toMatch(pattern);
      });
    await visit(page, 'schedules');
    await expectMain(/No schedules/);

    const repeat = { cron: '0 7 1 7 *' };
    await own.publish('reports', 'early', { repeat });
    const [asked, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    await page.route('**/v1/schedules?*', async (route) => {
      asked.resolve();
      await released.promise;
      await route.continue();
    });
    await page.clock.runFor(5000);
    await asked.promise;
    await page.clock.runFor(6000);
    await expectMain(/Updates are delayed.*No schedules/);
    released.resolve();
    await expectMain(/^(?!.*Updates are delayed).*early/);

    await own.publish('reports', 'late', { repeat });
    await page.clock.runFor(5000);
    await expectMain(/late/);
  });

  test('a page that was opened before its task existed gets the steps and the output', async () => {
    const { own } = fixture;
    await own.work('writer', async (task, context) => {
      await context.step('research', () => context.emit('Once upon a time'));
      return hold(task, context);
    });
    const page = await fixture.open('task', { mailbox: 'writer', id: 'story' });
    await expectText(page.getByRole('alert'), 'Could not load this');
    await own.publish('writer', 'story');
    await expectText(named(page, 'region', 'Timeline'), 'research');
    await expectText(named(page, 'region', 'Output'), 'Once upon a time');
  });

  test.each(['running', 'succeeded'])(
    'the page of a %s task drops its data when someone else erases it, and says so',
    async (state) => {
      const { own } = fixture;
      await own.work('advisor', async (task, context) => {
        await context.step('secret-step', () => context.emit('secret output'));
        return state === 'running' ? hold(task, context) : 'secret result';
      });
      const task = await own.publish('advisor', 'advice', { payload: 'secret input' });
      await own.expectTask(task, { state });
      const page = await fixture.open('task', task);
      const main = page.getByRole('main');
      await expectText(main, state, 'secret input', 'secret output', 'secret-step');

      await (await own.agent('sender')).erase({ task });
      await retry(async () => expect(await main.textContent()).not.toContain('secret'));
      await expectText(named(page, 'region', 'Status'), 'The task was erased.');
      await page.reload();
      await expectText(named(page, 'region', 'Status'), 'The task was erased.');
    },
  );
}
