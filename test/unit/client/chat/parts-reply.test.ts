/** The AI SDK's own reader is the oracle for the message that a route folds, and for the chunks that it sends. */
import { fromJson } from '@bufbuild/protobuf';
import { afterEach, expect, jest, test } from '@jest/globals';
import { readUIMessageStream } from 'ai';
import { Page } from '../../../../src/client/chat/parts/page.ts';
import { PartsReply } from '../../../../src/client/chat/parts/parts-reply.ts';
import { streamEventOf } from '../../../../src/client/tasks/stream-event.ts';
import { Content } from '../../../../src/client/values/content.ts';
import { StreamEventSchema } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Cases } from '../../../conformance/chat/random-cases.ts';
import fc from '../../../support/fast-check.ts';

afterEach(() => void jest.restoreAllMocks());

const optional = (fields) => fc.record(fields, { requiredKeys: [] });
const metadata = { providerMetadata: fc.record({ mock: fc.record({ n: fc.nat(2) }) }) };
const json = fc.constantFrom(null, 0, 'a', [1], { b: { c: 2 } });

/** Each of these gives a function from an unused id to the chunks of one part. */
const block = fc
  .tuple(
    fc.constantFrom('text', 'reasoning'),
    fc.array(fc.constantFrom('x', 'y ', '😀')),
    optional(metadata),
    optional(metadata),
  )
  .map(([type, deltas, start, end]) => (id) => [
    { type: `${type}-start`, id, ...start },
    ...deltas.map((delta) => ({ type: `${type}-delta`, id, delta })),
    { type: `${type}-end`, id, ...end },
  ]);

const OUTCOMES = {
  none: [],
  result: [
    { type: 'tool-output-available', output: 1, preliminary: true },
    { type: 'tool-output-available', output: 2 },
  ],
  error: [{ type: 'tool-output-error', errorText: 'no' }],
};

const tool = fc
  .tuple(
    optional({
      ...metadata,
      dynamic: fc.constant(true),
      title: fc.constant('T'),
      providerExecuted: fc.constant(true),
    }),
    json,
    fc.boolean(),
    fc.constantFrom(undefined, true, false),
    fc.constantFrom(...Object.values(OUTCOMES)),
  )
  .map(([fields, input, isStreamed, approved, outcome]) => (id) => {
    const call = { toolName: 'look', ...fields };
    return [
      ...(isStreamed
        ? [
            { type: 'tool-input-start', ...call },
            { type: 'tool-input-delta', inputTextDelta: JSON.stringify(input) },
          ]
        : []),
      { type: 'tool-input-available', ...call, input },
      ...(approved === undefined
        ? []
        : [
            { type: 'tool-approval-request', approvalId: id, isAutomatic: true },
            { type: 'tool-approval-response', approvalId: id, approved, reason: 'rule' },
          ]),
      ...(approved === false ? [{ type: 'tool-output-denied' }] : outcome),
    ].map((chunk) => ({ ...chunk, toolCallId: id }));
  });

const single = fc
  .oneof(
    fc.record({ type: fc.constant('data-card'), data: json, id: fc.constantFrom(undefined, 'a', 'b') }),
    fc.record({ type: fc.constant('message-metadata'), messageMetadata: optional({ a: json, b: json }) }),
    fc.constant({ type: 'source-url', sourceId: 's', url: 'https://example.com/' }),
    fc.constant({ type: 'file', mediaType: 'image/png', url: 'data:,' }),
  )
  .map((chunk) => () => [chunk]);

/** The parts of a step, whose chunks interleave. */
const step = fc.tuple(
  fc.array(fc.oneof(block, tool, single), { minLength: 1, maxLength: 4 }),
  fc.infiniteStream(fc.nat()),
);

const answer = fc.array(step, { minLength: 1, maxLength: 3 }).map((steps) => {
  const chunks = [{ type: 'start', messageId: 'm' }];
  for (const [number, [parts, choices]] of steps.entries()) {
    chunks.push({ type: 'start-step' });
    const open = parts.map((part, index) => part(`${number}-${index}`));
    while (open.some((part) => part.length > 0))
      chunks.push(...open[choices.next().value % open.length].splice(0, 1));
  }
  // The reader reports the message after this chunk.
  return asJson([...chunks, { type: 'data-end', data: null }]);
});

const asJson = (value) => JSON.parse(JSON.stringify(value));
const outputOf = (chunk) => ({
  kind: 'output',
  content: new Content({ value: { case: 'json', value: JSON.stringify(chunk) } }),
});

async function messageOf(chunks) {
  const stream = ReadableStream.from(asJson(chunks));
  return asJson((await Array.fromAsync(readUIMessageStream({ stream, terminateOnError: true }))).at(-1));
}

test('after any lost attempts, a page that joins at any event has the message of the chunks', async () => {
  const property = fc.asyncProperty(
    answer,
    fc.array(fc.nat(40), { maxLength: 2 }),
    fc.nat(80),
    async (chunks, cuts, joinAt) => {
      const events = [
        ...[...cuts, Infinity].flatMap((cut) => [{ kind: 'attempt' }, ...chunks.slice(0, cut).map(outputOf)]),
        { kind: 'end', result: { outcome: 'succeeded', contentType: '' } },
      ];
      const reply = new PartsReply('task');
      for (const event of events.splice(0, joinAt)) reply.add(event);
      const sent = [...reply.start(), ...events.flatMap((event) => reply.add(event)), ...reply.finish()];
      const expected = await messageOf(chunks);
      expect([await messageOf(sent), asJson(reply.message)]).toEqual([expected, expected]);
    },
  );
  await fc.assert(property, { numRuns: 150 });
});

function chunksOf(seed: number) {
  const reply = new PartsReply('task');
  const chunks = new Cases(seed).calls().map(({ start, decide, decision, event, isForUser }, index) => {
    if (start) return reply.start();
    if (decide) return reply.decide(decide, decision);
    return reply.add(streamEventOf(fromJson(StreamEventSchema, event), index + 1, undefined)!, isForUser);
  });
  return JSON.stringify([...chunks, reply.finish()]);
}

test('patches give the same chunks as comparisons of the whole message', () => {
  const seeds = Array.from({ length: 100 }, (_, index) => index + 1);
  const patched = seeds.map(chunksOf);
  jest.spyOn(Page.prototype, 'patch').mockReturnValue(undefined);
  expect(patched).toEqual(seeds.map(chunksOf));
});

test.each([
  ['with steps', [{ type: 'start-step' }]],
  ['without steps', []],
])('a long answer %s is compared no more often than a short one, also after a crash', (_name, start) => {
  const update = jest.spyOn(Page.prototype, 'update');
  const [short, long] = [5, 50].map((length) => {
    const output = Array.from({ length }, (_, toolCallId) => [
      ...start,
      ...['start', 'delta', 'end'].map((type) => ({ type: `text-${type}`, id: '0', delta: 'word' })),
      { type: 'tool-input-start', toolCallId, toolName: 'read' },
      { type: 'tool-input-delta', toolCallId, inputTextDelta: '{}' },
      { type: 'tool-input-available', toolCallId, toolName: 'read', input: {} },
      { type: 'tool-output-available', toolCallId, output: 1 },
    ])
      .flat()
      .map(outputOf);
    const reply = new PartsReply('task');
    reply.start();
    update.mockClear();
    for (const event of [...output, { kind: 'attempt' }, ...output]) reply.add(event);
    return update.mock.calls.length;
  });
  expect(long).toBe(short);
});
