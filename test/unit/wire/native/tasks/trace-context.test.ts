import { describe, expect, test } from '@jest/globals';
import { ByteWriter } from '../../../../../src/wire/codec/bytes.ts';
import { TaskReader, writeTask } from '../../../../../src/wire/native/tasks/task.ts';
import { TextCache } from '../../../../../src/wire/codec/text-cache.ts';
import {
  mayBeSampled,
  mayHaveTraceContext,
  SpanNames,
  traceContextOf,
  TracedTaskReader,
  traceHeaders,
  writeContext,
} from '../../../../../src/wire/native/tasks/trace-context.ts';
import fc from '../../../../support/fast-check.ts';

const NO_KEY_FIELDS = { serialKey: '', ifBusy: 0, fairnessKey: '', fairnessWeight: 0, affinityKey: '' };

const hex = (digits: number): fc.Arbitrary<string> =>
  fc
    .array(fc.nat(15), { minLength: digits, maxLength: digits })
    .map((values) => values.map((value) => value.toString(16)).join(''))
    .filter((text) => !/^0+$/.test(text));
const someContext = fc.record({
  traceId: hex(32),
  spanId: hex(16),
  sampled: fc.boolean(),
  state: fc.constantFrom('', 'vendor=1,other=2'),
});

const NAME = '4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7';

describe('a trace context', () => {
  test('a context survives the round trip through its headers', () => {
    fc.assert(
      fc.property(someContext, (context) => {
        const { traceparent, tracestate } = traceHeaders(context);
        expect(traceContextOf(traceparent!, tracestate)).toEqual(context);
      }),
    );
  });

  test.each([
    ['no content', ''],
    ['arbitrary text', 'yes please'],
    ['the forbidden version ff', `ff-${NAME}-01`],
    ['capital letters', `00-${NAME.toUpperCase()}-01`],
    ['a trace of zeros', `00-${'0'.repeat(32)}-00f067aa0ba902b7-01`],
    ['a span of zeros', `00-4bf92f3577b34da6a3ce929d0e0e4736-${'0'.repeat(16)}-01`],
    ['extra fields in version 00', `00-${NAME}-01-more`],
  ])('a traceparent with %s is ignored', (_, text) => {
    expect(traceContextOf(text)).toBeUndefined();
  });

  test('the known fields of a later traceparent version are read', () => {
    expect(traceContextOf(`01-${NAME}-03-more`)).toMatchObject({ sampled: true });
  });

  test('a tracestate that is too long is dropped', () => {
    expect(traceContextOf(`00-${NAME}-01`, 'x'.repeat(513))).toMatchObject({ state: '' });
  });
});

describe('a task', () => {
  const fields = {
    id: 't1',
    to: 'clerk',
    type: 'file',
    requester: 'asker',
    priority: 3,
    deadlineMs: 5,
    notBeforeMs: 0,
    maxAttempts: 2,
    backoffMs: 0,
    maxRunMs: 0,
    contentType: 'text/plain',
    headers: { tenant: 'a', traceparent: 'of nobody' },
    contextId: '',
    payload: Buffer.from('it'),
    delayMs: 0,
    ttlMs: 0,
    keepResult: false,
  };
  const writer = new ByteWriter();
  writeTask(writer, fields);
  const task = writer.take();

  test('an appended context replaces that of the task, and leaves the other fields unchanged', () => {
    fc.assert(
      fc.property(someContext, (context) => {
        writer.bytes(Buffer.from('before'));
        writer.bytes(task);
        writeContext(writer, context);
        const bytes = writer.take();
        const traced = new TracedTaskReader(new TextCache()).read(bytes, 6, bytes.length);
        expect(traced).toEqual({ id: 't1', to: 'clerk', type: 'file', context });
        const { headers, payload, ...rest } = new TaskReader().read(bytes, 6, bytes.length);
        expect({ ...headers }).toEqual({ tenant: 'a', ...traceHeaders(context) });
        expect({ ...rest, headers: fields.headers, payload: Buffer.from(payload) }).toEqual({
          ...NO_KEY_FIELDS,
          cost: 0,
          budget: 0,
          ...fields,
        });
      }),
    );
  });

  test('the quick checks select only tasks that may have a sampled trace', () => {
    fc.assert(
      fc.property(someContext, fc.boolean(), (context, named) => {
        writeTask(writer, { ...fields, headers: { tenant: 'a', ...(named ? traceHeaders(context) : {}) } });
        const bytes = writer.take();
        expect(mayHaveTraceContext(bytes, 0, bytes.length)).toBe(named);
        expect(mayBeSampled(bytes, 0, bytes.length)).toBe(named && context.sampled);
      }),
    );
  });

  test('a task without trace headers has no context', () => {
    expect(new TracedTaskReader(new TextCache()).read(task, 0, task.length).context).toBeUndefined();
  });
});

test('the number of span names is bounded, for any number of task types', () => {
  const names = new SpanNames(3);
  const all = new Set(Array.from({ length: 1000 }, (_, index) => names.of('process', `type-${index}`)));
  expect([...all]).toEqual([
    'process task:type-0',
    'process task:type-1',
    'process task:type-2',
    'process task:other',
  ]);
  expect(names.of('process', 'type-1')).toBe('process task:type-1');
  expect(names.of('process', '')).toBe('process task');
});
