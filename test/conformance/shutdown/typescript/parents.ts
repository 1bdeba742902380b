/** The handler of ../parents.ts. */
import { appendFileSync, createReadStream } from 'node:fs';
import type { Handler, SubtaskRequestOptions, TaskContext } from '../../../../src/client/index.ts';
import { upload } from '../../../../src/client/index.ts';

const KEYS = Array.from({ length: 150 }, (_, key) => key);

async function results(id: string, path: string, context: TaskContext): Promise<string> {
  const part = async (key: number, options: SubtaskRequestOptions = {}): Promise<string> =>
    (await context.request({ to: 'parts', payload: `${id}/${key}` }, { key: `${key}`, ...options })).text();
  const caught = (key: number): Promise<string> => part(key).catch(() => '-');
  if (id === 'all') return (await Promise.all(KEYS.map(caught))).join();
  if (id === 'pool') {
    const [keys, texts] = [KEYS.values(), [] as string[]];
    const lane = async (): Promise<void> => {
      for (const key of keys) texts[key] = await caught(key);
    };
    await Promise.all(Array.from({ length: 8 }, lane));
    return texts.join();
  }
  if (id === 'race') return Promise.race([part(0), part(1)]);
  if (id === 'keyless') return part(0, { key: undefined });
  if (id === 'in-step') return context.step('delegate', () => part(0));
  if (id === 'progress') return part(0, { onProgress() {} });
  if (id === 'timeout') return part(0, { timeoutMs: 3_600_000 });
  if (id === 'saved') await context.save('state');
  if (id === 'cost') context.reportCost(1);
  if (id === 'upload') {
    const file = () => ({ to: 'parts', payload: upload(createReadStream(`${path}.file`)) });
    await context.publish(file(), { key: 'sent' });
    await context.request(file(), { key: 'file' });
  }
  return part(0);
}

export const parent: Handler = async (task, context) => {
  const note = (text: string): void => appendFileSync(`${task.text()}.${task.id}`, `${text} `);
  note('run');
  if (!task.id.startsWith('plain')) await context.step('list', () => note('list'));
  await context.emit('begin ');
  const text = await results(task.id, task.text(), context);
  await context.emit('end');
  return text;
};
