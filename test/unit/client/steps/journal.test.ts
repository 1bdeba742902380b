import { create } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { foldJournal } from '../../../../src/client/steps/journal.ts';
import type { StreamEvent } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import {
  StepState,
  StreamEventSchema,
  WaitEnd,
  WaitEndSchema,
} from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';

const event = (kind: string, value = {}) =>
  create(StreamEventSchema, { event: { case: kind, value } as never });
const chunk = (step: string, value: string) => event('output', { step, value: { case: 'text', value } });
const done = (id: string, fields = {}) => event('step', { id, state: StepState.SUCCEEDED, ...fields });
const failed = (id: string, fields = {}) => done(id, { state: StepState.FAILED, error: {}, ...fields });
const discarded = (id: string) => done(id, { state: StepState.DISCARDED });
const handed = (id: string, cancelledAfterMs?: number) => event('handOver', { id, cancelledAfterMs });
const suspended = (position: number) => event('suspended', { scopes: [{ position }] });
const [question, attempt] = [event('question', { step: 'q' }), event('attempt')];
const [x, y] = [chunk('a', 'x'), chunk('a/b', 'y')];

test.each<[string, StreamEvent[], boolean, string]>([
  ['a sleep', [x, y, done('a')], true, ''],
  ['a crash', [x, y, chunk('other', 'z'), done('a')], false, 'xy'],
  ['a question inside the step', [x, question, y, done('a')], false, 'y'],
  ['a failed try', [x, failed('a', { retryAfterMs: 0 }), attempt, y, done('a')], false, 'y'],
  ['a final error', [x, failed('a', { error: { final: true } })], false, ''],
  ['an error without retry', [x, failed('a')], false, 'x'],
  ['an earlier repetition', [x, y, done('a'), attempt, x, y, question], false, ''],
])('the chunks that readers lack after %s', (_what, events, continuesAttempt, text) => {
  const { missingChunks } = foldJournal(events, continuesAttempt).steps.get('a')!;
  expect(missingChunks.map(({ value }) => value.value).join('')).toBe(text);
});

test.each<[string, StreamEvent[], boolean, number | undefined]>([
  ['the last suspension', [suspended(1), question, suspended(2)], true, 2],
  ['the last question, in a new attempt', [suspended(1), question, suspended(2)], false, 1],
  ['nothing, in a new attempt without a question', [suspended(1)], false, undefined],
  ['nothing, after suspend()', [suspended(1), question, event('question')], true, undefined],
])('the handler is muted up to %s', (_what, events, continuesAttempt, position) => {
  expect(foldJournal(events, continuesAttempt).muting.get('')?.position).toBe(position);
});

test.each<[string, StreamEvent[], string]>([
  [
    'with an entry',
    [
      handed('b', 1),
      failed('a', { concurrent: true }),
      handed('c'),
      handed('a'),
      handed('d', 1),
      handed('e'),
    ],
    'b c e? z',
  ],
  ['that was alone', [handed('b'), failed('a'), handed('c'), handed('z'), handed('d')], 'b c? d? z'],
  ['that the handler has not got', [failed('a', { concurrent: true }), handed('b', 1)], 'b z'],
])('the entries after discarding an error %s', (_what, events, expected) => {
  const { entries } = foldJournal([...events, discarded('a'), handed('z')], false).handOversOf('');
  expect(entries.map(({ id, isOptional }) => id + (isOptional ? '?' : '')).join(' ')).toBe(expected);
});

test('a discard resets the tries of a step, but not the count from which its delays get their ids', () => {
  const retried = failed('a', { retryAfterMs: 5 });
  const journal = foldJournal([retried, failed('a'), discarded('a'), retried], false);
  expect([journal.triesOf('a'), journal.steps.size]).toMatchObject([{ count: 1, failures: 3 }, 0]);
});

test.each([
  [1_000n, 500],
  [1_200n, 300],
  [9_000n, 0],
])('the delay after a failed try passes with the times of later steps (%d)', (atMs, remainingMs) => {
  const events = [failed('a', { atMs: 1_000n, retryAfterMs: 500 }), done('b', { atMs })];
  const journal = foldJournal(events, false);
  expect(journal.remainingDelayMs(journal.triesOf('a').last!)).toBe(remainingMs);
});

