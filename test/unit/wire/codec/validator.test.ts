import { create, toBinary } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { TaskMessageSchema } from '../../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { MessageValidator } from '../../../../src/wire/codec/validator.ts';
import fc from '../../../support/fast-check.ts';
import { count, MALFORMED, INVALID_UTF8, part } from '../../../support/proto.ts';
import { task } from '../arbitrary.ts';

const tasks = new MessageValidator(TaskSchema);
const messages = new MessageValidator(TaskMessageSchema);

function check(form: MessageValidator, bytes: Uint8Array): void {
  form.check(bytes, 0, bytes.length);
}

describe('MessageValidator', () => {
  test('messages from protobuf-es are accepted', () => {
    fc.assert(fc.property(task, (one) => check(tasks, toBinary(TaskSchema, one))));
    fc.assert(
      fc.property(fc.dictionary(fc.string(), fc.jsonValue()), (parameters) => {
        const plain = JSON.parse(JSON.stringify(parameters)) as Record<string, never>;
        check(messages, toBinary(TaskMessageSchema, create(TaskMessageSchema, { parameters: plain })));
      }),
    );
  });

  test('unknown fields of any wire type are accepted', () => {
    check(
      tasks,
      Buffer.concat([part(99, INVALID_UTF8), count(98, 5), Buffer.of(0xb9, 0x06, 1, 2, 3, 4, 5, 6, 7, 8)]),
    );
  });

  test.each([
    ['a string that is not UTF-8', part(1, INVALID_UTF8), 'id'],
    [
      'a long string that is not UTF-8',
      part(1, Buffer.concat([Buffer.alloc(100, 0x61), INVALID_UTF8])),
      'id',
    ],
    ['a number in place of a string', count(1, 5), 'id'],
    ['a string in place of a number', part(5, 'x'), 'priority'],
    ['a header name that is not UTF-8', part(12, part(1, INVALID_UTF8)), 'headers key'],
    ['a header value that is not a string', part(12, count(2, 1)), 'headers'],
  ])('a message with %s is refused, naming the field', (_, bytes, field) => {
    expect(() => check(tasks, bytes)).toThrow(expect.objectContaining({ code: 'invalid', field }));
  });

  test.each(MALFORMED)('a message with %s is refused', (_, bytes) => {
    expect(() => check(tasks, bytes)).toThrow(expect.objectContaining({ code: 'invalid' }));
  });

  test('a message is refused if it is nested deeper than all languages can decode', () => {
    const nested = (levels: number): Buffer => {
      let value: Buffer = part(3, 'x');
      for (let level = 0; level < levels; level++) value = part(6, part(1, value));
      return part(3, part(1, part(2, value)));
    };
    // Each level has two messages, a list and its value, and three more enclose all lists.
    check(messages, nested(48));
    expect(() => check(messages, nested(49))).toThrow(/more than 100 levels/);
  });

  test('random bytes are accepted, or refused as invalid', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        try {
          check(messages, bytes);
        } catch (error) {
          expect(error).toMatchObject({ code: 'invalid' });
        }
      }),
    );
  });
});
