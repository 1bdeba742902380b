import { expect, test } from '@jest/globals';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import {
  decodeRecord,
  readTaskRecord,
  withoutPayloads,
  writeTaskRecord,
} from '../../../../src/wire/native/streams/task-record.ts';
import {
  checkFailures,
  decodeFailures,
  encodeFailure,
  joinFailures,
  MAX_FAILURES,
} from '../../../../src/wire/records/failure-list.ts';
import { decodeExtensions, encodeExtensions } from '../../../../src/wire/records/task-snapshot.ts';
import fc from '../../../support/fast-check.ts';

const FAILURE = { attempt: 1, at: 2, executor: 'w', error: 'e', stack: 's' };
const text = fc.string({ unit: 'binary', maxLength: 60 });
const failure = fc.record({
  attempt: fc.integer({ min: 1, max: 256 }),
  at: fc.integer({ min: 0, max: 2 ** 43 }),
  executor: text,
  error: text,
  stack: text,
});

test('failures match their golden bytes in the extensions of a task', () => {
  const bytes = encodeExtensions({ failures: encodeFailure(FAILURE) });
  expect(bytes.toString('hex')).toBe('08 0f000000 520d 0801 120177 1802 220165 2a0173'.replaceAll(' ', ''));
  expect(decodeFailures(decodeExtensions(bytes).failures!)).toMatchObject([{ attempt: 1, error: 'e' }]);
});

test('a list keeps the first and the latest failures, whether they are joined one by one or at once', () => {
  fc.assert(
    fc.property(fc.array(failure, { minLength: 1, maxLength: 20, size: 'max' }), (failures) => {
      const lists = failures.map(encodeFailure);
      const joined = joinFailures(...lists);
      expect(lists.reduce((list, added) => joinFailures(list, added))).toEqual(joined);
      const kept = [failures[0], ...failures.slice(1).slice(1 - MAX_FAILURES)];
      expect(decodeFailures(joined)).toMatchObject(
        kept.map(({ at, ...rest }) => ({ ...rest, atMs: BigInt(at) })),
      );
    }),
    { numRuns: 40 },
  );
});

test.each(['x', '€', '😀'])('long texts of %s are truncated between characters', (character) => {
  const long = character.repeat(5000);
  const list = encodeFailure({ attempt: 256, at: 2 ** 43, executor: long, error: long, stack: long });
  const [{ error, stack }] = decodeFailures(list);
  for (const [truncated, max] of [[error, 1024] as const, [stack, 2048] as const]) {
    expect(truncated).toBe(`${character.repeat(Math.floor((max - 3) / Buffer.byteLength(character)))}…`);
  }
  expect(() => checkFailures(list)).not.toThrow();
});

test.each([
  ['is truncated', encodeFailure(FAILURE).subarray(0, -1), 'ends in the middle of a field'],
  ['has another field of the record', Buffer.of(0x12, 0), 'has the field 2'],
  ['has a number in place of a failure', Buffer.of(0x50, 1), 'failures'],
  ['has a malformed failure', Buffer.of(0x52, 2, 0x22, 9), 'premature EOF'],
  [
    'has a huge failure',
    Buffer.concat([Buffer.of(0x52, 0x83, 0x20, 0x22, 0x80, 0x20), Buffer.alloc(4096)]),
    'a failure has more than',
  ],
])('an imported list is refused if it %s', (_, list, reason) => {
  expect(() => checkFailures(list)).toThrow(reason);
});

test('a task record keeps its failures when its payloads are omitted', () => {
  const empty = new Uint8Array(0);
  const failures = joinFailures(encodeFailure(FAILURE), encodeFailure({ ...FAILURE, attempt: 2 }));
  const numbers = { eventCount: 0, acceptedAt: 1, startedAt: 2, payloadBytes: 0, resultBytes: 0 };
  const writer = new ByteWriter();
  writeTaskRecord(writer, { ...numbers, events: empty, task: empty, result: empty, failures }, 0, 0);
  const record = decodeRecord(readTaskRecord(withoutPayloads(readTaskRecord(writer.written()))));
  expect(record.failures.map(({ attempt }) => attempt)).toEqual([1, 2]);
});
