/** The handler of ../steps.ts. */
import { appendFileSync, existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Handler } from '../../../../src/client/index.ts';

export const withSteps: Handler = async (task, { step, emit }) => {
  const reach = async (name: string): Promise<void> => {
    appendFileSync(`${task.text()}.${task.id}`, `${name} `);
    while (!existsSync(`${task.text()}.${task.id}.${name}`)) await sleep(20);
  };
  const call = (name: string): Promise<unknown> => step(name, () => reach(name));
  const tool = async (): Promise<void> => {
    await call('first');
    await emit('text');
    await call('second');
  };

  await reach('start');
  const timeoutMs = task.id === 'limited' ? 700 * Number(process.argv[2]) : undefined;
  try {
    await Promise.all([call('beside'), step('tool', tool, { timeoutMs })]);
    await call('last');
  } catch {
    await call('undo').catch(() => {});
    return 'undone';
  }
  return 'done';
};
