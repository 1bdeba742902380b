import { expect, test } from '@jest/globals';
import type { ConsoleFixture } from './support/fixture.ts';
import { expectRows, expectText, named, press, signIn } from './support/page.ts';

/** Signing in and out. */
export function testSignIn(fixture: ConsoleFixture): void {
  test('a wrong token is refused, and a right one lasts until the user signs out', async () => {
    const { own } = fixture;
    await own.publish('orders', 'order');
    const page = await fixture.load();
    await signIn(page, 'a-token-that-nobody-has');
    await expectText(page.getByRole('alert'), 'The broker has refused the token');
    await signIn(page, own.token);
    await named(page, 'link', 'Tasks').click();
    await page.reload();
    await expectRows(page, 'Unfinished tasks', ['order']);
    await expectText(page.getByRole('banner'), 'token:admin');
    expect(JSON.stringify([page.url(), await page.context().storageState()])).not.toContain(own.token);

    await press(page, 'Sign out');
    await named(page, 'heading', 'Sign in to AgentHub').waitFor();
    await page.reload();
    await named(page, 'heading', 'Sign in to AgentHub').waitFor();
    expect(await page.getByRole('alert').count()).toBe(0);
  });

  test('an open page returns to the sign-in form when its token is revoked', async () => {
    await fixture.own.publish('orders', 'order');
    const page = await fixture.open('tasks', {}, { user: 'leaver' });
    await expectRows(page, 'Unfinished tasks', ['order']);
    fixture.revoke('leaver');
    await expectText(page.getByRole('main'), 'Sign in to AgentHub', 'The broker has refused the token');
    await expectRows(page, 'Unfinished tasks', []);
  });
}
