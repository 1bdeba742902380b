import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { EndedSchema, StreamEventSchema } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { OutputFold } from '../../../../../src/wire/native/tasks/task-answer.ts';

const event = (kind, value = {}) => create(StreamEventSchema, { event: { case: kind, value } });
const text = (value: string) => event('output', { value: { case: 'text', value } });
const json = (value: string) => event('output', { value: { case: 'json', value } });
const data = (value: string, contentType = '') =>
  event('output', { value: { case: 'data', value: Buffer.from(value) }, contentType });
const [attempt, question, input] = [event('attempt'), event('question'), event('input')];
const succeeded = { outcome: Outcome.SUCCEEDED };

function withAnswer(end, events) {
  const output = new OutputFold();
  for (const one of events) output.apply(one);
  return output.answer(end);
}

test.each([
  ['no output', [], '', ''],
  ['texts', [attempt, text('a'), json(''), text('b')], 'ab', 'text/plain'],
  ['a retry', [attempt, text('lost'), attempt, text('b')], 'b', 'text/plain'],
  ['a retry without output', [attempt, text('lost'), attempt], '', ''],
  [
    'a retry after a question',
    [attempt, text('a'), question, input, text('lost'), attempt, text('b')],
    'ab',
    'text/plain',
  ],
  ['bytes', [data('a,', 'text/csv'), data('b', 'text/csv')], 'a,b', 'text/csv'],
  ['one JSON value', [json('9007199254740993')], '9007199254740993', 'application/json'],
  [
    'mixed chunks',
    [text('a'), text('b'), json('9007199254740993'), json('{'), data('c', 'image/png'), data('d')],
    '{"parts":[{"text":"ab"},{"data":9007199254740993},{"text":"{"},{"raw":"Yw==","mediaType":"image/png"},{"raw":"ZA=="}]}',
    'application/json',
  ],
])('the answer in place of an empty result, for %s', (_, events, payload, contentType) => {
  const { result } = withAnswer(create(EndedSchema, { result: succeeded }), events);
  expect([Buffer.from(result.payload).toString(), result.contentType]).toEqual([payload, contentType]);
});

test.each([
  ['has a result', { result: { ...succeeded, payload: Buffer.from('r') } }],
  ['has uploaded its result', { result: { ...succeeded, payloadRef: { size: 1n } } }],
  ['has failed', { result: { outcome: Outcome.FAILED } }],
  ['is not stored whole', { result: succeeded, incomplete: true }],
])('the output is not the answer of a task that %s', (_, fields) => {
  const end = create(EndedSchema, fields);
  expect(withAnswer(end, [text('a')])).toBe(end);
});
