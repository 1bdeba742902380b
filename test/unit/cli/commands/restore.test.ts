import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { Restore } from '../../../../src/cli/backup/restore.ts';
import { BackupItemSchema } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { taskBytes } from '../../../support/tasks.ts';

const TASKS = [
  { id: 'daily', repeat: { cron: '0 0 * * *', timeZone: '' } },
  { id: 'plain' },
  { id: 'daily@2001-09-09T00:00:00Z' },
];

async function* frames(error: Error | undefined) {
  for (const task of TASKS) {
    const value = { mailbox: 'ann', content: { case: 'task', value: taskBytes({ ...task, to: 'ann' }) } };
    yield await Promise.resolve({
      body: toBinary(BackupItemSchema, create(BackupItemSchema, { item: { case: 'task', value } })),
    });
  }
  if (error) throw error;
}

test.each([
  ['whole', undefined],
  ['truncated', new Error('truncated')],
])('a schedule is restored after its unfinished run, from a %s backup', async (_, error) => {
  const calls: string[][] = [];
  const send = (items) => {
    calls.push(items.map(({ item }) => fromBinary(TaskSchema, item.value.content.value).id));
    return Promise.resolve(new Map());
  };
  const restore = new Restore({ retries: { send }, tally: { add() {} } });
  expect(await restore.run(frames(error)).catch((thrown) => thrown)).toBe(error);
  expect(calls).toEqual([['plain', 'daily@2001-09-09T00:00:00Z'], ['daily']]);
});
