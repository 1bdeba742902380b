/** The pure parts of long journals. */
import { create, toBinary } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { checkExtensions } from '../../../../../src/broker/ingress/extension-check.ts';
import { streamOf } from '../../../../../src/broker/owner/offload/task-contents.ts';
import { streamLimitsOf } from '../../../../../src/broker/owner/streams/stream-limits.ts';
import { limitRefusal, recordRefusal } from '../../../../../src/broker/owner/streams/stream-size.ts';
import { sealedName } from '../../../../../src/broker/payloads/upload-format.ts';
import { qualified } from '../../../../../src/core/namespace.ts';
import { NO_JOURNAL } from '../../../../../src/core/shard/journal-summary.ts';
import { NO_TOTALS } from '../../../../../src/core/shard/sealed-parts.ts';
import { TaskStream } from '../../../../../src/core/shard/task-streams.ts';
import { ImportedTaskSchema } from '../../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { StepState, TaskRecordSchema } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { joinResults, splitEvents } from '../../../../../src/wire/native/streams/sealed-events.ts';
import {
  appendEvents,
  decodeEvents,
  findInput,
  inputIdsOf,
} from '../../../../../src/wire/native/streams/stream-events.ts';
import { decodeExtensions, encodeExtensions } from '../../../../../src/wire/records/task-snapshot.ts';
import { textContent } from '../../../../support/clients/event-text.ts';
import { SeededRandom } from '../../../../support/random.ts';

const MIB = 2 ** 20;

const listOf = (...events) =>
  Buffer.from(
    toBinary(TaskRecordSchema, create(TaskRecordSchema, { events: events.map((event) => ({ event })) })),
  );
const EVENTS = {
  output: (text) => ({ case: 'output', value: textContent(text) }),
  step: (id) => ({
    case: 'step',
    value: { id, name: id, state: StepState.SUCCEEDED, result: Buffer.from(id) },
  }),
  part: (step) => ({ case: 'stepPart', value: { step, result: Buffer.from(step) } }),
  question: (text) => ({ case: 'question', value: { content: textContent(text) } }),
  input: (id) => ({ case: 'input', value: { id } }),
  earlyInput: (id) => ({ case: 'earlyInput', value: { id, name: 'n' } }),
};
const blobOf = (kind, mailbox = 'agent') => ({
  id: sealedName(kind, mailbox, 'a'.repeat(32)),
  size: 9,
  sha256: 'AAAA',
});
const partOf = (fields) => ({
  firstNumber: 1,
  lastNumber: 2,
  bytes: 9,
  lastKind: 1,
  events: blobOf('events'),
  inputIds: [],
  ...fields,
});

test.each([1, 2, 3, 4, 5])(
  'a stream that is sealed at any time, and its snapshot, equal one that never is (seed %d)',
  (seed) => {
    const random = new SeededRandom(seed);
    const [whole, stream] = [new TaskStream(), new TaskStream()];
    const makers = Object.values(EVENTS);
    const sealed = [];
    const viewOf = (one) => ({
      position: [one.count, one.lastKind, one.waitNumber, one.contentBytes, one.inputCount],
      events: Buffer.concat([...(one === whole ? [] : sealed), one.slice()]).toString('hex'),
      inputs: Array.from({ length: one.count }, (_, index) => findInput(one, `e${index}`)),
    });
    let planned;
    for (let index = 0; index < 40; index++) {
      const event = listOf(makers[random.below(makers.length)](`e${index}`));
      for (const one of [whole, stream]) appendEvents(one, event);
      if (planned && random.chance(0.5)) {
        stream.seal([planned.part]);
        sealed.push(planned.events);
        planned = undefined;
      } else if (!planned && stream.sealableBytes > 0) {
        const { offloadableCount: lastNumber, lastKind, sealedTotals } = stream;
        const { events, results } = splitEvents(stream.slice(undefined, lastNumber), false);
        const joined = results ? joinResults(events, results) : events;
        const inputIds = inputIdsOf(stream).filter(({ number }) => number <= lastNumber);
        const part = partOf({
          firstNumber: sealedTotals.count + 1,
          lastNumber,
          lastKind,
          bytes: joined.length,
          inputIds,
        });
        expect(decodeEvents(events).filter(({ event }) => event.value.result?.length)).toEqual([]);
        planned = { part, events: joined };
      }
      const snapshot = encodeExtensions({
        events: stream.slice(),
        sealed: sealed.length > 0 ? stream.sealed : undefined,
      });
      expect(viewOf(stream)).toEqual(viewOf(whole));
      expect(viewOf(streamOf(decodeExtensions(snapshot)))).toEqual(viewOf(whole));
    }
    expect(sealed.length).toBeGreaterThan(5);
  },
);

