import { expect, jest, test } from '@jest/globals';
import { TransferRetries } from '../../../../src/client/transfers/transfer-retries.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { SeededRandom } from '../../../support/random.ts';

test('a token that expires between two retries is renewed, but only once', async () => {
  const [clock, renewCredentials] = [new VirtualClock(), jest.fn()];
  const currentLink = () => Promise.resolve({ payloads: {} } as never);
  const deps = { clock, random: new SeededRandom(1), retryMs: 30_000, currentLink, renewCredentials };
  const retries = new TransferRetries(deps, new AbortController().signal);
  await retries.connect();
  const paused = retries.recover(new HubError('unavailable', 'no owner'));
  clock.run();
  await paused;
  const expired = new HubError('unauthenticated', 'expired');
  await retries.recover(expired);
  await expect(retries.recover(expired)).rejects.toBe(expired);
  expect(renewCredentials).toHaveBeenCalledTimes(1);
});
