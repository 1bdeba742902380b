import { StreamResponse, Task } from '@a2a-js/sdk';
import { create } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { TaskFold } from '../../../../src/wire/a2a/task-fold.ts';
import { TaskState, TaskViewSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StreamEventSchema } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import fc from '../../../support/fast-check.ts';

const event = (kind: string, value: object) => create(StreamEventSchema, { event: { case: kind, value } });
const content = (value: unknown) => ({
  value: typeof value === 'string' ? { case: 'text', value } : { case: 'json', value: JSON.stringify(value) },
});
const attempt = event('attempt', { atMs: 2n });
const output = (value: unknown) => event('output', content(value));
const question = (value: unknown) => event('question', { content: content(value), atMs: 3n });
const input = (id: string) => event('input', { id, content: content('yes'), atMs: 4n });
const subtaskQuestion = (text: string) =>
  event('subtaskQuestion', { mailbox: 'child', taskId: 's', question: { content: content(text), atMs: 3n } });
const closed = (number: number) => event('subtaskQuestionClosed', { number, atMs: 4n });
const timeout = event('input', { content: content(null), timedOut: true, atMs: 4n });
const earlyInput = event('earlyInput', { id: 'e', name: 'approval', content: content('yes') });
const end = (outcome: Outcome, error = '') => event('end', { result: { outcome, error, finishedAtMs: 5n } });
const result = (value: unknown) => {
  const [contentType, text] =
    typeof value === 'string' ? ['text/plain', value] : ['application/json', JSON.stringify(value)];
  return event('end', {
    result: { outcome: Outcome.SUCCEEDED, contentType, payload: Buffer.from(text), finishedAtMs: 5n },
  });
};
const update = (artifactId: string, text: string, append = false) => ({
  artifactUpdate: { artifact: { artifactId, parts: [{ text }] }, append },
});
const status = (state: string, text?: string) => ({
  statusUpdate: { status: { state: `TASK_STATE_${state}`, message: text && { parts: [{ text }] } } },
});
const newFold = (speaksA2a = true) =>
  new TaskFold({ id: 't', contextId: 'c', speaksA2a, message: undefined, acceptedAtMs: 1n });
const shown = (parts = []) => parts.map((part) => part.text ?? JSON.stringify(part.data)).join('');

/** The state, the status message and the artifacts. */
function summaryOf({ status: { state, message }, artifacts }) {
  const texts = (artifacts ?? []).map(({ artifactId, parts }) => `${artifactId}=${shown(parts)}`);
  return [
    state.replace('TASK_STATE_', ''),
    shown(message?.parts),
    ...texts.filter((text) => !text.endsWith('=')),
  ];
}

function summaryAfter(events, speaksA2a = true) {
  const fold = newFold(speaksA2a);
  for (const one of events) fold.apply(one);
  return summaryOf(Task.toJSON(fold.snapshot()));
}

