import { create, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { StepState, StreamEventSchema } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { ContentSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { readStep, readSteps } from '../../../../../src/wire/native/streams/step-reader.ts';
import { contentText, textContent } from '../../../../support/clients/event-text.ts';

const event = (kind, value) => create(StreamEventSchema, { event: { case: kind, value } });
const chunks = (length: number) => Array.from({ length }, () => event('output', textContent('.')));
const result = toBinary(ContentSchema, create(ContentSchema, textContent('in parts')));

/** The beginning of the result, the early input and the answer are each far from their step. */
const EVENTS = [
  event('earlyInput', { name: 'paid', content: textContent('early') }),
  event('stepPart', { step: 'a', result: Buffer.from('stale') }),
  event('stepPart', { step: 'a', result: result.subarray(0, 3) }),
  ...chunks(300),
  event('stepPart', { step: 'a', offset: 3, result: result.subarray(3, 6) }),
  event('step', {
    id: 'a',
    state: StepState.SUCCEEDED,
    result: result.subarray(6),
    resultBytes: result.length,
  }),
  event('step', { id: 'dropped', state: StepState.SUCCEEDED, resultBytes: 9 }),
  event('question', { step: 'q' }),
  ...Array.from({ length: 9 }, () => event('subtaskQuestion', {})),
  event('input', { content: textContent('yes') }),
  event('wait', { step: 'r', inputNumber: 1, inputName: 'paid' }),
  event('wait', { step: 's', atMs: 10n, untilMs: 50n }),
  event('end', { result: { finishedAtMs: 20n } }),
];

test.each([1, 1000])(
  'a discard marks the earlier result of its step, in pages of %i events',
  async (size) => {
    const step = (id: string, state = StepState.SUCCEEDED) => event('step', { id, state });
    const { DISCARDED, FAILED } = StepState;
    const events = [
      step('a'),
      step('b'),
      step('c', FAILED),
      step('c', DISCARDED),
      step('b', DISCARDED),
      step('b'),
    ];
    const read = (after: number) =>
      Promise.resolve({ events: events.slice(after, after + size), firstNumber: after + 1 });
    const marks = async (limit: number) =>
      (await readSteps(read, 0, { limit })).steps.map(({ discarded }) => discarded === true);
    expect(await marks(Infinity)).toEqual([false, true, false, false]);
    expect(await marks(2)).toEqual([false, true]);
  },
);

test.each([1, 7, 1000])('pages of %i events give the same steps, pages and results', async (size) => {
  const read = (after: number) =>
    Promise.resolve({ events: EVENTS.slice(after, after + size), firstNumber: after + 1 });
  const { steps } = await readSteps(read, 100);
  expect(steps.map(({ id, state }) => `${id} ${state}`).join()).toBe(
    'a succeeded,dropped succeeded,q succeeded,r succeeded,s abandoned',
  );
  const first = await readSteps(read, 100, { limit: 3 });
  const second = await readSteps(read, 100, { after: first.next, limit: 3 });
  const summary = ({ number, state }) => [number, state];
  expect([...first.steps, ...second.steps].map(summary)).toEqual(steps.map(summary));
  expect(second.next).toBeUndefined();
  const single = await Promise.all(steps.map(({ number }) => readStep(read, number, 100)));
  expect(single.map((step) => contentText(step!.result))).toEqual(['in parts', '', 'yes', 'early', '']);
});
