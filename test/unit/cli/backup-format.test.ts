import { crc32, gzipSync } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { itemOf } from '../../../src/broker/queries/backup/page.ts';
import { encodeBackup } from '../../../src/cli/backup/format.ts';
import { itemsOf } from '../../support/clients/backup.ts';

const ITEMS = ['a', 'b', 'c'].map((value) => itemOf({ case: 'card', value }));
const FORMAT_1 = Buffer.from(
  '4147454e54485542204241434b55500a010000001bdf05a546de8e730103000000c01b8c8feb33a2672a0161030000004fb9abac9fdfc6702a01620300000047befe08152f4aa62a01630000000047befe08f628c528',
  'hex',
);
const [SIGNATURE_BYTES, FIRST_ITEM_AT, FRAME_BYTES] = [16, 29, 15];

test('format 1 is written and read unchanged, however its bytes arrive', async () => {
  expect(Buffer.concat(await Array.fromAsync(encodeBackup(ITEMS)))).toEqual(FORMAT_1);
  expect(await itemsOf(FORMAT_1)).toEqual(ITEMS);
  expect(await itemsOf(...Array.from(FORMAT_1, (byte) => Buffer.of(byte)))).toEqual(ITEMS);
});

test('a backup that is cut at any byte is reported as truncated', async () => {
  await expect(itemsOf()).rejects.toThrow('is empty');
  for (let length = 1; length < FORMAT_1.length; length++)
    await expect(itemsOf(FORMAT_1.subarray(0, length))).rejects.toThrow(
      `truncated: it ends after ${length} bytes`,
    );
});

test('a change of any byte is reported as damage', async () => {
  for (let at = 0; at < FORMAT_1.length; at++) {
    const changed = Buffer.from(FORMAT_1);
    changed[at] ^= 0x10;
    await expect(itemsOf(changed)).rejects.toThrow(
      at < SIGNATURE_BYTES ? 'not an AgentHub backup' : 'is damaged',
    );
  }
});

test.each([0, 1, 2])('the loss of the whole frame of item %i is detected', async (index) => {
  const at = FIRST_ITEM_AT + index * FRAME_BYTES;
  await expect(itemsOf(FORMAT_1.subarray(0, at), FORMAT_1.subarray(at + FRAME_BYTES))).rejects.toThrow(
    `frame at byte ${at}`,
  );
});

test('appended, compressed and re-encoded backups are refused with their cause', async () => {
  await expect(itemsOf(FORMAT_1, FORMAT_1)).rejects.toThrow('other data after the end');
  await expect(itemsOf(gzipSync(FORMAT_1))).rejects.toThrow('compressed');
  await expect(itemsOf(Buffer.from(`\ufeff${FORMAT_1.toString()}`, 'utf16le'))).rejects.toThrow(
    'as binary data',
  );
});

test('a backup of a later format asks for a later version', async () => {
  const later = Buffer.from(FORMAT_1);
  const frame = later.subarray(SIGNATURE_BYTES, FIRST_ITEM_AT);
  frame[12] = 2;
  frame.writeUInt32LE(crc32(frame.subarray(12)), 4);
  frame.writeUInt32LE(crc32(frame.subarray(0, 8)), 8);
  await expect(itemsOf(later)).rejects.toThrow('format 2; restore it with a later version');
});
