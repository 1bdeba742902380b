import { Readable } from 'node:stream';
import { describe, expect, test } from '@jest/globals';
import { Body, fieldsOf } from '../../../../src/client/tasks/messages.ts';
import { encodePayload } from '../../../../src/client/values/payload.ts';

class Ping {}

class Point {
  readonly x = 1;
}

class Account {
  readonly #balance = 5;

  get balance(): number {
    return this.#balance;
  }
}

const shared = { n: 1 };
const cycle: { next: object[] } = { next: [] };
cycle.next.push(cycle);

const floats = new Float32Array([1, 2, 3]);

describe('a payload', () => {
  test.each<[string, unknown, Uint8Array]>([
    ['a Buffer', Buffer.from([1, 2]), new Uint8Array([1, 2])],
    ['an ArrayBuffer', new Uint8Array([1, 2]).buffer, new Uint8Array([1, 2])],
    ['a typed array', floats, new Uint8Array(floats.buffer)],
    ['a subarray of a typed array', floats.subarray(1, 2), new Uint8Array(floats.buffer, 4, 4)],
    ['a DataView', new DataView(floats.buffer, 8), new Uint8Array(floats.buffer, 8)],
  ])('a binary payload is sent unchanged: %s', (_what, value, bytes) => {
    const { payload, contentType } = encodePayload(value, 'task.payload');
    expect(Buffer.from(payload as Uint8Array)).toEqual(Buffer.from(bytes));
    expect(contentType).toBe('');
  });

  test.each<[unknown, string]>([
    [{}, '{}'],
    [[], '[]'],
    [null, 'null'],
    [{ none: {}, left: undefined, list: [{}, Object.create(null)] }, '{"none":{},"list":[{},{}]}'],
    [{ at: new Date(0), at2: {} }, '{"at":"1970-01-01T00:00:00.000Z","at2":{}}'],
    [new Ping(), '{}'],
    [[shared, shared, undefined], '[{"n":1},{"n":1},null]'],
    [{ bytes: Buffer.from([1]) }, '{"bytes":{"type":"Buffer","data":[1]}}'],
    [{ cut: '\ud83d' }, '{"cut":"\\ud83d"}'],
    [{ url: new URL('https://a.example'), n: Object(2) as object }, '{"url":"https://a.example/","n":2}'],
    [{ own: { toJSON: (key: string) => key, hidden: NaN } }, '{"own":"own"}'],
    [new Point(), '{"x":1}'],
    [Object.assign(new Map(), { toJSON: () => ({}) }), '{}'],
  ])('a data payload is sent as JSON: %j', (value, json) => {
    expect(encodePayload(value, 'task.payload')).toEqual({ payload: json, contentType: 'application/json' });
  });

  test.each<[string, unknown]>([
    ["task.payload is a Promise, which can't be written as JSON; await it", Promise.resolve('hi')],
    ['task.payload.summary is a Promise', { id: 1, summary: Promise.resolve('hi') }],
    ['task.payload.file is a stream', { file: Readable.from([]) }],
    ['task.payload is a received task or result', new Body(new Uint8Array(1), '')],
    ['task.payload is NaN', NaN],
    ['task.payload.items[2].score is NaN', { items: [1, 2, { score: NaN }] }],
    ['task.payload["a b"] is -Infinity', { 'a b': -Infinity }],
    ['task.payload[0] is Infinity', [Object(Infinity)]],
    ['task.payload.own.n is NaN', { own: { toJSON: () => ({ n: NaN }) } }],
    ['task.payload.at is an invalid Date', { at: new Date(NaN) }],
    ['task.payload is a Map', Object.assign(new Map([[1, 2]]), { name: 'x' })],
    ['task.payload[0] is a Set', [new Set([1])]],
    ['task.payload.error is an Error', { error: Object.assign(new Error('lost'), { code: 5 }) }],
    ['task.payload.vector is binary data', { vector: floats }],
    ['task.payload.file is binary data', { file: new ArrayBuffer(1) }],
    ['task.payload is an instance of Blob', new Blob(['hi'])],
    ['task.payload.pattern is an instance of RegExp', { pattern: /x/ }],
    ['task.payload.account is an object with private content', { account: new Account() }],
    ['task.payload.next[0] is a circular reference', cycle],
    ['task.payload is a function', () => 1],
    ['task.payload.text is a function', { text: () => 1 }],
    ['task.payload[0] is a symbol', [Symbol('hi')]],
    ['its toJSON() returns undefined', { toJSON: () => undefined }],
    ['task.payload must be well-formed Unicode', '😀'.slice(0, 1)],
  ])('a payload that would lose content is refused with the path: %s', (what, value) => {
    const message = expect.stringContaining(what);
    expect(() => encodePayload(value, 'task.payload')).toThrow(
      expect.objectContaining({ code: 'invalid', field: 'task.payload', message }),
    );
  });
});

test.each<[string, object]>([
  ['task.headers', { headers: new Map([['a', 'b']]) }],
  ['task.headers', { headers: new Headers({ a: 'b' }) }],
  ['task.headers', { headers: 'a=b' }],
  ['task.headers.a', { headers: { a: '\ud83d' } }],
  ['task.headers.a\ufffd', { headers: { 'a\ud83d': 'b' } }],
  ['task.contentType', { contentType: '\ud83d' }],
])('a task is refused if %s would not arrive as given: %j', (field, task) => {
  expect(() => fieldsOf({ to: 'x', ...task }, { next: () => 'id' }, '')).toThrow(
    expect.objectContaining({ code: 'invalid', field }),
  );
});

describe('a received payload', () => {
  test.each<[string, unknown]>([
    ['9007199254740993', 9007199254740993n],
    ['{"id": -12345678901234567890, "n": [1, 1.5]}', { id: -12345678901234567890n, n: [1, 1.5] }],
    [JSON.stringify([2 ** 53 - 1, 2 ** 60, 1e20, 1e30]), [2 ** 53 - 1, 2 ** 60, 1e20, 1e30]],
    ['["a 12345678901234567890", 12345678901234567890.5]', ['a 12345678901234567890', 1.2345678901234567e19]],
  ])('json() keeps every digit of an integer: %s', (json, value) => {
    expect(new Body(Buffer.from(json), 'application/json').json()).toEqual(value);
  });

  test.each(['text', 'json'] as const)('a Latin-1 payload is refused by %s()', (method) => {
    expect(() => new Body(Buffer.from('"Zürich"', 'latin1'), '')[method]()).toThrow('payload is not UTF-8');
  });

  test('a received payload may contain the replacement character', () => {
    expect(new Body(Buffer.from('a\ufffd'), '').text()).toBe('a\ufffd');
  });
});

test.each([
  [
    'a bigint, as json() returns it',
    { id: 1766000000123456789n, ok: 1 },
    '{"id":1766000000123456789,"ok":1}',
  ],
  ['an object with data and a method', { answer: 'hi', format: () => '' }, '{"answer":"hi"}'],
])('encodePayload keeps the content of %s', (_what, value, json) => {
  expect(encodePayload(value, 'result').payload).toBe(json);
});
