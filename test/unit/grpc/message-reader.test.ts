import { expect, test } from '@jest/globals';
import fc from 'fast-check';
import { MessageReader } from '../../../src/grpc/message-reader.ts';
import { grpcMessage } from '../../support/http2.ts';

test('messages arrive as they were sent, however their bytes are cut', () => {
  fc.assert(
    fc.property(
      fc.array(fc.oneof(fc.nat(300), fc.integer({ min: 60_000, max: 200_000 })), { maxLength: 5 }),
      fc.array(fc.oneof(fc.integer({ min: 1, max: 50 }), fc.integer({ min: 1, max: 70_000 }))),
      (sizes, cuts) => {
        const messages = sizes.map((size, index) => Buffer.alloc(size, `${index} `));
        const bytes = Buffer.concat(messages.map((message) => grpcMessage(message)));
        const reader = new MessageReader(200_000);
        const read: Buffer[] = [];
        let start = 0;
        for (const cut of [...cuts, bytes.length]) {
          const end = Math.min(bytes.length, start + cut);
          while (start < end) {
            start = reader.next(bytes, start, end);
            const message = reader.take();
            if (message) read.push(message);
          }
          expect(reader.heldBytes).toBeLessThanOrEqual(200_000);
        }
        expect(read.map((message, index) => message.equals(messages[index]!))).toEqual(sizes.map(() => true));
        expect(reader).toMatchObject({ isWithin: false, heldBytes: 0 });
      },
    ),
  );
});

test('what is announced takes no memory before it comes', () => {
  const reader = new MessageReader(2 ** 30);
  const begun = grpcMessage(Buffer.alloc(10), { length: 2 ** 29 });
  expect(reader.next(begun, 0, begun.length)).toBe(begun.length);
  expect(reader.heldBytes).toBeLessThan(100_000);
  expect([reader.isWithin, reader.take()]).toEqual([true, undefined]);
});

test('a message that was taken is not kept', () => {
  const reader = new MessageReader(100);
  const bytes = grpcMessage(Buffer.from('once'));
  reader.next(bytes, 0, bytes.length);
  expect([reader.take()?.toString(), reader.take()]).toEqual(['once', undefined]);
});

test.each([
  ['is too large', { length: 1001 }, { code: 'exhausted', limit: 'grpc.maxMessageBytes' }],
  ['is compressed', { compressed: true }, { code: 'invalid' }],
])('a message that %s is refused, also if its head comes byte by byte', (_, how, error) => {
  const bytes = grpcMessage(Buffer.alloc(10), how);
  expect(() => new MessageReader(1000).next(bytes, 0, bytes.length)).toThrow(expect.objectContaining(error));
  const reader = new MessageReader(1000);
  for (let at = 0; at < 4; at++) reader.next(bytes, at, at + 1);
  expect(() => reader.next(bytes, 4, 5)).toThrow(expect.objectContaining(error));
});
