import { describe, expect, test } from '@jest/globals';
import { create, fromBinary } from '@bufbuild/protobuf';
import { PublishWriter, SettleWriter } from '../../../../../src/wire/native/frames/client-batch.ts';
import {
  ClientFrameSchema,
  CompletedSchema,
  FailedSchema,
  ReleasedSchema,
  SettlementSchema,
} from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { ClientFrame, Settlement } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { leaseNo } from '../../../../support/brokers/fake-broker.ts';
import { bytes, headers, lease, longText, task, text } from '../../arbitrary.ts';
import fc from '../../../../support/fast-check.ts';

const batch = fc.maxSafeNat();
const read = (frame: Uint8Array): ClientFrame => fromBinary(ClientFrameSchema, frame);

describe('a batch of tasks', () => {
  test('a batch is encoded as one field of a frame, and the writer can be reused', () => {
    const writer = new PublishWriter();
    fc.assert(
      fc.property(
        batch,
        fc.integer({ min: 0, max: 4 }),
        fc.array(task, { maxLength: 5 }),
        (number, durability, tasks) => {
          writer.open(number, durability);
          for (const one of tasks) {
            const { deadlineMs, notBeforeMs, delayMs, ttlMs } = one;
            writer.add({
              ...one,
              deadlineMs: Number(deadlineMs),
              notBeforeMs: Number(notBeforeMs),
              delayMs: Number(delayMs),
              ttlMs: Number(ttlMs),
              budget: Number(one.budget),
            });
          }
          expect(writer.count).toBe(tasks.length);
          const { publish } = read(writer.take());
          expect(publish).toMatchObject([{ batch: BigInt(number), durability }]);
          expect(publish[0]!.tasks).toEqual(tasks);
        },
      ),
    );
  });
});

test('an item that fails to encode is omitted, and the rest of its batch is intact', () => {
  const good = { lease: leaseNo(7) };
  const settlements = new SettleWriter();
  settlements.open(1);
  const wrong = { payload: Buffer.from('x'), contentType: '', headers: { tenant: undefined as never } };
  settlements.completed(good.lease, 0, undefined);
  expect(() => settlements.completed(good.lease, 0, wrong)).toThrow(TypeError);
  expect(() => settlements.failed(good.lease, 0, 'x', true, Infinity)).toThrow(RangeError);
  settlements.released(good.lease, 0, 0);
  expect(settlements.count).toBe(2);
  expect(read(settlements.take()).settle[0]!.settlements).toMatchObject([good, good]);

  const tasks = new PublishWriter();
  tasks.open(1);
  const fields = fc
    .sample(task, 1)
    .map((one) => ({ ...one, deadlineMs: 0, notBeforeMs: 0, delayMs: 0, ttlMs: 0, budget: 0 }))[0]!;
  tasks.add(fields);
  expect(() => tasks.add({ ...fields, headers: wrong.headers })).toThrow(TypeError);
  expect(read(tasks.take()).publish[0]!.tasks).toHaveLength(1);
});

describe('a batch of settlements', () => {
  const answer = fc.record({
    payload: bytes,
    contentType: longText,
    headers: fc.option(headers, { nil: undefined }),
  });
  const wait = fc.integer({ min: 0, max: 0xffff_ffff });
  const anySettlement = fc.oneof(
    fc.record({ kind: fc.constant('empty' as const), lease }),
    fc.record({ kind: fc.constant('completed' as const), lease, answer }),
    fc.record({
      kind: fc.constant('failed' as const),
      lease,
      error: text,
      retryable: fc.boolean(),
      retryAfterMs: wait,
    }),
    fc.record({ kind: fc.constant('released' as const), lease, afterMs: wait }),
  );
  type SettlementInput = typeof anySettlement extends fc.Arbitrary<infer S> ? S : never;

  function writeSettlement(writer: SettleWriter, one: SettlementInput): void {
    const frame = Buffer.concat([Buffer.from([1, 2, 3]), one.lease]);
    if (one.kind === 'empty') writer.completed(frame, 3, undefined);
    else if (one.kind === 'completed') writer.completed(frame, 3, one.answer);
    else if (one.kind === 'failed') writer.failed(frame, 3, one.error, one.retryable, one.retryAfterMs);
    else writer.released(frame, 3, one.afterMs);
  }

  function expected(one: SettlementInput): Settlement['verdict'] {
    if (one.kind === 'empty') return { case: undefined };
    if (one.kind === 'completed') {
      const { payload, contentType } = one.answer;
      return {
        case: 'completed',
        value: create(CompletedSchema, { payload, contentType, headers: one.answer.headers ?? {} }),
      };
    }
    if (one.kind === 'released')
      return { case: 'released', value: create(ReleasedSchema, { afterMs: one.afterMs }) };
    const { error, retryable, retryAfterMs } = one;
    return { case: 'failed', value: create(FailedSchema, { error, retryable, retryAfterMs }) };
  }

  test('settlements decode to the leases and verdicts that were written', () => {
    const writer = new SettleWriter();
    fc.assert(
      fc.property(batch, fc.array(anySettlement, { maxLength: 6 }), (number, items) => {
        writer.open(number);
        for (const one of items) writeSettlement(writer, one);
        expect(writer.count).toBe(items.length);
        const { settle } = read(writer.take());
        expect(settle).toMatchObject([{ batch: BigInt(number) }]);
        expect(settle[0]!.settlements).toEqual(
          items.map((one) =>
            create(SettlementSchema, { lease: Buffer.from(one.lease), verdict: expected(one) }),
          ),
        );
      }),
    );
  });
});
