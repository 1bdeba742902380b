import { describe, expect, test } from '@jest/globals';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { Flag, Kind } from '../../../../../src/core/shard/task-table.ts';
import { ByteWriter } from '../../../../../src/wire/codec/bytes.ts';
import { SettlementScan } from '../../../../../src/wire/native/frames/client-frame.ts';
import { ResultFieldsScan } from '../../../../../src/wire/native/tasks/result-fields.ts';
import { runOf } from '../../../../../src/wire/native/tasks/schedule.ts';
import {
  priorityOf,
  rehashed,
  readTaskFields,
  taskHash,
  TaskScan,
  withId,
} from '../../../../../src/wire/native/tasks/task-scan.ts';
import { SettlementSchema } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { encodeResult, writeResult } from '../../../../../src/wire/native/tasks/result.ts';
import { idKey } from '../../../../../src/std/hash/id-hash.ts';
import { RepeatSchema, ResultSchema, TaskSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { TextCache } from '../../../../../src/wire/codec/text-cache.ts';
import { bytes, headers, task, text, time } from '../../arbitrary.ts';
import fc from '../../../../support/fast-check.ts';

const KEY = idKey('secret');
type Init = MessageInitShape<typeof TaskSchema>;

const encode = (fields: Init): Uint8Array => toBinary(TaskSchema, create(TaskSchema, fields));
const name = fc.stringMatching(/^[a-z][a-z0-9_@.-]{0,20}$/);
const mailbox = fc.oneof(
  name,
  name.map((type) => `type:${type}`),
);
/** Tasks that a broker accepts. */
const good: fc.Arbitrary<Init> = fc
  .tuple(
    task,
    mailbox,
    fc.option(name, { nil: '' }),
    fc.option(name, { nil: '' }),
    text,
    fc.string({ maxLength: 300 }),
  )
  .map(([fields, to, type, requester, id, contextId]) => ({ ...fields, to, type, requester, id, contextId }));

test('a run is a copy of its schedule with its own id, and without repeat', () => {
  fc.assert(
    fc.property(good, text, text, (fields, cron, id) => {
      const repeat = create(RepeatSchema, { cron, timeZone: 'UTC' });
      const schedule = encode({ ...fields, repeat });
      expect(readTaskFields(schedule).repeat).toEqual({ cron, timeZone: 'UTC' });
      expect(fromBinary(TaskSchema, runOf(schedule, id))).toEqual(create(TaskSchema, { ...fields, id }));
    }),
  );
});

test('a run drops the trace context of its schedule, and keeps all other headers', () => {
  const schedule = encode({
    headers: { traceparent: '00-1', tracestate: 'a=1', 'trace-level': 'high', '': 'x' },
  });
  const { headers } = fromBinary(TaskSchema, runOf(schedule, 'daily@1'));
  expect(headers).toEqual({ 'trace-level': 'high', '': 'x' });
});

describe('TaskScan', () => {
  test('a context id is refused if it would make results too large for a record', () => {
    const scan = new TaskScan(KEY, new TextCache(64));
    const read = (contextId: string) => {
      const encoded = encode({ to: 'a', contextId });
      return () => scan.read(encoded, 0, encoded.length);
    };
    expect(read('x'.repeat(1024))).not.toThrow();
    expect(read('x'.repeat(1025))).toThrow(
      expect.objectContaining({ code: 'invalid', field: 'task.context_id' }),
    );
  });

  test('the scan finds the same values as protobuf-es', () => {
    const scan = new TaskScan(KEY, new TextCache(64));
    const expectedHash = new Uint32Array(4);
    fc.assert(
      fc.property(good, bytes, (fields, before) => {
        const message = create(TaskSchema, fields);
        const frame = Buffer.concat([before, encode(fields), before]);
        scan.read(frame, before.length, frame.length - before.length);
        expect(scan.mailbox).toBe(message.to);
        expect(scan.type).toBe(message.type);
        expect(scan.requester).toBe(message.requester);
        expect(frame.toString('utf8', scan.idStart, scan.idEnd)).toBe(message.id);
        const { head } = scan;
        expect(head).toMatchObject({
          kind: Kind.task,
          deadline: Number(message.deadlineMs),
          notBefore: Number(message.notBeforeMs),
          maxAttempts: message.maxAttempts,
        });
        expect(scan.delay).toBe(Number(message.delayMs));
        expect(priorityOf(head.priority)).toBe(message.priority || 2);
        expect((head.flags & Flag.wantsResult) !== 0).toBe(message.requester !== '');
        expect((head.flags & Flag.runLimit) !== 0).toBe(message.maxRunMs > 0);
        taskHash(KEY, message.to, message.id, expectedHash);
        expect(head.hash).toEqual(expectedHash);
      }),
      { numRuns: 300 },
    );
  });

  test('the scan keeps no state from the previous task', () => {
    const scan = new TaskScan(KEY, new TextCache(64));
    fc.assert(
      fc.property(good, good, (first, second) => {
        const encoded = encode(second);
        scan.read(encode(first), 0, encode(first).length);
        scan.read(encoded, 0, encoded.length);
        const fresh = new TaskScan(KEY, new TextCache(64));
        fresh.read(encoded, 0, encoded.length);
        const { mailbox: to, type, requester, head } = fresh;
        expect({
          mailbox: scan.mailbox,
          type: scan.type,
          requester: scan.requester,
          head: scan.head,
        }).toEqual({
          mailbox: to,
          type,
          requester,
          head,
        });
      }),
    );
  });

  test.each<[string, Init, string]>([
    ['no mailbox', {}, 'task.to'],
    ['a reserved mailbox', { to: 'reply:planner' }, 'task.to'],
    ['a dead-letter mailbox', { to: 'dead:planner' }, 'task.to'],
    ['control characters', { to: 'a\nb' }, 'task.to'],
    ['a long mailbox', { to: 'x'.repeat(257) }, 'task.to'],
    ['a long id', { to: 'x', id: 'ü'.repeat(129) }, 'task.id'],
    ['a long type', { to: 'x', type: 'x'.repeat(257) }, 'task.type'],
    ['a requester that is not an agent', { to: 'x', requester: 'type:x' }, 'task.requester'],
    ['an unknown priority', { to: 'x', priority: 6 as 0 }, 'task.priority'],
    ['too many attempts', { to: 'x', maxAttempts: 256 }, 'task.max_attempts'],
    ['a negative deadline', { to: 'x', deadlineMs: -1n }, 'task.deadline_ms'],
    ['a time out of range', { to: 'x', notBeforeMs: 2n ** 60n }, 'task.not_before_ms'],
  ])('a task with %s is refused, naming the field', (_what, fields, field) => {
    const encoded = encode(fields);
    expect(() => new TaskScan(KEY, new TextCache(64)).read(encoded, 0, encoded.length)).toThrow(
      expect.objectContaining({ code: 'invalid', field }),
    );
  });

  test.each([
    ['task.delay_ms', { delayMs: -1n }],
    ['task.ttl_ms', { ttlMs: -1n }],
  ])('a negative %s is refused with the expected format', (field, fields) => {
    const encoded = encode({ to: 'x', ...fields });
    expect(() => new TaskScan(KEY, new TextCache(64)).read(encoded, 0, encoded.length)).toThrow(
      `${field} must be milliseconds, and not negative`,
    );
  });

  test.each([
    ['task.id', 0x0a],
    ['task.to', 0x12],
    ['task.type', 0x1a],
    ['task.requester', 0x22],
  ])('a %s that is not UTF-8 is refused', (field, key) => {
    const encoded = Buffer.concat([encode({ to: 'x' }), Buffer.from([key, 2, 0xc3, 0x28])]);
    expect(() => new TaskScan(KEY, new TextCache(64)).read(encoded, 0, encoded.length)).toThrow(
      expect.objectContaining({ code: 'invalid', field }),
    );
  });

  test('a corrupted task is refused as invalid, or read as another task', () => {
    const scan = new TaskScan(KEY, new TextCache(64));
    const damaged = fc.tuple(good, fc.nat(), fc.nat({ max: 255 })).map(([fields, at, value]) => {
      const encoded = Buffer.from(encode(fields));
      encoded[at % encoded.length] = value;
      return encoded;
    });
    fc.assert(
      fc.property(fc.oneof(damaged, bytes), (noise) => {
        try {
          scan.read(noise, 0, noise.length);
        } catch (error) {
          expect(error).toMatchObject({ code: 'invalid' });
        }
      }),
      { numRuns: 1000 },
    );
  });
});

describe('task ids', () => {
  test('the same id has a different hash in another mailbox', () => {
    const [a, b] = [new Uint32Array(4), new Uint32Array(4)];
    fc.assert(
      fc.property(mailbox, mailbox, text, (from, to, id) => {
        taskHash(KEY, from, id, a);
        taskHash(KEY, to, id, b);
        expect(rehashed(a[0]!, from, to)).toBe(b[0]);
        expect(a.subarray(1)).toEqual(b.subarray(1));
        expect(a[0] === b[0]).toBe(from === to);
      }),
    );
  });

  test('withId adds an id to a task that has none', () => {
    fc.assert(
      fc.property(good, name, bytes, (fields, id, before) => {
        const frame = Buffer.concat([before, encode({ ...fields, id: '' }), before]);
        const named = withId(frame, before.length, frame.length - before.length, id);
        expect(fromBinary(TaskSchema, named)).toEqual(fromBinary(TaskSchema, encode({ ...fields, id })));
      }),
    );
  });
});

describe('the rarely used fields of a task', () => {
  test('the fields match what protobuf-es decodes', () => {
    fc.assert(
      fc.property(good, (fields) => {
        const { id, to, type, requester, backoffMs, maxRunMs, contextId } = create(TaskSchema, fields);
        expect(readTaskFields(encode(fields))).toMatchObject({
          id,
          to,
          type,
          requester,
          backoffMs,
          maxRunMs,
          contextId,
        });
      }),
    );
  });
});

describe('a result', () => {
  test('protobuf-es decodes an encoded result', () => {
    const resultFields = fc.record({
      taskId: text,
      to: text,
      type: text,
      requester: text,
      outcome: fc.integer({ min: 0, max: 5 }),
      executor: text,
      error: text,
      attempts: fc.integer({ min: 0, max: 65535 }),
      finishedAtMs: time,
      contextId: text,
    });
    fc.assert(
      fc.property(resultFields, (input) => {
        const { finishedAtMs, ...rest } = input;
        const read = fromBinary(ResultSchema, encodeResult(input, undefined));
        expect(read).toEqual(
          create(ResultSchema, { ...rest, outcome: rest.outcome as 0, finishedAtMs: BigInt(finishedAtMs) }),
        );
      }),
    );
  });

  test('a result has the same fields whether they are decoded or copied from its task', () => {
    const frame = fc.record({ before: bytes, after: bytes });
    fc.assert(
      fc.property(task, text, frame, (fields, executor, { before, after }) => {
        const encoded = encode(fields);
        const { id, type, requester, contextId } = readTaskFields(encoded);
        const around = Buffer.concat([before, encoded, after]);
        const echo = new ResultFieldsScan();
        echo.read(around, before.length, before.length + encoded.length);
        const ending = { to: 'x', outcome: 1, executor, error: '', attempts: 1, finishedAtMs: 1 };
        const writer = new ByteWriter();
        writeResult(writer, around, echo, ending, undefined);
        const resultFields = { ...ending, taskId: id, type, requester, contextId };
        const read = fromBinary(ResultSchema, writer.take());
        expect(read).toEqual(fromBinary(ResultSchema, encodeResult(resultFields, undefined)));
      }),
    );
  });

  test('a result carries the output of its worker byte for byte', () => {
    const resultFields = {
      taskId: 't',
      to: 'x',
      type: '',
      requester: '',
      outcome: 1,
      executor: '',
      error: '',
      attempts: 1,
      finishedAtMs: 1,
      contextId: '',
    };
    const scan = new SettlementScan();
    fc.assert(
      fc.property(bytes, text, headers, (payload, contentType, sent) => {
        const value = { payload, contentType, headers: sent };
        const input = create(SettlementSchema, { verdict: { case: 'completed', value } });
        const frame = toBinary(SettlementSchema, input);
        scan.read(frame, 0, frame.length);
        const read = fromBinary(ResultSchema, encodeResult(resultFields, { bytes: frame, ...scan }));
        expect(read).toMatchObject({ taskId: 't', contentType, headers: sent });
        expect(Buffer.from(read.payload)).toEqual(Buffer.from(payload));
      }),
    );
  });
});
