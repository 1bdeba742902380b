import { expect, test } from '@jest/globals';
import { SessionAuth } from '../../../../src/api/sessions/session-auth.ts';
import { ANYBODY } from '../../../support/admission.ts';

/** A session whose token the test withdraws and puts back. `look` returns what its client was told since. */
function admitted() {
  let valid = true;
  const clearance = new SessionAuth({ ...ANYBODY, isStillValid: () => valid }, 10_000);
  const stands = (now: boolean): void => {
    valid = now;
    clearance.review();
  };
  const look = (now: number): string[] => {
    const said: string[] = [];
    clearance.check(now, { goAway: () => said.push('asked'), close: () => said.push('closed') });
    return said;
  };
  return { stands, look };
}

test('who shows no new token is asked for one, and closed after the grace period, whatever the clock does', () => {
  const { stands, look } = admitted();
  expect(look(1_000_000)).toEqual([]);
  stands(false);
  expect(look(1_000_000)).toEqual(['asked']);
  expect(look(1_009_999)).toEqual([]);
  expect(look(1_010_000)).toEqual(['closed']);
  expect(look(500_000)).toEqual(['closed']);
});

test('who was asked by mistake is asked again before it is closed', () => {
  const { stands, look } = admitted();
  stands(false);
  expect(look(1_000_000)).toEqual(['asked']);
  stands(true);
  expect(look(1_005_000)).toEqual([]);
  stands(false);
  expect(look(2_000_000)).toEqual(['asked']);
});
