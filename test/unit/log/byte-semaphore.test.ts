import { expect, test } from '@jest/globals';
import { ByteSemaphore } from '../../../src/log/byte-semaphore.ts';

test('an allowance lets in who fits: little ones never wait for big ones, and nobody takes more than there is', async () => {
  const allowance = new ByteSemaphore(10);
  const within: string[] = [];
  const enter = async (name: string, bytes: number): Promise<() => void> => {
    const giveBack = await allowance.take(bytes);
    within.push(name);
    return giveBack;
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