test('an outage lasts from its first try to the end of its last delay', () => {
  const postponed = (atMs: bigint) => failed('a', { atMs, retryAfterMs: 500, error: { outageMs: 0 } });
  const journal = foldJournal([postponed(1_000n), postponed(4_000n)], false);
  expect(journal.triesOf('a').outageLastedMs).toBe(3_500);
});

test('a withdrawn wait loses its outcome, and gives its input back', () => {
  const events = [
    event('earlyInput', { name: 'm' }),
    event('waitOpened', { id: 'w', inputName: 'm' }),
    event('waitEnded', { id: 'w', end: WaitEnd.INPUT, inputNumbers: [1] }),
    event('waitEnded', { id: 'w', end: WaitEnd.WITHDRAWN }),
  ];
  const states = [3, 4].map((count) => foldJournal(events.slice(0, count), true).waits);
  expect(states.map((waits) => [waits.get('w')?.number, waits.hasEarlyInput('m')])).toEqual([
    [3, false],
    [undefined, true],
  ]);
});

test.each([
  ['missing chunks', done('a', { chunkCount: 2 })],
  ['an unknown state', done('a', { state: 9 })],
])('a step with %s is corrupt', (_what, step) => {
  expect(() => foldJournal([x, step], true)).toThrow(expect.objectContaining({ code: 'corrupt' }));
});

describe('in a journal that began in replay version 1,', () => {
  const [input, timeout] = [event('input'), event('input', { timedOut: true })];
  const sleep = event('wait', { step: 'q', atMs: 5n, untilMs: 9n });
  const [opened, shown] = [
    event('waitOpened', { id: 'q' }),
    event('question', { step: 'q', openedNumber: 1 }),
  ];

  test.each<[string, StreamEvent[], string | undefined]>([
    ['an answer', [question, input], 'INPUT 2'],
    ['a timeout', [question, timeout], 'ELAPSED '],
    ['no answer', [question, attempt], undefined],
    ['a repeated question without an answer', [question, input, question, attempt], undefined],
    ['a second answer', [question, input, question, input], 'INPUT 4'],
    ['a discarded answer', [question, input, discarded('q')], undefined],
    ['the answer to suspend()', [question, attempt, event('question'), input], undefined],
    ['an early input', [event('earlyInput'), event('wait', { step: 'q', inputNumber: 1 })], 'INPUT 1'],
    ['a sleep', [sleep], 'ELAPSED '],
    ['a sleep that is still open', [opened, suspended(0), sleep], undefined],
    ['a shown question before its end', [opened, shown, input], undefined],
  ])('the outcome of %s', (_what, events, expected) => {
    const ended = foldJournal(events, true, true).waits.get('q')?.ended;
    expect(ended && `${WaitEndSchema.value[ended.end].localName} ${ended.inputNumbers.join()}`).toBe(
      expected,
    );
  });

  test('a woken sleep keeps its duration', () => {
    const woken = event('wait', { step: 'q', atMs: 6n, untilMs: 6n, woken: true });
    expect(foldJournal([sleep, woken], true, true).waits.get('q')!.opened.durationMs).toBe(4n);
  });

  test.each<[string, StreamEvent[], boolean, number | undefined]>([
    ['a question', [done('a'), question, input, attempt], false, 1],
    ['a sleep', [question, input, done('a'), sleep], true, 3],
    ['the question before a sleep, in a new attempt', [done('a'), question, input, sleep], false, 1],
    ['nothing, in a new attempt after a sleep', [sleep], false, undefined],
    ['a later suspension of version 3', [question, input, opened, suspended(1), sleep], true, 4],
  ])('the handler is muted up to %s', (_what, events, continuesAttempt, number) => {
    expect(foldJournal(events, continuesAttempt, true).muting.get('')?.number).toBe(number);
  });

  test('only the outcomes without a recorded order come in the order of the calls', () => {
    const events = [done('a'), sleep, done('b', { concurrent: true }), event('waitOpened', { id: 'c' })];
    const ids = (journal) => ['a', 'q', 'b', 'c'].filter((id) => journal.isInCallOrder(id));
    expect([true, false].map((began) => ids(foldJournal(events, true, began)))).toEqual([['a', 'q'], []]);
  });
});
