import { expect, test } from '@jest/globals';
import { SharedResults } from '../../../src/std/shared-results.ts';
import { VirtualClock } from '../../support/clock.ts';

const answer = (value: string) => () => Promise.resolve(value);

test('a result is shared by its key until it is too old', async () => {
  const clock = new VirtualClock();
  const results = new SharedResults<string>(clock, 500);
  await results.get('a', answer('first'));
  clock.advance(499);
  expect(await results.get('a', answer('second'))).toBe('first');
  expect(await results.get('b', answer('other'))).toBe('other');
  clock.advance(1);
  expect(await results.get('a', answer('third'))).toBe('third');
});

test('a slow computation is shared until it ends, and its error is not kept', async () => {
  const clock = new VirtualClock();
  const results = new SharedResults<string>(clock, 500);
  const { promise, reject } = Promise.withResolvers<string>();
  void results.get('a', () => promise);
  clock.advance(5000);
  const joined = results.get('a', answer('second'));
  reject(new Error('broken'));
  await expect(joined).rejects.toThrow('broken');
  expect(await results.get('a', answer('third'))).toBe('third');
});
