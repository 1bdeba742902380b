import { expect, test } from '@jest/globals';
import { OutputSplitter } from '../../../../src/cli/work/output-splitter.ts';

function split(output: Buffer, readBytes: number): (string | Buffer)[] {
  const splitter = new OutputSplitter();
  const chunks: (string | Buffer)[] = [];
  for (let at = 0; at < output.length; at += readBytes)
    chunks.push(...splitter.push(output.subarray(at, at + readBytes)));
  return [...chunks, ...splitter.end()];
}

const READ_SIZES = [1, 2, 3, 5, 999, 1000, 1001, 65_536];

test.each(READ_SIZES)('UTF-8 in reads of %i bytes becomes text chunks of at most 1,000 bytes', (size) => {
  const text = '\uFEFFaé€😀'.repeat(400);
  const chunks = split(Buffer.from(text), size);
  expect(chunks.filter((chunk) => typeof chunk !== 'string' || Buffer.byteLength(chunk) > 1000)).toEqual([]);
  expect(chunks.join('')).toBe(text);
});

test.each(READ_SIZES)('binary output in reads of %i bytes keeps every byte', (size) => {
  const output = Buffer.from(Array.from({ length: 3000 }, (_, at) => (at * at + (at >> 3)) % 256));
  const chunks = split(output, size).map((chunk) => Buffer.from(chunk));
  expect(Buffer.concat(chunks).toString('hex')).toBe(output.toString('hex'));
});

test.each([
  ['61', ['a'], []],
  ['61c3a9', ['aé'], []],
  ['61e282', ['a'], [Buffer.of(0xe2, 0x82)]],
  ['61ff', [Buffer.of(0x61, 0xff)], []],
  ['808080', [Buffer.of(0x80, 0x80, 0x80)], []],
])('of the read %s, only an unfinished UTF-8 sequence is held back until the end', (hex, first, last) => {
  const splitter = new OutputSplitter();
  expect([splitter.push(Buffer.from(hex, 'hex')), splitter.end()]).toEqual([first, last]);
});