describe('the task after its events', () => {
  test.each([
    ['a new task is submitted', [], ['SUBMITTED', '']],
    ['a result is one artifact', [result('42')], ['COMPLETED', '', 'result=42']],
    ['an empty result is no artifact', [result('')], ['COMPLETED', '']],
    ['chunks are joined', [attempt, output('a'), output('b')], ['WORKING', '', 'output=ab']],
    [
      'a result that repeats the output is left out',
      [attempt, output('a'), output('b'), result('ab')],
      ['COMPLETED', '', 'output=ab'],
    ],
    [
      'another result follows the output',
      [attempt, output('a'), result({ n: 1 })],
      ['COMPLETED', '', 'output=a', 'result={"n":1}'],
    ],
    [
      'a retry replaces the output',
      [attempt, output('a'), attempt, output('b')],
      ['WORKING', '', 'output=b'],
    ],
    ['a question is the status message', [attempt, question('when?')], ['INPUT_REQUIRED', 'when?']],
    [
      'a retry keeps the output before a question',
      [attempt, output('a'), question('?'), input('i'), output('b'), attempt, output('c')],
      ['WORKING', '', 'output=a', 'output-2=c'],
    ],
    [
      'a retry restores an artifact from before a question',
      [attempt, output(update('x', 'a')), question('?'), input('i'), output(update('x', 'b', true)), attempt],
      ['WORKING', '', 'x=a'],
    ],
    [
      'steps, sleep and early inputs leave the task working, with its output',
      [
        attempt,
        output('a'),
        event('stepPart', {}),
        event('step', {}),
        event('wait', {}),
        earlyInput,
        output('b'),
      ],
      ['WORKING', '', 'output=ab'],
    ],
    [
      'an early input answers no question',
      [attempt, question('when?'), earlyInput],
      ['INPUT_REQUIRED', 'when?'],
    ],
    ['a timeout closes a question', [attempt, question('when?'), timeout], ['WORKING', '']],
    ['a replay closes a question', [attempt, question('when?'), attempt], ['WORKING', '']],
    [
      "a descendant's question outlasts statuses and retries, and makes no output final",
      [attempt, output('a'), subtaskQuestion('who?'), output(status('WORKING', 'x')), attempt, output('b')],
      ['INPUT_REQUIRED', 'who?', 'output=b'],
    ],
    [
      "the task works again when a descendant's question is closed",
      [attempt, output('a'), subtaskQuestion('who?'), closed(3), output('b')],
      ['WORKING', '', 'output=ab'],
    ],
    [
      'the oldest open question is shown',
      [attempt, subtaskQuestion('a?'), subtaskQuestion('b?'), question('own?'), closed(3)],
      ['INPUT_REQUIRED', 'a?'],
    ],
    [
      "the task's own question follows that of a descendant",
      [attempt, subtaskQuestion('a?'), question('own?'), closed(2)],
      ['INPUT_REQUIRED', 'own?'],
    ],
    [
      "a descendant's question follows the task's own",
      [attempt, question('own?'), subtaskQuestion('a?'), input('i')],
      ['INPUT_REQUIRED', 'a?'],
    ],
    ['the end closes all questions', [attempt, subtaskQuestion('a?'), result('')], ['COMPLETED', '']],
    ['a failure shows its error', [end(Outcome.FAILED, 'boom')], ['FAILED', 'boom']],
    ['an expired task has failed', [end(Outcome.EXPIRED, 'late')], ['FAILED', 'late']],
    [
      'a worker can ask for credentials',
      [attempt, question(status('AUTH_REQUIRED', 'log in'))],
      ['AUTH_REQUIRED', 'log in'],
    ],
    [
      'a terminal status in a chunk does not end the task',
      [attempt, output(status('FAILED', 'no'))],
      ['WORKING', ''],
    ],
    [
      'a failing worker can reject',
      [attempt, output(status('REJECTED', 'no')), end(Outcome.FAILED, 'x')],
      ['REJECTED', 'no'],
    ],
    [
      'a retry voids an announced status',
      [attempt, output(status('REJECTED', 'no')), attempt, result('ok')],
      ['COMPLETED', '', 'result=ok'],
    ],
    [
      'a failure is never a success',
      [attempt, output(status('COMPLETED', 'done')), end(Outcome.FAILED, 'x')],
      ['FAILED', 'x'],
    ],
    [
      'a cancel wins over an announced status',
      [attempt, output(status('REJECTED')), end(Outcome.CANCELLED)],
      ['CANCELED', ''],
    ],
    ['a result can be a status', [result(status('REJECTED', 'no'))], ['REJECTED', 'no']],
    ['a result that says "working" still ends the task', [result(status('WORKING'))], ['COMPLETED', '']],
    [
      'a result can be a task',
      [result({ task: { artifacts: [update('x', 'a').artifactUpdate.artifact] } })],
      ['COMPLETED', '', 'x=a'],
    ],
    [
      'JSON that only resembles a response is data',
      [result({ message: 'hi' })],
      ['COMPLETED', '', 'result={"message":"hi"}'],
    ],
  ])('%s', (_title, events, summary) => {
    expect(summaryAfter(events)).toEqual(summary);
  });

  test('the worker of a plain task never answers in A2A', () => {
    const json = status('REJECTED');
    expect(summaryAfter([result(json)], false)).toEqual(['COMPLETED', '', `result=${JSON.stringify(json)}`]);
  });
});

test.each([
  [[], { contextId: 'c', taskId: '' }],
  [[attempt], undefined],
])('a message as the result replaces the task only if no event precedes it (%#)', (before, expected) => {
  const fold = newFold();
  for (const one of [...before, result({ message: { parts: [{ text: 'hi' }] } })]) fold.apply(one);
  const { bareMessage } = fold;
  expect(bareMessage && { contextId: bareMessage.contextId, taskId: bareMessage.taskId }).toEqual(expected);
});

test('a question has its number, schema and timeout as metadata, and its timeout is no message', () => {
  const fold = newFold();
  const terms = { step: 'q', schema: '{"type":"boolean"}', timeoutAtMs: 1000n };
  for (const one of [attempt, event('question', { content: content('ok?'), ...terms }), timeout])
    fold.apply(one);
  expect(fold.snapshot().history.map(({ metadata }) => metadata)).toEqual([
    {
      'agenthub.question': 2,
      'agenthub.schema': { type: 'boolean' },
      'agenthub.timeoutAt': '1970-01-01T00:00:01.000Z',
    },
  ]);
});

test('progress is reported once, and never for a task that waits for input', () => {
  const fold = newFold();
  const view = create(TaskViewSchema, {
    state: TaskState.RUNNING,
    progress: { message: 'half', percent: 50, updatedAtMs: 9n },
  });
  const counts = [fold.observe(view).length, fold.observe(view).length];
  expect(summaryOf(Task.toJSON(fold.snapshot()))).toEqual(['WORKING', 'half']);
  fold.apply(question('?'));
  expect([...counts, fold.observe(view).length]).toEqual([1, 0, 0]);
});

