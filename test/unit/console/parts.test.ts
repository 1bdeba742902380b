import { expect, test } from '@jest/globals';
import { partsOf } from '../../../console/src/screens/task/parts.ts';
import { EMPTY_TRANSCRIPT, withEvents } from '../../../console/src/screens/task/transcript.ts';

const output = (chunk, step?) => ({
  name: 'output',
  data: { ...(typeof chunk === 'string' ? { text: chunk } : { json: chunk }), step },
});
const entriesOf = (chunks) =>
  withEvents(
    EMPTY_TRANSCRIPT,
    chunks.map((chunk) => (chunk?.name ? chunk : output(chunk))),
  ).entries;

/** Each part in short: a call, the line of an aside, or the text or JSON of an entry. */
function fold(...chunks) {
  return partsOf(entriesOf(chunks)).flatMap((part): unknown[] => {
    if (!part) return [];
    if (part.kind === 'tool') return [part.call];
    if (part.kind === 'aside') return [`${part.label}: ${(part.preview ?? part.content).text}`];
    return [part.content.text ?? part.content.json];
  });
}

const STEP = { type: 'start-step' };
const tool = (type, fields = {}) => ({ type: `tool-${type}`, toolCallId: 'c', ...fields });
const START = tool('input-start', { toolName: 'add' });
const CALL = tool('input-available', { toolName: 'add', input: [1, 2] });
const PENDING = { name: 'add', state: 'pending', input: { json: [1, 2] } };
const delta = (inputTextDelta) => tool('input-delta', { inputTextDelta });
const result = (value, preliminary?) => tool('output-available', { output: value, preliminary });
const piece = (text, last?) => ({ type: 'chunk-piece', text, last });

test.each([
  ['streams', [START, delta('[1'), delta(',')], { state: 'streaming', input: { text: '[1,' } }],
  ['has its input', [START, delta('[1'), CALL], {}],
  ['is for the browser', [CALL, { ...CALL, inBrowser: true }], { state: 'inBrowser' }],
  ['needs an approval', [CALL, tool('approval-question', { key: 'k', reason: 'why' })], { reason: 'why' }],
  ['has preliminary results', [CALL, result(1, true), result(2, true)], { outcome: { json: 2 } }],
  ['succeeds', [CALL, result(1, true), result(null)], { state: 'succeeded', outcome: { json: null } }],
  ['returns nothing', [CALL, result(1, true), result(undefined)], { state: 'succeeded' }],
  ['is denied', [CALL, tool('output-denied')], { state: 'denied' }],
  [
    'fails',
    [CALL, result(1, true), tool('output-error', { errorText: 'no' })],
    { state: 'failed', outcome: { text: 'no' } },
  ],
  [
    'has an invalid input',
    [START, tool('input-error', { toolName: 'add', input: '[', errorText: 'bad' })],
    { state: 'failed', input: { text: '[' }, outcome: { text: 'bad' } },
  ],
])('a call that %s is one part', (_, chunks, fields) => {
  expect(fold(STEP, ...chunks)).toEqual([{ ...PENDING, ...fields }]);
});

test('a call does not replace another one with the same id', () => {
  expect(fold(CALL, result(3), CALL, { ...CALL, input: 0 })).toEqual([
    { ...PENDING, state: 'succeeded', outcome: { json: 3 } },
    PENDING,
    { ...PENDING, input: { json: 0 } },
  ]);
});

test('text and reasoning continue the block of their step, and structure is not shown', () => {
  const block = (type, text?) => ({ type, id: '0', delta: text });
  expect(
    fold(
      ...[{ type: 'start' }, STEP, block('reasoning-start'), block('reasoning-end')],
      ...[block('reasoning-start'), block('reasoning-delta', 'h'), block('reasoning-delta', 'm')],
      ...[output(block('text-start'), 'x'), output(block('text-start'), 'y')],
      ...[output('a', 'x'), output('1', 'y'), output(block('text-delta', 'b'), 'x')],
      ...[output(block('text-end'), 'x'), output('2', 'y'), output('alone', 'x')],
      ...[{ type: 'finish-step' }, { type: 'finish' }],
    ),
  ).toEqual(['Reasoning: hm', 'ab', '12', 'alone']);
});

test('data replaces the data with its type and id, and sources and files take one line', () => {
  expect(
    fold(
      ...[1, 2].flatMap((data) => [
        { type: 'data-a', id: 'i', data },
        { type: 'data-b', data },
      ]),
      { type: 'source-url', url: 'u', title: {} },
      { type: 'source-document', title: 'Terms', filename: 't.pdf' },
      { type: 'file', mediaType: 'image/png', url: 'data:image/png;base64,AAAA' },
    ),
  ).toEqual([
    'Data: a · 2',
    'Data: b · 1',
    'Data: b · 2',
    'Source: u',
    'Source: Terms · t.pdf',
    'File: image/png',
  ]);
});

test('pieces are joined by step, and those that give no chunk stay visible', () => {
  const json = JSON.stringify(CALL);
  const [head, tail] = [output(piece(json.slice(0, 9)), 'x'), output(piece(json.slice(9), true), 'x')];
  expect(fold(head, output(piece('{"a'), 'y'), tail)).toEqual(['Incomplete chunk: {"a', PENDING]);
  expect(fold(piece('{"a'), piece('":1}', true), piece('{'), piece(']', true))).toEqual([{ a: 1 }, '{]']);
  const deep = '['.repeat(50_000) + ']'.repeat(50_000);
  expect(fold(piece(deep, true))).toEqual([deep]);
});

test('only the first chunk with a dedupeKey counts', () => {
  expect(fold(...[1, 2].map((data) => ({ type: 'data-a', data, dedupeKey: 'k' })))).toEqual(['Data: a · 1']);
});

test.each([
  [null],
  [[1]],
  [{ type: 'constructor' }],
  [{ type: 'error', errorText: 'no' }],
  [{ type: 'data-a' }],
  [{ ...CALL, toolName: 7 }],
  [{ type: 'text-delta', id: 'unknown', delta: 'a' }],
  [result('without a call')],
  [delta('without a call')],
])('%j stays JSON', (chunk) => {
  expect(fold(STEP, chunk)).toEqual([chunk]);
});

test('output without parts stays as it is, even if a type has the same name', () => {
  const own = [{ type: 'start' }, { type: 'finish', total: 3 }];
  expect(fold(...own, output('a', 'x'), output('b', 'y'))).toEqual([...own, 'ab']);
});

test('a new attempt discards what has happened to a call since the last question', () => {
  const question = { name: 'question', data: { json: STEP } };
  const lost = [{ ...result(3), dedupeKey: 'k' }, piece('{')];
  const events = [CALL, question, ...lost, { name: 'attempt', data: {} }];
  expect(fold(...events)).toEqual([PENDING, STEP]);
  expect(fold(...events, lost[0])).toMatchObject([{ state: 'succeeded' }, STEP]);
});
