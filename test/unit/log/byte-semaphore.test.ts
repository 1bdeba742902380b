import { expect, test } from '@jest/globals';
import { ByteSemaphore } from '../../../src/log/byte-semaphore.ts';

test('a byte semaphore never exceeds its capacity, and lets small requests overtake large ones', async () => {
  const semaphore = new ByteSemaphore(10);
  const within: string[] = [];
  const enter = async (name: string, bytes: number): Promise<() => void> => {
    const release = await semaphore.acquire(bytes);
    within.push(name);
    return release;
  };
  const big = await enter('big', 8);
  const other = enter('other big', 8);
  const little = await enter('little', 2);
  expect(within).toEqual(['big', 'little']);
  little();
  little();
  await Promise.resolve();
  expect(within).toEqual(['big', 'little']);
  big();
  await other;
  expect(within).toEqual(['big', 'little', 'other big']);
});
