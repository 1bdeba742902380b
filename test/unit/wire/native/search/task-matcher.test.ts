import { create, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { TaskSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { TaskConditions } from '../../../../../src/wire/native/search/task-matcher.ts';
import { TaskMatcher } from '../../../../../src/wire/native/search/task-matcher.ts';

const NONE: TaskConditions = {
  idPrefix: '',
  requester: '',
  contextId: '',
  headers: {},
  text: '',
  ignoreCase: false,
};
const TASK = toBinary(
  TaskSchema,
  create(TaskSchema, {
    id: 'zoë-1',
    requester: 'planner',
    contextId: 'trip',
    headers: { a: '1', empty: '' },
    payload: Buffer.from(`head${'.'.repeat(200)}tail`),
  }),
);

function verdictOf(conditions: Partial<TaskConditions>, task: Uint8Array = TASK, textBytes = 1000) {
  const padded = Buffer.concat([Buffer.from('pad'), task, Buffer.from('pad')]);
  return new TaskMatcher({ ...NONE, ...conditions }, textBytes).test(padded, 3, 3 + task.length);
}

const matches = (conditions: Partial<TaskConditions>, task?: Uint8Array) =>
  verdictOf(conditions, task) === 'match';

test.each<[Partial<TaskConditions>, boolean]>([
  [{}, true],
  [{ idPrefix: 'zoë' }, true],
  [{ idPrefix: 'zoë-10' }, false],
  [{ requester: 'planner', contextId: 'trip' }, true],
  [{ requester: 'plan' }, false],
  [{ contextId: 'trips' }, false],
  [{ headers: { a: '1', empty: '' } }, true],
  [{ headers: { a: '1', absent: '' } }, false],
  [{ headers: { a: '2' } }, false],
  [{ text: 'tail' }, true],
  [{ text: 'planner' }, false],
  [{ text: 'tailpad' }, false],
])('the conditions %j give %s', (conditions, expected) => {
  expect(matches(conditions)).toBe(expected);
});

test('text is searched only in the beginning of the payload, and is unknown for the rest', () => {
  expect([4, 3].map((bytes) => verdictOf({ text: 'head' }, TASK, bytes))).toEqual(['match', 'unknown']);
  expect([208, 207].map((bytes) => verdictOf({ text: 'none' }, TASK, bytes))).toEqual([
    'mismatch',
    'unknown',
  ]);
  expect(verdictOf({ text: 'none', requester: 'other' }, TASK, 3)).toBe('mismatch');
});

test('the text of an uploaded payload is unknown', () => {
  const uploaded = toBinary(TaskSchema, create(TaskSchema, { payloadRef: { id: 'upload' } }));
  expect([verdictOf({ text: 'a' }, uploaded), verdictOf({}, uploaded)]).toEqual(['unknown', 'match']);
});

test('the last occurrence of a field counts, as for every other reader of the task', () => {
  const later = toBinary(TaskSchema, create(TaskSchema, { requester: 'other', headers: { a: '2' } }));
  const merged = Buffer.concat([TASK, later]);
  expect(matches({ requester: 'planner' }, merged)).toBe(false);
  expect(matches({ headers: { a: '1' } }, merged)).toBe(false);
  expect(matches({ requester: 'other', headers: { a: '2' } }, merged)).toBe(true);
});