test('a part that overlaps the sealed events, or ends among the offloaded ones, changes nothing', () => {
  const stream = streamOf({ sealed: [partOf()] });
  stream.reset({
    events: { ranges: [{ pack: 1, offset: 0, length: 30, crc: 0 }], count: 5, inputCount: 0, lastKind: 1 },
  });
  stream.seal([partOf({ firstNumber: 2, lastNumber: 5 })]);
  stream.seal([partOf({ firstNumber: 3, lastNumber: 4 })]);
  expect(stream).toMatchObject({ count: 5, sealedTotals: { count: 2 }, sealableBytes: 30 });
  stream.seal([partOf({ firstNumber: 3, lastNumber: 5 })]);
  expect(stream).toMatchObject({ count: 5, sealedTotals: { count: 5 }, offloaded: undefined });
});

describe('sizes', () => {
  const limits = streamLimitsOf({ taskBytes: 4 * MIB, journalBytes: 64 * MIB });
  const sizeOf = ({ events = 0, steps = 0, sealed = 0, ledger = 0, inputs = 0 }) => ({
    eventBytes: events * MIB,
    stateBytes: 0,
    ledgerBytes: ledger * MIB,
    journal: { ...NO_JOURNAL, hasSteps: steps > 0, stepBytes: steps * MIB },
    sealed: { ...NO_TOTALS, bytes: sealed * MIB, inputBytes: inputs * MIB },
  });

  test.each([
    [{ events: 3 }, false, undefined],
    [{ events: 2, ledger: 1.1 }, false, 'limits.streamBytes'],
    [{ events: 64, ledger: 1.1 }, true, undefined],
    [{ events: 64.1, steps: 60 }, true, 'limits.journalBytes'],
  ])('%j MiB, with sealing %j, exceed %s', (size, canSeal, limit) => {
    expect(limitRefusal(sizeOf(size), limits, canSeal)?.limit).toBe(limit);
  });

  test.each([
    [{ events: 60, sealed: 59, ledger: 1.75 }, 'other', undefined],
    [{ events: 60, sealed: 58, ledger: 1.75 }, 'other', 'send smaller writes'],
    [{ events: 60, sealed: 57.5 }, 'other', undefined],
    [{ events: 60, sealed: 57.5 }, 'duringWait', 'answer or wake it'],
    [{ events: 60, sealed: 59.75, inputs: 2.9 }, 'other', undefined],
    [{ events: 60, sealed: 59.75, inputs: 2.9 }, 'continuation', 'all its inputs'],
    [{ events: 60, sealed: 59.75, inputs: 2.9, steps: 1 }, 'continuation', undefined],
  ])('%j MiB after a change of the kind %s give the advice: %s', (size, growth, advice) => {
    expect(recordRefusal(sizeOf(size), growth, limits, true)?.message).toEqual(
      advice && expect.stringContaining(advice),
    );
  });
});

describe('an imported task', () => {
  const journal = { ...NO_JOURNAL, hasSteps: true };
  const step = listOf(EVENTS.step('a'));
  const check = (extensions) => () =>
    checkExtensions(
      create(ImportedTaskSchema, { mailbox: 'agent', extensions: encodeExtensions(extensions) }),
    );

  test.each([
    ['a gap', { sealed: [partOf(), partOf({ firstNumber: 4, lastNumber: 5 })] }],
    ['no parts', { sealed: [] }],
    ['not theirs', { sealed: [partOf({ events: blobOf('events', qualified('acme', 'agent')) })] }],
    ['not theirs', { sealed: [partOf({ results: blobOf('inputs') })] }],
    ['no open question', { sealed: [partOf({ lastKind: 3 })], isSuspended: true }],
    ['summary does not match', { events: step }],
    ['summary does not match', { events: step, journal: { ...journal, repeatedBytes: 1e6 } }],
    [
      'summary does not match',
      { events: step, journal: { ...journal, earlyInputs: [{ name: 'n', id: 'i', number: 2 }] } },
    ],
    ['step.state', { events: listOf({ case: 'step', value: { id: 'a' } }), journal }],
    ['JSON object', { events: listOf({ case: 'question', value: { step: 'a', schema: '{' } }), journal }],
  ])('is refused with "%s"', (problem, extensions) => {
    expect(check(extensions)).toThrow(
      expect.objectContaining({ code: 'invalid', message: expect.stringContaining(problem) }),
    );
  });

  test.each([{ sealed: [partOf()] }, { events: step, journal }, { events: listOf(EVENTS.earlyInput('a')) }])(
    'with a journal is accepted (%#)',
    (extensions) => {
      expect(check(extensions)).not.toThrow();
    },
  );
});
