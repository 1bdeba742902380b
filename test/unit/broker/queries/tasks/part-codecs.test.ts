import { create, fromBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { listPartCodec, searchPartCodec } from '../../../../../src/broker/queries/tasks/part-codecs.ts';
import {
  ListTasksResponseSchema,
  TaskViewSchema,
} from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';

const POSITION = { acceptedAt: 2, shard: 3, order: 4 };
const ROWS = [{ ...POSITION, payloadBytes: 5, view: create(TaskViewSchema, { id: 'a' }) }];
/** The encoding of {@link ROWS}: the positions, and then the views. */
const HEAD = '00' + '01000000' + '0000000000000040' + '0300' + '0000000000001040' + '05000000';
const VIEWS = '0a030a0161';

test.each([[[]], [[POSITION]]])(
  'a part with the partly searched tasks %j keeps its layout',
  (partlySearched) => {
    const part = { rows: ROWS, until: undefined, partlySearched };
    const bytes = Buffer.from(searchPartCodec.write(part));
    expect(searchPartCodec.read(bytes)).toEqual(part);
    expect(bytes.toString('hex', 0, HEAD.length / 2)).toBe(HEAD);
    expect(fromBinary(ListTasksResponseSchema, bytes.subarray(HEAD.length / 2)).tasks).toEqual([
      ROWS[0]!.view,
    ]);
  },
);

test('a part of a list keeps its layout', () => {
  const rows = [{ ...ROWS[0]!, acceptedAt: 0, shard: 0, payloadBytes: 0 }];
  const part = { rows, until: { ...POSITION, acceptedAt: 0 } };
  const hex = '01' + '0300' + '0000000000001040' + '01000000' + '0000000000001040' + VIEWS;
  expect(Buffer.from(listPartCodec.write(part)).toString('hex')).toBe(hex);
  expect(listPartCodec.read(Buffer.from(hex, 'hex'))).toEqual(part);
});
