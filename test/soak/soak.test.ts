/** The short form of `make soak`. */
import { expect, test } from '@jest/globals';
import { EVENTS } from './events.ts';
import { faultsOf } from './report.ts';
import { soak, USERS } from './soak.ts';

const eventOf = (name) => EVENTS.find((event) => event.name === name);

test('agents pay no call twice while a broker is frozen, and while the provider is down', async () => {
  const events = ['broker frozen', 'provider down'].map(eventOf);
  const periods = await soak({ events, periodMs: 2000, faultMs: 3000 });
  expect(faultsOf(periods)).toEqual([]);
  expect(periods.reduce((sum, { runs }) => sum + runs, 0)).toBeGreaterThanOrEqual(USERS);
}, 400_000);
