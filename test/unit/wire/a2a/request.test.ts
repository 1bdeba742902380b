import { Message, Part, SendMessageRequest } from '@a2a-js/sdk';
import { create } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { partOfPayload } from '../../../../src/wire/a2a/parts.ts';
import { bodyOf, firstMessageOf, followUpOf, inputOf } from '../../../../src/wire/a2a/request.ts';
import { InputSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';

const A2A = 'application/a2a+json';
const requestOf = (message: object, rest = {}) =>
  SendMessageRequest.fromJSON({ message: { messageId: 'm', role: 'ROLE_USER', ...message }, ...rest });
const textOf = (bytes: Uint8Array) => Buffer.from(bytes).toString();

describe('a new message', () => {
  test.each([
    [{ parts: [{ text: 'hi' }] }, 'text/plain', 'hi'],
    [{ parts: [{ text: '# hi', mediaType: 'text/markdown' }] }, 'text/markdown', '# hi'],
    [{ parts: [{ data: { a: [1] } }] }, 'application/json', '{"a":[1]}'],
    [{ parts: [{ raw: 'aGk=', mediaType: 'image/png', filename: 'a.png' }] }, 'image/png', 'hi'],
    [{ parts: [{ raw: 'aGk=', mediaType: 'text/plain', filename: 'a.txt' }] }, 'text/plain', 'hi'],
    [{ parts: [{ raw: btoa('[ 1.0 ]'), mediaType: 'application/json' }] }, 'application/json', '[ 1.0 ]'],
    [{ parts: [{ text: '[ 1.0 ]', mediaType: 'application/json' }] }, 'application/json', '[ 1.0 ]'],
    [{ parts: [{ text: '<a/>', mediaType: 'application/xml' }] }, 'application/xml', '<a/>'],
    [{ parts: [{ data: [1], mediaType: 'application/geo+json' }] }, 'application/json', '[1]'],
    [
      { parts: [{ text: 'hi', metadata: { b: 2 } }], metadata: { a: 1 }, referenceTaskIds: ['t'] },
      'text/plain',
      'hi',
    ],
  ])('with one part is a plain payload, and can be restored: %j', (message, contentType, payload) => {
    const request = requestOf(message);
    const body = bodyOf(request, false);
    expect([body.contentType, textOf(body.payload), body.headers['a2a-message-id']]).toEqual([
      contentType,
      payload,
      'm',
    ]);
    expect(firstMessageOf({ ...body, id: 't' })).toEqual(request.message);
  });

  test.each([
    ['it has several parts', [{ text: 'a' }, { text: 'b' }], false],
    ['its part is a URL', [{ url: 'https://example.org/a' }], false],
    ['its part claims to be a request', [{ text: '{}', mediaType: A2A }], false],
    ['the workers speak A2A', [{ text: 'a' }], true],
  ])('is stored as a request if %s', (_why, parts, speaksA2a) => {
    const request = requestOf({ parts });
    const body = bodyOf(request, speaksA2a);
    expect([body.contentType, JSON.parse(textOf(body.payload)).message.parts]).toEqual([A2A, parts]);
    expect(firstMessageOf({ ...body, id: 't' })).toEqual(request.message);
  });

  test.each([true, false])(
    'never shows the tenant or push credentials to a worker (A2A: %s)',
    (speaksA2a) => {
      const configuration = {
        acceptedOutputModes: ['text/html'],
        taskPushNotificationConfig: { token: 'secret' },
      };
      const request = requestOf(
        { parts: [{ text: 'a' }] },
        { tenant: 'secret', configuration, metadata: { a: 1 } },
      );
      const { payload, headers } = bodyOf(request, speaksA2a);
      const seen = textOf(payload) + JSON.stringify(headers);
      expect(seen).toContain('text/html');
      expect(seen).not.toContain('secret');
    },
  );
});

test.each([
  [[{ text: 'yes' }], false, 'text'],
  [[{ data: { message: { messageId: 'other' } } }], false, 'json'],
  [[{ raw: 'AAE=', mediaType: 'image/png' }], false, 'data'],
  [[{ text: 'a' }, { text: 'b' }], false, 'json'],
  [[{ text: 'yes' }], true, 'json'],
])('the follow-up %j (A2A: %s) is a %s input, and can be restored', (parts, speaksA2a, kind) => {
  const request = requestOf({ parts });
  const content = inputOf(request, speaksA2a);
  expect(content.value.case).toBe(kind);
  expect(followUpOf(create(InputSchema, { id: 'm', content }))).toEqual(request.message);
});

test.each(['not JSON', 'null', '{"message":{"messageId":"m","parts":[null]}}'])(
  'a native task that only claims to be a request has its payload as the message: %s',
  (text) => {
    const task = { id: 't', payload: Buffer.from(text), contentType: A2A, headers: { 'a2a-request': text } };
    const { messageId, parts } = Message.toJSON(firstMessageOf(task));
    expect([messageId, parts.length]).toEqual(['t', 1]);
  },
);

const DEEP = '['.repeat(31) + ']'.repeat(31);

test.each([
  ['application/json', '{"a":1}', { data: { a: 1 } }],
  [
    'application/json',
    '{"id":9007199254740993}',
    { text: '{"id":9007199254740993}', mediaType: 'application/json' },
  ],
  ['application/json', 'null', { text: 'null', mediaType: 'application/json' }],
  ['application/json', DEEP, { text: DEEP, mediaType: 'application/json' }],
  ['application/json', '{', { text: '{' }],
  ['', 'words', { text: 'words' }],
  ['', '\0', { raw: 'AA==' }],
  ['image/png', 'hi', { raw: 'aGk=', mediaType: 'image/png' }],
])('the payload of type "%s" %j becomes a part without loss', (contentType, text, part) => {
  expect(Part.toJSON(partOfPayload({ contentType, payload: Buffer.from(text) }))).toEqual(part);
});