test('a client that subscribes at any event, and applies the updates, has the task that a later lookup gives', () => {
  const text = fc.constantFrom('a', 'b');
  const step = fc.oneof(
    fc.constant([attempt]),
    text.map((one) => [output(one)]),
    text.map((one) => [output({ data: one })]),
    text.map((one) => [output(status('WORKING', one))]),
    fc.tuple(fc.constantFrom('x', 'output'), text, fc.boolean()).map((args) => [output(update(...args))]),
    fc.uuid().map((id) => [question('?'), input(id)]),
    fc.constant([question('?'), earlyInput, timeout]),
    text.map((one) => [subtaskQuestion(one)]),
    fc.nat(20).map((number) => [closed(number)]),
  );
  const last = fc.constantFrom(result('ab'), result(update('x', 'c', true)), end(Outcome.FAILED, 'boom'));
  const property = fc.property(fc.array(step, { maxLength: 20 }), last, fc.nat(), (steps, final, seed) => {
    const events = [attempt, ...steps.flat(), final];
    const fold = newFold();
    for (const one of events.slice(0, seed % events.length)) fold.apply(one);
    const snapshot = fold.snapshot();
    const updates = events.slice(fold.count).flatMap((one) => fold.apply(one));
    // Serialized late, because a transport may do so after further events.
    const task = Task.toJSON(snapshot);
    const artifacts = new Map(task.artifacts?.map(({ artifactId, parts }) => [artifactId, parts]));
    for (const { statusUpdate, artifactUpdate } of updates.map((one) => StreamResponse.toJSON(one))) {
      if (statusUpdate) task.status = statusUpdate.status;
      else {
        const { artifactId, parts } = artifactUpdate.artifact;
        artifacts.set(artifactId, artifactUpdate.append ? [...artifacts.get(artifactId), ...parts] : parts);
      }
    }
    task.artifacts = Array.from(artifacts, ([artifactId, parts]) => ({ artifactId, parts }));
    expect(summaryOf(task).sort()).toEqual(summaryAfter(events).sort());
  });
  fc.assert(property, { numRuns: 1000 });
});

test('the last chunk of plain output has all of it, and the artifact of an A2A worker is not sent again', () => {
  const updatesAfter = (...chunks) => {
    const fold = newFold();
    for (const one of [attempt, ...chunks.map(output)]) fold.apply(one);
    return fold.apply(result('')).flatMap((one) => StreamResponse.toJSON(one).artifactUpdate ?? []);
  };
  const artifact = { artifactId: 'output', parts: [{ text: 'ab' }] };
  expect(updatesAfter('a', 'b')).toEqual([{ taskId: 't', contextId: 'c', artifact, lastChunk: true }]);
  expect(updatesAfter(update('output', 'a'))).toEqual([]);
});

test('the metadata of many chunks is merged, and changes neither an earlier snapshot nor what a retry restores', () => {
  const fold = newFold();
  const add = (key: string) => {
    const metadata = { [key]: 1 };
    const artifact = { artifactId: 'x', parts: [{ text: 'a' }], metadata };
    fold.apply(output({ artifactUpdate: { artifact, append: true } }));
    fold.apply(output({ task: { ...status('WORKING').statusUpdate, metadata } }));
  };
  const countsIn = ({ artifacts, metadata }: Task) =>
    [artifacts[0].metadata, metadata].map((one) => Object.keys(one).length);
  add('first');
  for (const one of [question('?'), input('i')]) fold.apply(one);
  const earlier = fold.snapshot();
  add('__proto__');
  for (let key = 0; key < 5_000; key++) add(`key-${key}`);
  expect([countsIn(earlier), countsIn(fold.snapshot())]).toEqual([
    [1, 1],
    [5_002, 5_002],
  ]);
  fold.apply(attempt);
  expect(fold.snapshot().artifacts[0].metadata).toEqual({ first: 1 });
});

describe('the questions of waits that overlap', () => {
  const asked = (text: string, openedNumber: number, repeated = false) =>
    event('question', { content: content(text), openedNumber, repeated, atMs: 3n });
  const opened = event('waitOpened', {});
  const first = [attempt, opened, opened, event('handOver', {}), event('suspended', {}), asked('A?', 2)];
  const again = asked('A?', 2, true);

  test.each([
    ['one input closes a repeated question', [again, input('i')], ['WORKING', '']],
    ['a new question replaces the shown one', [asked('B?', 3)], ['INPUT_REQUIRED', 'B?']],
    ['the replaced one does not return by itself', [asked('B?', 3), input('i')], ['WORKING', '']],
    [
      'an older question of a descendant goes first',
      [subtaskQuestion('C?'), asked('B?', 3)],
      ['INPUT_REQUIRED', 'C?'],
    ],
    [
      'a repetition keeps output, and follows an attempt',
      [output('a'), again, output('b'), attempt, again],
      ['INPUT_REQUIRED', 'A?', 'output=a'],
    ],
  ])('%s', (_name, events, summary) => {
    expect(summaryAfter([...first, ...events])).toEqual(summary);
  });

  test('a repetition causes no update, and every event counts for the cursor', () => {
    const fold = newFold();
    for (const one of first) fold.apply(one);
    expect(fold.apply(again)).toEqual([]);
    expect([fold.count, fold.question?.number, fold.snapshot().history.length]).toEqual([7, 2, 1]);
  });
});
