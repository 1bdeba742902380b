import { cpSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { DiskStorage, segmentsIn } from '../../../../src/log/file/disk.ts';
import { FileLog } from '../../../../src/log/file/file-log.ts';
import { silent } from '../../../../src/std/logger.ts';
import { systemClock } from '../../../../src/std/system.ts';
import { append, tasks } from '../../../support/fixtures/log-reader.ts';

const SEGMENT_BYTES = 64 * 1024;
let parent: string;
let folder: string;
let log: FileLog;

beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), 'agenthub-displaced-'));
  folder = join(parent, 'data');
});

afterEach(async () => {
  await log.close().catch(() => {});
  rmSync(parent, { recursive: true });
});

async function open(): Promise<void> {
  const storage = await DiskStorage.open(folder);
  const settings = { shards: 1, generation: '0123456789abcdef', segmentBytes: SEGMENT_BYTES };
  log = await FileLog.open({ storage, clock: systemClock, logger: silent, sync: 'none', ...settings });
  expect(await append(log, 0, tasks('before'))).toEqual(expect.any(Number));
}

describe.each([
  ['the current segment', 10],
  ['a new segment', SEGMENT_BYTES],
])('an append to %s', (_, bytes) => {
  test.each([
    ['deleted', () => rmSync(folder, { recursive: true, maxRetries: 3 })],
    ['emptied', () => segmentsIn(folder).forEach((name) => rmSync(join(folder, name)))],
    ['moved', () => renameSync(folder, `${folder}.old`)],
    [
      'replaced by a copy',
      () => {
        renameSync(folder, `${folder}.old`);
        mkdirSync(folder);
        for (const name of segmentsIn(`${folder}.old`))
          cpSync(join(`${folder}.old`, name), join(folder, name));
      },
    ],
  ])('is refused after the folder was %s', async (_, displace) => {
    await open();
    displace();
    expect(await append(log, 0, tasks('x'.repeat(bytes)))).toBe('unavailable');
  });
});

test('a folder behind a symbolic link is in place until the link changes', async () => {
  for (const name of ['first', 'second']) mkdirSync(join(parent, name));
  symlinkSync(join(parent, 'first'), folder, 'junction');
  await open();
  expect(await append(log, 0, tasks('x'.repeat(SEGMENT_BYTES)))).toEqual(expect.any(Number));
  rmSync(folder);
  symlinkSync(join(parent, 'second'), folder, 'junction');
  expect(await append(log, 0, tasks('after'))).toBe('unavailable');
});
