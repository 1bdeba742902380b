import { expect, test } from '@jest/globals';
import { LocalStore } from '../../../src/cluster/local-store.ts';
import type { Change } from '../../../src/cluster/update.ts';
import { read, update } from '../../../src/cluster/update.ts';
import { HubError } from '../../../src/std/errors.ts';

const increment: Change = (stored) => `${Number(stored?.value ?? 0) + 1}`;

test.each([
  ['creates a document', undefined, 'new', 'new', true],
  ['replaces a document', 'old', 'new', 'new', true],
  ['removes a document', 'old', null, undefined, true],
  ['keeps a document', 'old', undefined, 'old', false],
  ['writes nothing to remove a missing document', undefined, null, undefined, false],
])('an update %s', async (_, initial, returned, expected, isChanged) => {
  const store = new LocalStore();
  await update(store, 'key', () => initial);
  const { before, after } = await update(store, 'key', () => returned);
  expect([before?.value, after?.value, after !== before]).toEqual([initial, expected, isChanged]);
  expect(await read(store, 'key')).toEqual(after);
});

test('concurrent updates are all applied', async () => {
  const store = new LocalStore();
  await Promise.all(Array.from({ length: 20 }, () => update(store, 'key', increment)));
  expect((await read(store, 'key'))?.value).toBe('20');
});

test.each([
  ['conflict', 'aborted', 50],
  ['unavailable', 'unavailable', 1],
] as const)('writes that fail with %s reject with %s after %i attempts', async (failure, code, expected) => {
  const store = new LocalStore();
  let attempts = 0;
  store.put = (_key, _value, _revision, done) => {
    attempts++;
    done(new HubError(failure, 'no'), 0);
  };
  await expect(update(store, 'key', increment)).rejects.toMatchObject({ code });
  expect(attempts).toBe(expected);
});

test('an update rejects with the error of its change', async () => {
  const refusal = new HubError('exhausted', 'no');
  const change = () => {
    throw refusal;
  };
  await expect(update(new LocalStore(), 'key', change)).rejects.toBe(refusal);
});
