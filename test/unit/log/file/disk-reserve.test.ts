import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { DiskReserve, RESERVE_BYTES, RESERVE_FILE } from '../../../../src/log/file/disk-reserve.ts';

const folder = mkdtempSync(join(tmpdir(), 'agenthub-reserve-'));
afterAll(() => rmSync(folder, { recursive: true }));

const size = (): number => statSync(join(folder, RESERVE_FILE), { throwIfNoEntry: false })?.size ?? 0;

test('the reserve is released when the disk is full, and taken again only when there is ample space', async () => {
  const sizes: number[] = [];
  for (const freeBytes of [1e9, 1e6, 0, RESERVE_BYTES, 1e9]) {
    const reserve = await DiskReserve.open(folder);
    reserve.adjust(freeBytes);
    await reserve.close();
    sizes.push(size());
  }
  expect(sizes).toEqual([RESERVE_BYTES, RESERVE_BYTES, 0, 0, RESERVE_BYTES]);
});

test.each([
  [1e9, RESERVE_BYTES],
  [0, 0],
])(
  'with %d free bytes, a reserve that a crash has left incomplete gets %d bytes',
  async (freeBytes, bytes) => {
    writeFileSync(join(folder, RESERVE_FILE), 'incomplete');
    const reserve = await DiskReserve.open(folder);
    reserve.adjust(freeBytes);
    await reserve.close();
    expect(size()).toBe(bytes);
  },
);
