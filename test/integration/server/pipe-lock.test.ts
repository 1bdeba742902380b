import { mkdirSync, mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { lockFolder } from '../../../src/log/file/lock.ts';

test('a named pipe, as on Windows, has one holder for each folder, under any path', async () => {
  // Like the names of pipes, those of Linux's abstract sockets are exclusive and end with their process.
  const options = { pipePrefix: '\0' };
  using folder = mkdtempDisposableSync(join(tmpdir(), 'agenthub-lock-'));
  const inner = join(folder.path, 'inner');
  mkdirSync(inner);
  const locks = [await lockFolder(folder.path, options), await lockFolder(inner, options)];
  await expect(lockFolder(`${inner}/..`, options)).rejects.toMatchObject({
    code: 'conflict',
    message: expect.stringContaining(`in use by process ${process.pid}`),
  });
  for (const lock of locks) await lock.release();
  await (await lockFolder(folder.path, options)).release();
});
