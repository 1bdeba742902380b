import type { Page } from 'playwright-core';
import type { TestProvider } from '../../support/access/provider.ts';
import { CLIENT_ID } from '../../support/access/provider.ts';
import type { Settings } from '../../support/brokers/broker.ts';
import { press } from './page.ts';

/** The audience of the console's access tokens. */
export const AUDIENCE = 'urn:agenthub';

/** The configuration of a broker whose console signs in at the provider. */
export function ssoSettings(provider: TestProvider, { jwt = {}, sso = {} } = {}): Settings {
  return {
    jwt: { ...provider.jwt, audience: AUDIENCE, requiredClaims: { iss: provider.issuer }, ...jwt },
    sso: { clientId: CLIENT_ID, parameters: `resource=${AUDIENCE}`, ...sso },
  };
}

/** Leaves the sign-in screen for the provider. */
export function goToProvider(page: Page): Promise<void> {
  return press(page, 'Sign in with single sign-on');
}

/** Answers the provider's form. */
export async function enterUser(page: Page, user: string): Promise<void> {
  const field = page.getByLabel('User', { exact: true });
  await field.fill(user);
  await field.press('Enter');
}

/** Signs in from the sign-in screen, at a provider that does not know the browser yet. */
export async function signInAs(page: Page, user: string): Promise<void> {
  await goToProvider(page);
  await enterUser(page, user);
}

/** Makes the console believe that its token of an hour is about to expire. */
export function ageToken(page: Page): Promise<void> {
  return page.clock.setSystemTime(Date.now() + 58 * 60_000);
}
